/** The runs of systemd timers, and the definition of a hung run that they share with CronJobs. */
import { Unit } from '../../../crds/index.ts'
import { humanDuration } from '../../../crds/kind/age.ts'
import { parseTimeSpanMs } from '../../../crds/unit/time-span.ts'
import { parseValidUnit, readTrigger } from '../../../crds/unit/unit-trigger.ts'
import type { Explanation } from '../../../lib/domain/diagnosis/report.ts'
import type { View } from '../view.ts'
import { afterGrace, failed, type HealthResult, MINUTE_MS } from './result.ts'

/** A run may start a little late, or overlap the next one now and then. */
export const RUN_GRACE_MS = 2 * MINUTE_MS
const HUNG_FACTOR = 3

interface Run {
  readonly startMs: number
  /** When the following run was due. */
  readonly nextDueMs: number
  readonly longestSuccessMs: number
}

/** A run has hung if it outlasts its interval and takes much longer than those that succeeded. */
export function isHung({ startMs, nextDueMs, longestSuccessMs }: Run, view: View): boolean {
  const nowMs = view.now.getTime()
  return nowMs - nextDueMs > RUN_GRACE_MS && nowMs - startMs > HUNG_FACTOR * longestSuccessMs
}

/** Whether systemd ends the unit's current state after a time that the unit file sets. */
export function hasOwnTimeout({ spec, status }: Readonly<Unit>): boolean {
  const file = parseValidUnit(spec)
  const keys = status?.systemd?.activeState === 'activating' ? ['TimeoutStartSec', 'TimeoutSec'] : ['RuntimeMaxSec']
  const limitsMs = keys.map((key) => parseTimeSpanMs(file?.last('Service', key) ?? '') ?? 0)
  return limitsMs.some((limitMs) => limitMs > 0 && Number.isFinite(limitMs))
}

/** A timer may also just make sure that a server is running. */
function isServer({ spec, status }: Readonly<Unit>): boolean {
  if (status?.systemd?.subState !== 'running') return false
  return Boolean(spec.readinessProbe ?? spec.ports) || parseValidUnit(spec)?.last('Service', 'Restart') === 'always'
}

/** Undefined unless a timer's service is running, and that run has hung or the previous one has failed. */
export function checkTimerRun(unit: Readonly<Unit>, logPath: string, view: View): HealthResult | undefined {
  const { name, runStartTime, intervalSeconds = 0, recentRunSeconds = [], lastRunFailed } = unit.status?.trigger ?? {}
  if (runStartTime === undefined || isServer(unit)) return undefined
  const startMs = Date.parse(runStartTime)
  const run = {
    startMs,
    nextDueMs: startMs + intervalSeconds * 1_000,
    longestSuccessMs: Math.max(0, ...recentRunSeconds) * 1_000,
  }
  const details = { machine: unit.spec.machineName, since: runStartTime, logPath }
  if (isHung(run, view) && !hasOwnTimeout(unit)) {
    const isKeptActive = unit.status?.systemd?.subState === 'exited'
    const obstacle = isKeptActive ? 'RemainAfterExit= has kept it active' : 'its run has been active'
    const message = `${obstacle} for ${humanDuration(view.now.getTime() - startMs)}, so ${name} cannot start another run`
    return failed(unit, 'RunBlocked', message, details)
  }
  return lastRunFailed
    ? failed(unit, 'Failed', 'its last run failed, and the next has not finished', details)
    : undefined
}

/** Undefined unless the unit is a timer that is meant to repeat, but has no next run. */
export function checkElapsedTimer(unit: Readonly<Unit>, since: string, view: View): HealthResult | undefined {
  const { metadata, spec, status } = unit
  if (status?.systemd?.subState !== 'elapsed') return undefined
  const trigger = readTrigger(spec.unitName ?? metadata.name, spec)
  if (trigger?.intervalSeconds === undefined) return undefined
  if (view.get<Unit>(Unit, undefined, trigger.target)?.status?.trigger?.runStartTime) return undefined
  const message = `it will not start ${trigger.target} again; a timer that counts from the last run needs OnActiveSec= for the first one`
  const result = afterGrace(failed(unit, 'MissedSchedule', message, { since }), RUN_GRACE_MS, view)
  return result.cause && result
}

/** Adds the commands that end a hung run of a timer's service, or repeat a failed one. */
export function explainRun(
  { metadata, spec, status }: Readonly<Unit>,
  explanation: Explanation,
  { cause }: HealthResult,
): Explanation {
  if (status?.trigger === undefined) return explanation
  const command = (verb: string): string =>
    `flotilla exec ${spec.machineName} -- systemctl ${verb} ${spec.unitName ?? metadata.name}`
  if (cause?.reason === 'Failed')
    return { ...explanation, next: [...explanation.next, `to run it again now: ${command('start')}`] }
  if (cause?.reason !== 'RunBlocked') return explanation
  const next = [
    `to end this run: ${command('stop')}`,
    'to end such runs automatically, set TimeoutStartSec= for Type=oneshot, and RuntimeMaxSec= otherwise',
  ]
  return { ...explanation, verdict: 'has a run that does not end', next }
}
