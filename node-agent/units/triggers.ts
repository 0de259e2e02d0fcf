/** Matches timer, socket and path units with the units that they start, and tracks the runs of timers. Pure. */
import type { Unit } from '../../crds/unit/unit.ts'
import { readTrigger, type Trigger, type TriggerStatus } from '../../crds/unit/unit-trigger.ts'
import type { ObservedUnit } from '../../lib/domain/agent-api/observed-unit.ts'
import { formatTime } from '../../lib/time/format.ts'
import type { DesiredUnit } from './plan.ts'
import type { UnitReport } from './status.ts'

const MAX_RECENT_RUNS = 10
/** A hung run that a user stops can look like a success, and must not become the measure for later runs. */
const MAX_GROWTH = 3

/** Also keeps each trigger's identity, by which the status writer detects changes. */
const parsed = new WeakMap<DesiredUnit, Trigger | undefined>()

/** By the name of the unit that they start. A repeating timer takes precedence over other triggers. */
export function findActiveTriggers(
  units: Iterable<DesiredUnit>,
  observed: ReadonlyMap<string, ObservedUnit>,
): Map<string, Trigger> {
  const triggers = new Map<string, Trigger>()
  for (const unit of units) {
    if (!parsed.has(unit)) parsed.set(unit, unit.file && readTrigger(unit.unitName, unit.file))
    const trigger = parsed.get(unit)
    if (trigger === undefined || observed.get(unit.unitName)?.activeState !== 'active') continue
    if (triggers.get(trigger.target)?.intervalSeconds === undefined) triggers.set(trigger.target, trigger)
  }
  return triggers
}

/** Continues from the stored status, so the record of the runs survives a restart of the agent. */
export function computeTriggerStatus(
  stored: NonNullable<Unit['status']>,
  { trigger, systemd, isRetry = false }: Pick<UnitReport, 'trigger' | 'systemd' | 'isRetry'>,
  now: Date,
): TriggerStatus | undefined {
  if (trigger === undefined || systemd === undefined) return undefined
  const { name, intervalSeconds } = trigger
  if (intervalSeconds === undefined) return { name }
  let { runStartTime, recentRunSeconds = [], lastRunFailed = false } = stored.trigger ?? {}
  if (systemd.activeState === 'failed') return { name, intervalSeconds, recentRunSeconds, lastRunFailed: true }

  const isIdle = systemd.activeState === 'inactive'
  // After a run that outlasts the interval, the next one starts at once.
  const previousPID = stored.systemd?.mainPID ?? 0
  const isNextProcess = previousPID > 0 && systemd.mainPID !== previousPID && systemd.activeState !== 'deactivating'
  if (isIdle || isNextProcess) {
    if (runStartTime !== undefined && !isRetry) {
      const seconds = Math.round((now.getTime() - Date.parse(runStartTime)) / 1_000)
      const limit = MAX_GROWTH * Math.max(intervalSeconds, ...recentRunSeconds)
      recentRunSeconds = [...recentRunSeconds, Math.min(seconds, limit)].slice(-MAX_RECENT_RUNS)
    }
    runStartTime = undefined
    lastRunFailed = false
  }
  const status = { name, intervalSeconds, recentRunSeconds, lastRunFailed: lastRunFailed || isRetry }
  return isIdle ? status : { ...status, runStartTime: runStartTime ?? formatTime(now) }
}
