/** Services that run periodically, by exiting successfully under Restart=always with a long RestartSec=. */
import type { Unit } from '../../crds/unit/unit.ts'

/** At least 10 s. */
const SLOW_RESTART = /^RestartSec=(?:\d{2,9}s?|\d{1,9} ?(?:m|min|h|d))$/m

/** If such a unit fails instead, that shows while it waits for its restart. */
export function mayRunPeriodically({ spec }: Readonly<Unit>): boolean {
  return SLOW_RESTART.test(spec.content)
}

/** Whether the current generation has run successfully and awaits its next run. A server is never in this state. */
export function isBetweenRuns(unit: Readonly<Unit>): boolean {
  const { metadata, spec, status } = unit
  if (spec.readinessProbe || spec.ports || status?.observedGeneration !== metadata.generation) return false
  const { subState, result } = status?.systemd ?? {}
  return subState === 'auto-restart' && result === 'success' && mayRunPeriodically(unit)
}
