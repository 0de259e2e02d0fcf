/** Describes the rolling restart of a unit set, for the diagnosis and the CLI. */
import type { Unit } from '../../../crds/unit/unit.ts'
import type { Operation } from './report.ts'

/** Repeating the command would start a stalled restart over, so that one is only watched. */
export function restartOperation({ metadata: { name }, status }: Readonly<Unit>): Operation {
  const follow = status?.restart?.phase === 'Stalled' ? `flotilla watch unit/${name}` : `flotilla restart ${name}`
  return { type: 'Restart', follow, cancel: `flotilla restart ${name} --cancel` }
}

export function describeRestartProgress({ status }: Readonly<Unit>): string {
  return `${status?.restart?.restartedReplicas ?? 0} of ${status?.desiredReplicas ?? 0} instances restarted`
}
