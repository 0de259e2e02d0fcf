/** Plans the next step of a machine's update. Pure. */
import type { Machine, UPDATE_PHASES } from '../../crds/machine/machine.ts'
import { isSameRelease } from '../../lib/domain/update/release.ts'
import type { EngineStatus, Slot } from './engine.ts'
import type { Journal, ProgressAt, Release, UpdateAttempt } from './journal.ts'

export type Phase = (typeof UPDATE_PHASES)[number]
export type Desired = NonNullable<NonNullable<Machine['spec']>['desiredUpdate']>

export interface HealthFailure {
  readonly reason: string
  /** The gate's timeout, measured from boot. */
  readonly timeoutMs: number
  readonly durationMs: number
}

export interface UpdateObservation {
  readonly desired: Readonly<Desired> | undefined
  /** A reboot was requested independently of the release. */
  readonly isRebootRequested: boolean
  readonly journal: Journal
  readonly engine: EngineStatus
  readonly bootID: string
  /** Monotonic time within this boot. */
  readonly bootMs: number
  /** Time left in the granted reboot lock. */
  readonly lockRemainingMs: number
  /** Why the policy forbids reboots now, such as a closed window. */
  readonly rebootForbiddenReason: string | undefined
  /** Why staging is postponed, such as backoff after a failure. */
  readonly delay: Omit<WaitStep, 'do'> | undefined
  /** The desired release or its source differs from the last one that was tried, or was requested again since. */
  readonly isNewRequest?: boolean
  /** A local reboot blocker. Checked only when a reboot is imminent. */
  readonly inhibitor: string | undefined
  /** Checked only during a trial. */
  readonly healthFailure: HealthFailure | undefined
}

export type UpdateOperation =
  /** Mark this boot as good in the boot loader. */
  | 'markGood'
  /** Download the release and write it to the spare slot. */
  | 'stage'
  /** Forget the refusals of bundles, so that the desired one is tried. */
  | 'clearRejections'
  /** Use the reboot lock: record the baseline and the imminent reboot. */
  | 'prepareReboot'
  | 'activate'
  | 'reboot'
  /** The reboot lock ended before the reboot. The release stays staged. */
  | 'withdraw'
  /** The release has booted; start its trial. */
  | 'startTrial'
  /** The health gates started passing (`soak`) or failing again (`resetSoak`). */
  | 'soak'
  | 'resetSoak'
  | 'confirm'
  /** The boot loader fell back to the previous release. */
  | 'fallBack'
  /** Begin a rollback, after a failed trial or on request. */
  | 'startRollback'
  | 'rollBack'
  | 'finishRollback'

export interface Action {
  readonly do: UpdateOperation
  readonly phase: Phase
  readonly message: string
}

export interface WaitStep {
  readonly do: 'wait'
  readonly phase: Phase
  readonly message: string
  /** Delay before the next check. If absent, waits for a change. */
  readonly requeueAfterMs?: number
}

export type Step = Action | WaitStep

/** A shorter failure may only be a unit restarting. */
const MIN_UNHEALTHY_MS = 30_000
/** This long after the soak should have ended, any failure ends the trial. */
const FLAPPING_MS = 300_000
const HEALTH_POLL_MS = 1_000
const SOAK_POLL_MS = 5_000
/** A failure that cannot be rolled back is polled until it is fixed. */
const FAILED_POLL_MS = 30_000
const BLOCKER_POLL_MS = 5_000
const MAX_ROLLBACK_ATTEMPTS = 3

export function plan(view: UpdateObservation): Step {
  const { progress } = view.journal
  if (progress.at === 'leaving') return planReboot(view, progress)
  if (progress.at === 'trial') return planTrial(view, progress)
  if (progress.at === 'returning') return planRollback(view, progress)
  const { slots } = view.engine
  if (slots.length > 0 && view.journal.keptBootID !== view.bootID) return step('markGood', 'Idle', 'the boot succeeded')
  if (slots.length === 0 && progress.at !== 'steady')
    return step('withdraw', 'Idle', 'the staged release was discarded: this machine no longer has slots')
  if (slots.length === 0) return planPackages(view)
  return view.desired === undefined ? planIdle(view) : planRelease(view, view.desired)
}

function step(operation: UpdateOperation, phase: Phase, message: string): Action {
  return { do: operation, phase, message }
}

function waitStep(phase: Phase, message: string, requeueAfterMs?: number): WaitStep {
  return { do: 'wait', phase, message, ...(requeueAfterMs !== undefined && { requeueAfterMs }) }
}

/** No release is desired, or the desired release is running. */
function planIdle(view: UpdateObservation): Step {
  const { outcome, progress } = view.journal
  const { version } = view.engine
  if (view.isRebootRequested) return planWithRebootLock(view, { version }, 'prepareReboot', 'a reboot was requested')
  if (progress.at === 'staged') return waitStep('Staged', `${progress.release.version} is staged`)
  return outcome ? waitStep(outcome.phase, outcome.message) : waitStep('Idle', `${version} is running`)
}

/** The packages are already installed; only the reboot remains. */
function planPackages(view: UpdateObservation): Step {
  const { desired, engine } = view
  if (desired?.url !== undefined && !view.isRebootRequested)
    return waitStep('Blocked', 'cannot install an image on this machine: it updates packages in place')
  if (engine.pendingPackages === undefined) return planIdle(view)
  return planWithRebootLock(
    view,
    { version: engine.pendingPackages },
    'prepareReboot',
    `${engine.pendingPackages} needs a reboot`,
  )
}

function planRelease(view: UpdateObservation, desired: Readonly<Desired>): Step {
  const { progress, rejected } = view.journal
  if (desired.rollback) return planRequestedRollback(view, desired)
  const refusal = rejected.find((one) => isSameRelease(one, desired))
  if (isRunning(view, desired)) return planIdle({ ...view, journal: { ...view.journal, progress: { at: 'steady' } } })
  if (view.isNewRequest && rejected.some(({ source }) => source !== undefined))
    return step('clearRejections', 'Downloading', `downloading ${desired.version}`)
  if (refusal) return planRejected(view, refusal)
  const { setupFault } = view.engine
  if (setupFault) return waitStep('Blocked', `cannot update to ${desired.version}: ${setupFault}`, FAILED_POLL_MS)
  if (progress.at === 'staged' && isSameRelease(progress.release, desired))
    return planWithRebootLock(view, progress.release, 'prepareReboot', `${desired.version} is staged`)
  if (desired.url === undefined) return waitStep('Blocked', `no URL is specified for ${desired.version}`)
  return view.delay ? { do: 'wait', ...view.delay } : step('stage', 'Downloading', `downloading ${desired.version}`)
}

function isRunning(
  { engine, journal: { running } }: UpdateObservation,
  { version, sha256 }: Readonly<Desired>,
): boolean {
  if (version !== engine.version) return false
  return running?.version !== version || isSameRelease(running, { version, ...(sha256 !== undefined && { sha256 }) })
}

function planRejected({ journal: { outcome } }: UpdateObservation, refusal: Journal['rejected'][number]): WaitStep {
  if (outcome?.phase === 'FellBack' && isSameRelease(outcome.release, refusal))
    return waitStep('FellBack', outcome.message)
  return waitStep('Blocked', `${refusal.version} will not be retried: ${refusal.reason}`)
}

function planRequestedRollback(view: UpdateObservation, desired: Readonly<Desired>): Step {
  const spare = spareSlot(view.engine)
  if (view.engine.version === desired.version || view.journal.outcome?.phase === 'RolledBack') return planIdle(view)
  if (!spare?.isGood) return waitStep('Blocked', 'there is no previous release to roll back to')
  const previous = { version: spare.version ?? 'the previous release' }
  return planWithRebootLock(view, previous, 'startRollback', `${previous.version} is available for rollback`)
}

function spareSlot({ slots }: EngineStatus): Slot | undefined {
  return slots.find(({ isBooted }) => !isBooted)
}

/** Plans `operation` once the machine holds a valid reboot lock and nothing blocks the reboot. */
function planWithRebootLock(
  view: UpdateObservation,
  release: Release,
  operation: 'prepareReboot' | 'startRollback',
  ready: string,
): Step {
  if (!view.desired?.allowReboot) return waitStep('Staged', ready)
  const why = rebootLockProblem(view, release)
  if (why !== undefined) return waitStep('Staged', `${ready}; the reboot lock cannot be used: ${why}`, BLOCKER_POLL_MS)
  if (view.inhibitor !== undefined) return waitStep('Granted', `${ready}; ${view.inhibitor}`, BLOCKER_POLL_MS)
  return step(operation, 'Granted', `${ready}, and the machine holds a reboot lock`)
}

/** Returns the reason if the granted reboot lock cannot be used. */
function rebootLockProblem(
  { desired, bootID, lockRemainingMs, rebootForbiddenReason, engine }: UpdateObservation,
  release: Release,
): string | undefined {
  if (!desired?.allowReboot) return 'it was revoked'
  if (desired.bootID !== bootID) return 'it was granted for another boot'
  const isImage = engine.slots.length > 0 && !desired.rollback
  if (isImage && !isSameRelease(desired, release)) return `it was granted for ${desired.version}`
  // An unparsable end time is treated as expired.
  if (!(lockRemainingMs > 0)) return `it expired at ${desired.until}`
  return rebootForbiddenReason
}

function planReboot(view: UpdateObservation, { trip, bootID, isActivated }: ProgressAt<'leaving'>): Step {
  const { version } = trip.release
  if (bootID !== view.bootID) {
    if (!isOldSlot(view, trip)) return step('startTrial', 'Trial', `${version} is booted`)
    // A power loss before activation boots the old release.
    return isActivated
      ? step('fallBack', 'FellBack', `${version} did not boot`)
      : step('withdraw', 'Staged', `the machine went down before ${version} was activated`)
  }
  const why = rebootLockProblem(view, trip.release) ?? view.inhibitor
  if (why !== undefined) return step('withdraw', 'Staged', `the reboot lock cannot be used: ${why}`)
  if (!isActivated) return step('activate', 'Activating', `the next boot starts ${version}`)
  return step('reboot', 'Rebooting', `rebooting for ${version}`)
}

function isOldSlot({ engine }: UpdateObservation, { fromSlot }: UpdateAttempt): boolean {
  return fromSlot !== undefined && engine.slots.some(({ name, isBooted }) => isBooted && name === fromSlot)
}

function planTrial(view: UpdateObservation, progress: ProgressAt<'trial'>): Step {
  const { trip, bootID, boots, arrivedMs, wellSinceMs } = progress
  const { version } = trip.release
  if (isOldSlot(view, trip)) return step('fallBack', 'FellBack', `${version} did not become healthy in ${boots} boots`)
  if (bootID !== view.bootID) return step('startTrial', 'Trial', `${version} is booted again`)
  const { healthFailure, bootMs } = view
  if (healthFailure === undefined) return planSoak(progress, bootMs)
  if (wellSinceMs !== undefined) return step('resetSoak', 'Trial', healthFailure.reason)
  const lateMs = bootMs - arrivedMs - healthFailure.timeoutMs
  const isLasting = healthFailure.durationMs >= Math.min(MIN_UNHEALTHY_MS, healthFailure.timeoutMs)
  // A workload that keeps crashing and restarting neither completes the soak nor stays down.
  const isFlapping = lateMs >= trip.terms.soakMs + FLAPPING_MS
  const isOver = lateMs >= 0 && (isLasting || isFlapping)
  if (!isOver) return waitStep('Trial', `${version} is not healthy yet: ${healthFailure.reason}`, HEALTH_POLL_MS)
  return planFailedTrial(view, progress, healthFailure)
}

function planSoak({ trip, wellSinceMs }: ProgressAt<'trial'>, bootMs: number): Step {
  const { version } = trip.release
  if (wellSinceMs === undefined) return step('soak', 'Soaking', `${version} is healthy`)
  const leftMs = wellSinceMs + trip.terms.soakMs - bootMs
  if (leftMs <= 0) return step('confirm', 'Confirmed', `${version} is running and healthy`)
  return waitStep(
    'Soaking',
    `${version} is healthy; waiting for the soak period to end`,
    Math.min(leftMs, SOAK_POLL_MS),
  )
}

function planFailedTrial(
  view: UpdateObservation,
  { trip, boots }: ProgressAt<'trial'>,
  { reason }: HealthFailure,
): Step {
  const { release, terms, fromSlot } = trip
  const unhealthyMessage = `${release.version} is unhealthy: ${reason}`
  if (fromSlot === undefined) return waitStep('Failed', unhealthyMessage, FAILED_POLL_MS)
  if (boots >= terms.bootTries) return step('startRollback', 'RollingBack', unhealthyMessage)
  if (view.inhibitor !== undefined) return waitStep('Trial', `${unhealthyMessage}; ${view.inhibitor}`, BLOCKER_POLL_MS)
  return step('reboot', 'Trial', `${unhealthyMessage}; rebooting to try again`)
}

/** Rolling back a failed release needs no new reboot lock: the machine still holds the one for the trial. */
function planRollback(view: UpdateObservation, progress: ProgressAt<'returning'>): Step {
  const { release, leaves, why, isFailure, bootID, tries } = progress
  const isBack = view.engine.slots.some(({ name, isBooted }) => isBooted && name !== leaves)
  if (isBack)
    return step('finishRollback', isFailure ? 'FellBack' : 'RolledBack', `${release.version} was rolled back: ${why}`)
  const blocker = (isFailure ? undefined : rebootLockProblem(view, release)) ?? view.inhibitor
  if (bootID !== view.bootID || !spareSlot(view.engine)?.isNext) {
    // Do not reboot forever if the boot loader keeps choosing the same slot.
    if (tries >= MAX_ROLLBACK_ATTEMPTS) return waitStep('Failed', `${release.version} could not be rolled back: ${why}`)
    if (isFailure || blocker === undefined) return step('rollBack', 'RollingBack', why)
    return step('withdraw', 'Confirmed', `the reboot lock cannot be used: ${blocker}`)
  }
  if (blocker === undefined) return step('reboot', 'RollingBack', `rolling back ${release.version}: ${why}`)
  return waitStep('RollingBack', `the next boot rolls back ${release.version}; ${blocker}`, BLOCKER_POLL_MS)
}
