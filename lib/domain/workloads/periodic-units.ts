/** Services that run periodically, by exiting successfully under Restart=always with a long RestartSec=. */
import { parseTimeSpanMs } from '../../../crds/unit/time-span.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { parseValidUnit } from '../../../crds/unit/unit-trigger.ts'

const MIN_PERIOD_MS = 10_000

/** If such a unit fails instead, that shows while it waits for its restart. */
export function mayRunPeriodically({ spec }: Readonly<Unit>): boolean {
  const restartSec = parseValidUnit(spec)?.last('Service', 'RestartSec') ?? ''
  return (parseTimeSpanMs(restartSec) ?? 0) >= MIN_PERIOD_MS
}

/** Whether the current generation has run successfully and awaits its next run. A server is never in this state. */
export function isBetweenRuns(unit: Readonly<Unit>): boolean {
  const { metadata, spec, status } = unit
  if (spec.readinessProbe || spec.ports || status?.observedGeneration !== metadata.generation) return false
  const { subState, result } = status?.systemd ?? {}
  return subState === 'auto-restart' && result === 'success' && mayRunPeriodically(unit)
}
