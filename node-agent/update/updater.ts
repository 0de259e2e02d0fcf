/**
 * One pass of a machine's update: observe, plan, execute one step. Every change is journaled first, so a pass may be
 * interrupted at any point and the next one, possibly in another boot, resumes.
 */
import type { Logger } from 'pino'
import { backoffMs } from '../../lib/async/backoff.ts'
import { sourceOf } from '../../lib/domain/update/release.ts'
import type { EngineStatus } from './engine.ts'
import type { Journal, JournalFile } from './journal.ts'
import { type Phase, plan, type Step, type UpdateObservation } from './plan.ts'
import { evaluatePolicy, type UpdateRules } from './rules.ts'
import { STEP_HANDLERS, type UpdateDependencies } from './steps.ts'

/** The input for the update status. */
export interface UpdateReport {
  readonly phase: Phase
  readonly message: string
  readonly percent?: number | undefined
  readonly engineStatus: EngineStatus
  readonly journal: Journal
  /** The observed generation of the Machine. */
  readonly generation: number | undefined
}

export interface UpdaterOptions extends UpdateDependencies {
  readonly journal: JournalFile
  readonly bootID: string
  readonly now: () => Date
  /** Monotonic time within this boot. */
  readonly bootMs: () => number
  readonly onReport: (updateReport: UpdateReport) => void
  readonly log: Pick<Logger, 'info'>
}

/** The desired state from the Machine. */
export interface UpdateRequest extends Pick<UpdateObservation, 'desired' | 'isRebootRequested'> {
  readonly generation: number | undefined
}

/** Not called during a trial, whose settings are in the journal. */
export type ReadRules = () => Promise<UpdateRules>

export interface Updater {
  /** Executes one step. Returns the delay before the next pass, or undefined to wait for a change. */
  round(request: UpdateRequest, readRules: ReadRules, signal: AbortSignal): Promise<number | undefined>
}

const RETRY_BACKOFF = { firstMs: 5_000, maxMs: 3_600_000, jitter: 0 }
/** How often a held update rereads the policy. */
const HELD_MS = 60_000
/** Checking for blockers warns logged-in users, so it is done only before these steps. */
const REBOOT_STEPS: ReadonlySet<Step['do']> = new Set([
  'prepareReboot',
  'activate',
  'reboot',
  'startRollback',
  'rollBack',
])
/**
 * The result of an update is reported by the wait step that follows, once it is complete. Otherwise the next machine
 * could get a reboot lock before the rejection of the release is visible. Likewise, a trial is reported once its boot
 * is counted. `markGood` follows every boot and is not worth reporting.
 */
const UNREPORTED_STEPS: ReadonlySet<Step['do']> = new Set([
  'confirm',
  'fallBack',
  'finishRollback',
  'startTrial',
  'markGood',
])

export async function createUpdater(options: UpdaterOptions): Promise<Updater> {
  const journal = await options.journal.load()
  const state: State = {
    journal,
    unhealthySinceMs: undefined,
    failures: 0,
    retryAtMs: 0,
    failedRequest: undefined,
    lock: undefined,
  }
  const write = async (change: Partial<Journal>): Promise<void> => {
    const next = { ...state.journal, ...change }
    await options.journal.save(next)
    state.journal = next
  }
  return {
    round: async (request, readRules, signal) => {
      const { generation } = request
      const rules = state.journal.progress.at === 'trial' ? evaluatePolicy(undefined, options.now()) : await readRules()
      const view = await observeUpdate(options, state, request, rules, signal)
      const tentativeStep = plan(view)
      const isRebooting = REBOOT_STEPS.has(tentativeStep.do)
      const step = isRebooting
        ? plan({ ...view, inhibitor: await options.rebooter.findInhibitor(signal) })
        : tentativeStep
      const reportPhase = (phase: Phase, message: string, percent?: number): void =>
        options.onReport({ phase, message, percent, engineStatus: view.engine, journal: state.journal, generation })
      if (!UNREPORTED_STEPS.has(step.do)) reportPhase(step.phase, step.message)
      if (step.do === 'wait') return step.requeueAfterMs
      options.log.info({ step: step.do, why: step.message }, 'executing update step')
      await STEP_HANDLERS[step.do]({ ...options, view, step, rules, write, reportProgress: reportPhase, signal })
      if (step.do === 'stage') updateStagingBackoff(state, requestKey(view.desired), options.bootMs())
      return 0
    },
  }
}

interface State {
  journal: Journal
  unhealthySinceMs: number | undefined
  /** Consecutive staging failures. */
  failures: number
  retryAtMs: number
  /** The request that staging last failed for, until it is withdrawn. */
  failedRequest: string | undefined
  /** The last observed reboot lock and its end on the monotonic clock. */
  lock: { readonly until: string; readonly endsMs: number } | undefined
}

async function observeUpdate(
  { engine, health, bootID, now, bootMs }: UpdaterOptions,
  state: State,
  request: UpdateRequest,
  rules: UpdateRules,
  signal: AbortSignal,
): Promise<UpdateObservation> {
  const { desired, isRebootRequested } = request
  if (desired === undefined) state.failedRequest = undefined
  const isNewRequest = state.failedRequest !== requestKey(desired)
  const facts = await engine.inspect(signal)
  const { progress } = state.journal
  const isTrial = progress.at === 'trial' && progress.bootID === bootID
  const healthFailure = isTrial ? await health.findFailure(progress.trip.terms, signal) : undefined
  state.unhealthySinceMs = healthFailure && (state.unhealthySinceMs ?? bootMs())
  return {
    desired,
    isRebootRequested,
    journal: state.journal,
    engine: facts,
    bootID,
    bootMs: bootMs(),
    lockRemainingMs: lockTimeLeftMs(state, desired?.until, now(), bootMs()),
    rebootForbiddenReason: rules.rebootForbiddenReason,
    delay: rules.downloadForbiddenReason
      ? { phase: 'Held', message: rules.downloadForbiddenReason, requeueAfterMs: HELD_MS }
      : delayOf(state, desired, bootMs()),
    isNewRequest,
    inhibitor: undefined,
    healthFailure: healthFailure && { ...healthFailure, durationMs: bootMs() - (state.unhealthySinceMs ?? 0) },
  }
}

/** Setting the clock back does not extend a reboot lock. */
function lockTimeLeftMs(state: State, until: string | undefined, now: Date, bootMs: number): number {
  if (until === undefined) return Number.POSITIVE_INFINITY
  const leftMs = Date.parse(until) - now.getTime()
  if (state.lock?.until !== until) state.lock = { until, endsMs: bootMs + leftMs }
  return Math.min(leftMs, state.lock.endsMs - bootMs)
}

function requestKey(desired: UpdateObservation['desired']): string | undefined {
  return desired && `${desired.version} ${sourceOf(desired)}`
}

function updateStagingBackoff(state: State, request: string | undefined, nowMs: number): void {
  if (state.failedRequest !== request) state.failures = 0
  state.failedRequest = request
  const isDone = state.journal.progress.at === 'staged'
  state.retryAtMs = isDone ? 0 : nowMs + backoffMs(RETRY_BACKOFF, state.failures)
  state.failures = isDone ? 0 : state.failures + 1
}

/** A different release or URL is tried without backoff. */
function delayOf(
  { journal, retryAtMs, failedRequest }: State,
  desired: UpdateObservation['desired'],
  nowMs: number,
): UpdateObservation['delay'] {
  const { attempts } = journal
  if (!attempts || !desired || failedRequest !== requestKey(desired) || nowMs >= retryAtMs) return undefined
  return { phase: 'Failed', message: `${attempts.reason}: ${attempts.message}`, requeueAfterMs: retryAtMs - nowMs }
}
