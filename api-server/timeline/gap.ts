import { CONTROL_PLANE } from '../../lib/domain/diagnosis/report.ts'
import type { TimelineEntry } from '../../lib/domain/timeline/api.ts'

export type Gap = Pick<TimelineEntry, 'type' | 'object' | 'reason' | 'summary'>

export const DROPPED = 'EntriesDropped'

/** The common fields of the entries that mark a namespace's timeline, or the fleet's, as incomplete. */
export function describeGap(reason: string, namespace?: string): Gap {
  return { type: 'Gap', object: { kind: CONTROL_PLANE, namespace, name: 'timeline' }, reason, summary: 'is incomplete' }
}
