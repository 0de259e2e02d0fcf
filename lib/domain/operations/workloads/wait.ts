/** Waits until objects are healthy and stay so, and shows their progress on standard error. */

import { ignoreApiError } from '../../../client/api-error.ts'
import { isFailedJobVerdict } from '../../../client/message-compat.ts'
import { CRON_JOBS, JOBS, knownType, PODS, UNITS } from '../../../client/resources.ts'
import { withDeadline } from '../../../time/deadline.ts'
import { printable } from '../../../util/printable.ts'
import type { Assessment, Cause, OperationCommands } from '../../diagnosis/report.ts'
import { isPodAvailable } from '../../workloads/pod-state.ts'
import type { Run, Startup, StartupGoal } from '../../workloads/startup.ts'
import { assess, describeCause } from '../client/diagnosis.ts'
import { warnIfForbidden } from '../client/forbidden.ts'
import { suggestRecovery } from '../client/lost-machine.ts'
import { formatReference, formatSubject, type Reference } from '../client/reference.ts'
import type { ApiSession } from '../client/session.ts'
import { isTransientError } from '../client/watch.ts'
import { hasPods, isSameType, readPods } from './members.ts'
import { trackProgressDeadlines } from './progress-deadlines.ts'
import { followStartup, readRuns, trackStartup } from './startup.ts'

export interface WaitTarget extends Reference {
  /** For a Job that can finish and expire between two checks: how it ended. Undefined if that was not seen. */
  readonly result?: Promise<JobResult | undefined> | undefined
  /** It is no failure if the object is missing or hidden. */
  readonly isOptional?: boolean
  /** It was not named, but has become unhealthy. */
  readonly isRegression?: boolean
  /** For a unit: a clean exit, which is otherwise healthy, is a failure. */
  readonly mustKeepRunning?: boolean
  /** For a Job: it is also healthy while one of its pods is ready. */
  readonly mayKeepRunning?: boolean
}

export interface JobResult {
  readonly isComplete: boolean
  readonly reason: string
}

export interface WaitOptions {
  /** The time by which everything must be healthy, on the monotonic clock. The stable period may end later. */
  readonly untilMs: number
  /** How long everything must stay healthy without a restart. */
  readonly stableMs: number
  /** The time for which the targets have already been up counts toward that period. */
  readonly countsUptime?: boolean
  /** For a rollout that continues after Ctrl-C. */
  readonly continuation?: OperationCommands
  /** Finds other objects that must be healthy in this check. */
  readonly findRegressions?: (() => Promise<readonly Reference[]>) | undefined
  /** Runs after each check, and returns whether it has more to do. With it, no failure counts as final. */
  readonly repair?: (healthy: ReadonlySet<string>) => Promise<boolean>
}

export interface WaitFailure {
  /** A phrase such as "timed out". */
  readonly summary: string
  readonly unhealthy: readonly Checked[]
  /** Further waiting cannot help. */
  readonly isFinal?: boolean
}

export interface Checked {
  readonly target: WaitTarget
  readonly assessment: Assessment
}

interface Check {
  readonly startup: Startup
  /** The result if the wait ends with this check, and the goal is not met. */
  readonly failure: WaitFailure
}

/** A check during a stability period may read the report of the whole fleet. */
const PERIOD_POLL_MS = 500
const NOT_HEALTHY = 'timed out before everything was healthy'
const MAX_EXPLAINED = 5
const EXPLAIN_MS = 10_000
/** The watch of a Job may lag behind the check that finds it deleted. */
const RESULT_MS = 10_000
/** Failures of a unit or of the object itself that no controller retries. Others, such as a crash loop, may pass. */
const FINAL_REASONS = new Set([
  'Failed',
  'Forbidden',
  'NotFound',
  'NotSupported',
  'ProgressDeadlineExceeded',
  'Refused',
])

const STALL_REASONS = new Set(['CrashLoop', 'MachineNotReady', 'StateMissing'])
const UNAVAILABLE = new Set(['Forbidden', 'NotFound'])

export function continuationOfRollout(reference: Reference): OperationCommands {
  return { follow: `flotilla status ${formatReference(reference)}` }
}

export async function checkHealth(session: ApiSession, targets: readonly WaitTarget[]): Promise<Checked[]> {
  const assessments = (await assess(session, targets)).map(ignoreEarlierFailures)
  const checked = targets.map((target, at) =>
    withJobResult(session, target, assessments[at] as Assessment).then((each) => withRunningJob(session, each)),
  )
  return (await Promise.all(checked)).filter(
    ({ target, assessment: { cause } }) =>
      !(target.isOptional && isOwnCause(target, cause) && UNAVAILABLE.has(cause.reason)),
  )
}

/** Otherwise the change that fixes repeated crashes would time out, and be reverted, before their problem clears. */
function ignoreEarlierFailures(assessment: Assessment): Assessment {
  const { currentHealth } = assessment
  return currentHealth ? { ...assessment, health: currentHealth, cause: undefined } : assessment
}

async function withJobResult({ signal }: ApiSession, target: WaitTarget, assessment: Assessment): Promise<Checked> {
  const { cause } = assessment
  if (target.result === undefined || cause?.reason !== 'NotFound') return { target, assessment }
  const result = await withDeadline(signal, RESULT_MS, async () => await target.result).catch(() => undefined)
  signal.throwIfAborted()
  if (result?.isComplete)
    return { target, assessment: { ...assessment, verdict: 'has completed', health: 'healthy', cause: undefined } }
  const [verdict, message] = result
    ? [`has failed: ${result.reason}`, `it has been deleted; run "flotilla logs ${formatReference(target)} --since 1h"`]
    : ['was deleted', 'it was not seen to complete; following a Job that expires takes the permission to watch it']
  return { target, assessment: { ...assessment, verdict, cause: { ...cause, message } } }
}

async function withRunningJob(session: ApiSession, checked: Checked): Promise<Checked> {
  const { target, assessment } = checked
  if (!target.mayKeepRunning || assessment.health !== 'progressing') return checked
  const pods = await readPods(session, target)
    .catch(ignoreApiError(404))
    .catch(warnIfForbidden(session, 'a running Job counts as healthy only when it completes'))
  if (!pods?.some(isPodAvailable)) return checked
  return { target, assessment: { ...assessment, verdict: 'is running', health: 'healthy' } }
}

export function isOwnCause({ type, name }: Reference, cause: Cause | undefined): cause is Cause {
  return cause?.object.kind === type.kind && cause.object.name === name
}

/** Resolves to undefined on success. Outlasts server outages. Rejects on abort or on a permanent error. */
export async function waitUntilHealthy(
  session: ApiSession,
  targets: readonly WaitTarget[],
  options: WaitOptions,
): Promise<WaitFailure | undefined> {
  if (targets.length === 0 && options.findRegressions === undefined) return undefined
  try {
    const { startup, failure } = await followStartup(session, {
      subject: 'the rollout',
      read: createCheck(session, targets, options),
      untilMs: options.untilMs,
      continuation: options.continuation,
      isFinal: (check) => check.failure.isFinal === true && options.repair === undefined,
      minIntervalMs: options.stableMs === 0 ? 0 : PERIOD_POLL_MS,
    })
    return startup.state === 'met' ? undefined : failure
  } catch (error) {
    if (session.signal.aborted || !isTransientError(error)) throw error
    return { summary: 'timed out, because the server is unavailable', unhealthy: [] }
  }
}

function isFinal({ target, assessment: { cause, verdict } }: Checked): boolean {
  // The cause of a failed Job is the pod that it gave up on.
  if (target.type.kind === 'Job' && isFailedJobVerdict(verdict)) return true
  if (cause === undefined || !FINAL_REASONS.has(cause.reason)) return false
  return cause.object.kind === 'Unit' || isOwnCause(target, cause)
}

/** Undefined if further waiting may help. */
async function describeFinalFailure(
  unhealthy: readonly Checked[],
  findOverdue: ReturnType<typeof trackProgressDeadlines>,
): Promise<string | undefined> {
  const final = unhealthy.filter(isFinal).map(({ target }) => formatReference(target))
  if (final.length > 0) return `${final.join(', ')} failed`
  const failing = unhealthy.filter(({ assessment }) => assessment.health === 'failed').map(({ target }) => target)
  const overdue = [...(await findOverdue(failing))]
  return overdue.length > 0 ? `${overdue.join(', ')} exceeded its progress deadline` : undefined
}

function createCheck(session: ApiSession, targets: readonly WaitTarget[], options: WaitOptions): () => Promise<Check> {
  const { repair, findRegressions } = options
  const names = new Set(targets.map(formatReference))
  const report = createProgress(session)
  const reportStalls = createStallReporter(session)
  const findOverdue = trackProgressDeadlines(session, targets)
  let checkStability = createStabilityCheck(session, targets, options)
  const check = async (): Promise<Check> => {
    const others = ((await findRegressions?.()) ?? []).filter((each) => !names.has(formatReference(each)))
    const checked = await checkHealth(session, [...targets, ...others.map(asRegression)])
    report(checked)
    const healthy = checked.filter(({ assessment }) => assessment.health === 'healthy')
    const isRepairing = await repair?.(new Set(healthy.map(({ target }) => formatReference(target))))
    const unhealthy = checked.filter(({ assessment }) => assessment.health !== 'healthy')
    const final = await describeFinalFailure(unhealthy, findOverdue)
    if (final !== undefined) return await checkStability({ summary: final, unhealthy, isFinal: true })
    await reportStalls(unhealthy)
    const isBlocked = unhealthy.length > 0 || isRepairing
    return await checkStability(isBlocked ? { summary: NOT_HEALTHY, unhealthy } : undefined)
  }
  return async () => {
    try {
      return await check()
    } catch (error) {
      if (session.signal.aborted || !isTransientError(error)) throw error
      // No machine can report a crash during an outage, so the period starts over.
      checkStability = createStabilityCheck(session, targets, options)
      throw error
    }
  }
}

/** The returned function takes what is still unhealthy, if anything. */
function createStabilityCheck(
  session: ApiSession,
  targets: readonly WaitTarget[],
  { stableMs, countsUptime }: WaitOptions,
): (obstacle: WaitFailure | undefined) => Promise<Check> {
  const announce = createPeriodReporter(session)
  const lasting = stableMs === 0 ? [] : targets.filter(isLasting)
  // The diagnosis has already counted the replicas.
  const goal: StartupGoal = { condition: 'healthy', replicas: 0, periodMs: stableMs, mustObserve: !countsUptime }
  const judge = trackStartup()
  let runs: readonly (readonly Run[])[] = []
  let rereadMs = 0
  return async (obstacle) => {
    // The runs at the end of a period show every restart during it, so they are not read in between.
    const isMidPeriod = performance.now() < rereadMs
    if (obstacle) runs = []
    else if (!isMidPeriod) runs = await readRuns(session, lasting)
    const failure = obstacle ?? describeExits(lasting, runs)
    const startup = judge(runs.flat(), goal, failure !== undefined)
    if (obstacle || !isMidPeriod) rereadMs = performance.now() + startup.remainingMs - PERIOD_POLL_MS
    const restarted = startup.relapsed.join(', ')
    announce(startup)
    const summary = restarted === '' ? NOT_HEALTHY : `timed out: ${restarted} restarted after becoming healthy`
    return { startup, failure: failure ?? { summary, unhealthy: [] } }
  }
}

/** Announces each stability period, and the restart that has ended the previous one. */
function createPeriodReporter({ out }: ApiSession): (startup: Startup) => void {
  let isAnnounced = false
  return ({ state, relapsed, remainingMs }) => {
    if (relapsed.length > 0) out.note(`${relapsed.join(', ')} restarted`)
    const isStabilizing = state === 'stabilizing'
    if (isStabilizing && (!isAnnounced || relapsed.length > 0))
      out.note(`waiting ${Math.ceil(remainingMs / 100) / 10} s to confirm that nothing crashes`)
    isAnnounced = isStabilizing
  }
}

/** Omits Jobs, whose retries are normal. */
function isLasting({ type }: Reference): boolean {
  if (isSameType(type, JOBS) || isSameType(type, CRON_JOBS)) return false
  return hasPods(type) || isSameType(type, UNITS) || isSameType(type, PODS)
}

const asRegression = (reference: Reference): WaitTarget => ({ ...reference, isOptional: true, isRegression: true })

/** `runs` are those of each target. */
function describeExits(targets: readonly WaitTarget[], runs: readonly (readonly Run[])[]): WaitFailure | undefined {
  const required = runs.filter((_, at) => targets[at]?.mustKeepRunning).flat()
  const exited = required.filter(({ state }) => state === 'exited').map(({ name }) => name)
  if (exited.length === 0) return undefined
  return { summary: `${exited.join(', ')} ran before, but has now exited or was skipped`, unhealthy: [], isFinal: true }
}

/** Prints an object's state whenever it changes. */
function createProgress(session: ApiSession): (checked: readonly Checked[]) => void {
  const shown = new Map<string, string>()
  return (checked) => {
    for (const each of checked) {
      const [name, line] = [formatReference(each.target), describeState(session, each)]
      // Most other kinds have no health to report.
      if (!shown.has(name) && each.assessment.health === 'healthy' && !knownType(each.target.type.singular)) continue
      if (shown.get(name) !== line) session.out.note(`  ${line}`)
      shown.set(name, line)
    }
  }
}

/** A crash loop, a machine's outage or a missing disk may pass, so the wait continues. Explains it once per target. */
function createStallReporter(session: ApiSession): (unhealthy: readonly Checked[]) => Promise<void> {
  const explained = new Set<string>()
  return async (unhealthy) => {
    const stalled = unhealthy.filter(({ assessment }) => STALL_REASONS.has(assessment.cause?.reason ?? ''))
    const unexplained = stalled.filter(({ target }) => !explained.has(formatReference(target)))
    const selected = unexplained.slice(0, MAX_EXPLAINED - explained.size)
    for (const { target } of selected) explained.add(formatReference(target))
    const details = await Promise.all(selected.map((each) => explain(session, each)))
    for (const line of details.flat()) session.out.note(`    ${line}`)
  }
}

function describeState(session: ApiSession, { target, assessment }: Checked): string {
  return printable(
    `${formatSubject(session, target)} ${assessment.verdict}${target.isRegression ? ' (healthy before the apply)' : ''}`,
  )
}

export async function printFailure(session: ApiSession, failure: WaitFailure): Promise<void> {
  session.out.note(await explainFailure(session, failure))
}

/** Describes the root causes with their last log lines. Call it before the failed pods are replaced. Never rejects. */
export async function explainFailure(session: ApiSession, { summary, unhealthy }: WaitFailure): Promise<string> {
  const isFailed = ({ assessment }: Checked): number => Number(assessment.health === 'failed')
  const ordered = unhealthy.toSorted((one, other) => isFailed(other) - isFailed(one))
  const details = await Promise.all(ordered.slice(0, MAX_EXPLAINED).map((each) => explain(session, each)))
  const lines = ordered.flatMap((each, at) => [
    describeState(session, each),
    ...(details[at] ?? []).map((line) => `  ${line}`),
  ])
  return [`error: ${summary}`, ...lines].join('\n')
}

async function explain(session: ApiSession, { assessment }: Checked): Promise<readonly string[]> {
  const { cause, because, next } = assessment
  if (cause === undefined) return because.map(printable)
  const describe = (signal: AbortSignal): Promise<string[]> => describeCause({ ...session, signal }, cause)
  const lines = await withDeadline(session.signal, EXPLAIN_MS, describe).catch(() => [printable(cause.message)])
  if (cause.reason === 'MachineNotReady')
    return [...lines, printable(suggestRecovery(cause.machine ?? cause.object.name))]
  if (cause.reason === 'StateMissing') return [...lines, ...next.map(printable)]
  // A missed deadline alone does not say what the pods or instances are waiting for.
  const lacksDetails = cause.reason === 'ProgressDeadlineExceeded' && cause.logPath === undefined
  return lacksDetails ? [...lines, ...because.map(printable)] : lines
}
