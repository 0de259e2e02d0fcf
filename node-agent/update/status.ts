/** Builds the update status of a Machine. */
import type { Machine } from '../../crds/machine/machine.ts'
import { type NewCondition, setCondition } from '../../lib/controller/conditions.ts'
import { formatTime } from '../../lib/time/format.ts'
import type { Slot, UpdateEngine } from './engine.ts'
import type { Phase } from './plan.ts'
import type { UpdateReport } from './updater.ts'

type Status = NonNullable<Machine['status']>
type UpdateStatus = NonNullable<Status['update']>

/** The status without timestamps, which depend on the previous status. */
export interface UpdateState {
  readonly update: Omit<UpdateStatus, 'since' | 'conditions'>
  readonly conditions: readonly NewCondition[]
  readonly slots: Status['updateSlots']
}

export interface EngineInfo {
  readonly engine: UpdateEngine['name']
  readonly bootID: string
  /** Why the machine cannot update itself. */
  readonly unsupportedReason: string | undefined
}

/** The state of a machine without an engine. */
export function unsupportedState(unsupportedReason: string): UpdateState {
  return {
    update: { phase: 'Unable', message: unsupportedReason },
    conditions: [engineReady(unsupportedReason)],
    slots: undefined,
  }
}

export interface StateReporter {
  readonly onState: (state: UpdateState) => void
  /** Reports the phase Rebooting until `retract`. Returns false if an update is rebooting the machine itself. */
  readonly announce: () => boolean
  readonly retract: () => void
}

export function createStateReporter(report: (state: UpdateState) => void): StateReporter {
  let last: UpdateState | undefined
  let isAnnounced = false
  return {
    onState: (state) => {
      last = state
      if (!isAnnounced) report(state)
    },
    announce: () => {
      if (last === undefined || last.update.phase === 'Rebooting' || last.update.phase === 'RollingBack') return false
      isAnnounced = true
      report({ ...last, update: { ...last.update, phase: 'Rebooting', message: 'a reboot was requested on the host' } })
      return true
    },
    retract: () => {
      isAnnounced = false
      if (last !== undefined) report(last)
    },
  }
}

/** Keeps the last state and reports that the update is stalled. */
export function stalledState(
  last: UpdateState | undefined,
  { engine, bootID }: EngineInfo,
  message: string,
): UpdateState {
  const update = last?.update ?? { phase: 'Failed' as const, engine, bootID }
  const others = last?.conditions.filter(({ type }) => type !== 'EngineReady') ?? []
  const stalledCondition = { type: 'EngineReady', status: 'False' as const, reason: 'DoesNotGoOn', message }
  return { update: { ...update, message }, conditions: [stalledCondition, ...others], slots: last?.slots }
}

export function updateState(report: UpdateReport, { engine, bootID, unsupportedReason }: EngineInfo): UpdateState {
  const { engineStatus, journal, percent, generation } = report
  const isIdle = unsupportedReason !== undefined && report.phase === 'Idle'
  const { phase, message } = isIdle ? { phase: 'Unable' as const, message: unsupportedReason } : report
  const staged = stagedOf(report)
  const { progress, rejected, outcome } = journal
  const log = outcome?.phase === 'FellBack' ? outcome.failedBootLog : undefined
  return {
    update: {
      phase,
      engine,
      version: engineStatus.version,
      message,
      bootID,
      ...(staged && { staged }),
      ...(percent !== undefined && { progressPercent: percent }),
      ...(progress.at === 'trial' && { bootTry: progress.boots }),
      ...(rejected.length > 0 && { rejected }),
      ...(log && { failedBootLog: log }),
      ...(generation !== undefined && { observedGeneration: generation }),
    },
    conditions: [
      engineReady(unsupportedReason),
      rebootRequired(staged?.version),
      ...bootHealthyCondition(phase, message),
    ],
    slots: engineStatus.slots.length === 0 ? undefined : engineStatus.slots.map(slotStatus),
  }
}

function slotStatus({ name, version, isBooted, isGood }: Slot): NonNullable<Status['updateSlots']>[number] {
  return { name, ...(version !== undefined && { version }), state: isGood ? 'good' : 'bad', booted: isBooted }
}

function stagedOf({ journal: { progress }, engineStatus }: UpdateReport): UpdateStatus['staged'] {
  if (progress.at === 'leaving' || progress.at === 'staged') {
    const { version, sha256 } = progress.at === 'staged' ? progress.release : progress.trip.release
    return { version, ...(sha256 !== undefined && { sha256 }) }
  }
  return engineStatus.pendingPackages === undefined ? undefined : { version: engineStatus.pendingPackages }
}

function engineReady(unsupportedReason: string | undefined): NewCondition {
  if (unsupportedReason !== undefined)
    return { type: 'EngineReady', status: 'False', reason: 'NoEngine', message: unsupportedReason }
  return { type: 'EngineReady', status: 'True', reason: 'Answers', message: 'the machine can update itself' }
}

function rebootRequired(version: string | undefined): NewCondition {
  const type = 'RebootRequired'
  if (version === undefined) return { type, status: 'False', reason: 'NothingStaged', message: 'no reboot is needed' }
  return { type, status: 'True', reason: 'Staged', message: `a reboot activates ${version}` }
}

const HEALTHY_PHASES: ReadonlySet<Phase> = new Set(['Soaking', 'Confirmed'])
const UNHEALTHY_PHASES: ReadonlySet<Phase> = new Set(['FellBack', 'RollingBack'])

/** Present only after a trial boot. */
function bootHealthyCondition(phase: Phase, message: string): readonly NewCondition[] {
  const type = 'BootHealthy'
  if (phase === 'Trial') return [{ type, status: 'Unknown', reason: 'OnTrial', message }]
  if (HEALTHY_PHASES.has(phase)) return [{ type, status: 'True', reason: 'GatesPassed', message }]
  return UNHEALTHY_PHASES.has(phase) ? [{ type, status: 'False', reason: 'GatesFailed', message }] : []
}

/** Adds timestamps: `since` changes with the phase, and a condition's time with its status. */
export function updateStatus(
  before: UpdateStatus | undefined,
  { update, conditions }: UpdateState,
  now: Date,
): UpdateStatus {
  const isSamePhase = before?.phase === update.phase && before.since !== undefined
  const since = isSamePhase ? before.since : formatTime(now)
  const mergedConditions = conditions.flatMap((one) =>
    setCondition(
      before?.conditions?.filter(({ type }) => type === one.type),
      one,
      now,
    ),
  )
  return { ...update, since, conditions: mergedConditions }
}
