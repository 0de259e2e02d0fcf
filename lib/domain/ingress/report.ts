/** Records the problems of Ingresses as Warning Events: when one appears, and again before its Event expires. */
import * as kinds from '../../../crds/kubernetes/network.ts'
import type { EventRecorder } from '../../controller/events.ts'
import { systemClock } from '../../time/clock.ts'
import type { Ingress } from './class.ts'
import type { Problem } from './problem.ts'

export const REPEAT_MS = 20 * 60_000

/** Takes all current problems. */
export type ProblemReporter = (found: readonly (readonly [Ingress, readonly Problem[]])[]) => void

export function createProblemReporter(events: Pick<EventRecorder, 'record'>): ProblemReporter {
  const { apiVersion, kind } = kinds.Ingress
  let reportedAtMs = new Map<string, number>()
  return (found) => {
    const nowMs = systemClock.monotonicMs()
    const next = new Map<string, number>()
    for (const [{ metadata }, problems] of found)
      for (const problem of problems) {
        const key = `${metadata.uid} ${problem.message}`
        const lastMs = next.get(key) ?? reportedAtMs.get(key) ?? Number.NEGATIVE_INFINITY
        const isDue = nowMs - lastMs >= REPEAT_MS
        if (isDue) events.record({ apiVersion, kind, metadata }, { type: 'Warning', ...problem })
        next.set(key, isDue ? nowMs : lastMs)
      }
    reportedAtMs = next
  }
}
