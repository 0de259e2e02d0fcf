/** Waits until objects are healthy and stay so, and shows their progress on standard error. */

import type { Pod } from '../../../crds/kubernetes/index.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { isFailedJobVerdict } from '../../../lib/client/message-compat.ts'
import { knownType, PODS, UNITS } from '../../../lib/client/resources.ts'
import type { Assessment, Cause } from '../../../lib/domain/diagnosis/report.ts'
import { isPodAvailable } from '../../../lib/domain/workloads/pod-state.ts'
import { sleep, systemClock } from '../../../lib/time/clock.ts'
import { withDeadline } from '../../../lib/time/deadline.ts'
import { describeFailure } from '../client/api.ts'
import { assess, describeCause } from '../client/diagnosis.ts'
import { warnIfForbidden } from '../client/forbidden.ts'
import { suggestRecovery } from '../client/lost-machine.ts'
import { formatReference, formatSubject, type Reference } from '../client/reference.ts'
import type { Session } from '../client/session.ts'
import { isTransientError } from '../client/watch.ts'
import { printable } from '../terminal/output.ts'
import { type Instance, readInstances } from './instances.ts'
import { hasPods, isSameType, readMembers } from './members.ts'
import { trackProgressDeadlines } from './progress-deadlines.ts'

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

/** The period in which everything has been healthy. */
interface StablePeriod {
  readonly endMs: number
  readonly instances: readonly Instance[]
}

const POLL_MS = 500
/** A workload's status follows its pods within milliseconds. The interval doubles up to `POLL_MS`. */
const FIRST_POLL_MS = 20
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

/** As in kubectl, a timeout of 0 means no limit. */
export function deadlineAfter(timeoutMs: number): number {
  return timeoutMs === 0 ? Number.POSITIVE_INFINITY : performance.now() + timeoutMs
}

export async function checkHealth(session: Session, targets: readonly WaitTarget[]): Promise<Checked[]> {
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

async function withJobResult({ signal }: Session, target: WaitTarget, assessment: Assessment): Promise<Checked> {
  const { cause } = assessment
  if (target.result === undefined || cause?.reason !== 'NotFound') return { target, assessment }
  const stop = new AbortController()
  const result = await Promise.race([
    target.result,
    sleep(systemClock, RESULT_MS, stop.signal).then(() => undefined),
  ]).finally(() => stop.abort())
  signal.throwIfAborted()
  if (result?.isComplete)
    return { target, assessment: { ...assessment, verdict: 'has completed', health: 'healthy', cause: undefined } }
  const [verdict, message] = result
    ? [`has failed: ${result.reason}`, `it has been deleted; run "flotilla logs ${formatReference(target)} --since 1h"`]
    : ['was deleted', 'it was not seen to complete; following a Job that expires takes the permission to watch it']
  return { target, assessment: { ...assessment, verdict, cause: { ...cause, message } } }
}

async function withRunningJob(session: Session, checked: Checked): Promise<Checked> {
  const { target, assessment } = checked
  if (!target.mayKeepRunning || assessment.health !== 'progressing') return checked
  const members = await readMembers(session, target)
    .catch(ignoreApiError(404))
    .catch(warnIfForbidden(session, 'a running Job counts as healthy only when it completes'))
  const pods = (members ?? []) as Pod[]
  if (!pods.some(isPodAvailable)) return checked
  return { target, assessment: { ...assessment, verdict: 'is running', health: 'healthy' } }
}

function isOwnCause({ type, name }: Reference, cause: Cause | undefined): cause is Cause {
  return cause?.object.kind === type.kind && cause.object.name === name
}

/** Resolves to undefined on success. Outlasts server outages. Rejects on abort or on a permanent error. */
export async function waitUntilHealthy(
  session: Session,
  targets: readonly WaitTarget[],
  options: WaitOptions,
): Promise<WaitFailure | undefined> {
  const { out, signal } = session
  const waiter = createWaiter(session, targets, options)
  let isReachable = true
  let pollMs = chooseFirstPollMs(options)
  while (hasWork(targets, options)) {
    let failure: WaitFailure | undefined
    try {
      const state = await waiter.check()
      isReachable = true
      if (state === 'done') break
      failure = state === 'settling' ? undefined : state
      if (failure?.isFinal && options.repair === undefined) return failure
    } catch (error) {
      if (signal.aborted || !isTransientError(error)) throw error
      if (isReachable) out.note(`${describeFailure(error)} (retrying)`)
      isReachable = false
      waiter.reset()
      failure = { summary: 'timed out, because the server is unavailable', unhealthy: [] }
    }
    if (failure && performance.now() >= options.untilMs) return failure
    await sleep(systemClock, pollMs, signal)
    signal.throwIfAborted()
    pollMs = Math.min(2 * pollMs, POLL_MS)
  }
  return undefined
}

function chooseFirstPollMs({ stableMs }: WaitOptions): number {
  return stableMs === 0 ? FIRST_POLL_MS : POLL_MS
}

function hasWork(targets: readonly WaitTarget[], { findRegressions }: WaitOptions): boolean {
  return targets.length > 0 || findRegressions !== undefined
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

function createWaiter(session: Session, targets: readonly WaitTarget[], options: WaitOptions) {
  const { stableMs, repair, findRegressions } = options
  const { out } = session
  const names = new Set(targets.map(formatReference))
  const running = targets.filter(({ type }) => hasPods(type) || isSameType(type, UNITS) || isSameType(type, PODS))
  const report = createProgress(session)
  const reportStalls = createStallReporter(session)
  const findOverdue = trackProgressDeadlines(session, targets)
  let period: StablePeriod | undefined
  let hasRelapsed = false
  const relapse = (summary: string, unhealthy: readonly Checked[]): WaitFailure => {
    hasRelapsed ||= period !== undefined
    period = undefined
    return { summary, unhealthy }
  }
  const check = async (): Promise<'done' | 'settling' | WaitFailure> => {
    const others = ((await findRegressions?.()) ?? []).filter((each) => !names.has(formatReference(each)))
    const checked = await checkHealth(session, [...targets, ...others.map(asRegression)])
    report(checked)
    const healthy = checked.filter(({ assessment }) => assessment.health === 'healthy')
    const isRepairing = await repair?.(new Set(healthy.map(({ target }) => formatReference(target))))
    const unhealthy = checked.filter(({ assessment }) => assessment.health !== 'healthy')
    const final = await describeFinalFailure(unhealthy, findOverdue)
    if (final !== undefined) return { ...relapse(final, unhealthy), isFinal: true }
    await reportStalls(unhealthy)
    if (unhealthy.length > 0 || isRepairing) return relapse('timed out before everything was healthy', unhealthy)
    if (stableMs === 0) return 'done'
    if (period !== undefined && performance.now() < period.endMs) return 'settling'
    const instances = await readInstances(session, running)
    const exited = findExited(targets, instances).join(', ')
    if (exited !== '')
      return { summary: `${exited} ran before, but has now exited or was skipped`, unhealthy: [], isFinal: true }
    if (period === undefined) {
      // A program that has failed once must last longer, or a slow crash loop would eventually pass.
      const lengthMs = hasRelapsed ? 2 * stableMs : stableMs
      out.note(`waiting ${lengthMs / 1_000} s to confirm that nothing crashes`)
      period = { endMs: performance.now() + lengthMs, instances }
      return 'settling'
    }
    const restarted = findRestarted(period.instances, instances).join(', ')
    if (restarted === '') return 'done'
    out.note(`${restarted} restarted`)
    return relapse(`timed out: ${restarted} restarted after becoming healthy`, [])
  }
  const reset = (): void => {
    period = undefined
  }
  return { check, reset }
}

const asRegression = (reference: Reference): WaitTarget => ({ ...reference, isOptional: true, isRegression: true })

function findExited(targets: readonly WaitTarget[], instances: readonly Instance[]): string[] {
  const required = new Set(targets.filter(({ mustKeepRunning }) => mustKeepRunning).map(formatReference))
  return instances.filter(({ owner, hasExited }) => hasExited && required.has(owner)).map(formatReference)
}

function findRestarted(before: readonly Instance[], now: readonly Instance[]): string[] {
  const counts = new Map(before.map(({ uid, restarts }) => [uid, restarts]))
  return now.filter(({ uid, restarts }) => restarts > (counts.get(uid) ?? 0)).map(formatReference)
}

/** Prints an object's state whenever it changes. */
function createProgress(session: Session): (checked: readonly Checked[]) => void {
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
function createStallReporter(session: Session): (unhealthy: readonly Checked[]) => Promise<void> {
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

function describeState(session: Session, { target, assessment }: Checked): string {
  return printable(
    `${formatSubject(session, target)} ${assessment.verdict}${target.isRegression ? ' (healthy before the apply)' : ''}`,
  )
}

export async function printFailure(session: Session, failure: WaitFailure): Promise<void> {
  session.out.note(await explainFailure(session, failure))
}

/** Describes the root causes with their last log lines. Call it before the failed pods are replaced. Never rejects. */
export async function explainFailure(session: Session, { summary, unhealthy }: WaitFailure): Promise<string> {
  const isFailed = ({ assessment }: Checked): number => Number(assessment.health === 'failed')
  const ordered = unhealthy.toSorted((one, other) => isFailed(other) - isFailed(one))
  const details = await Promise.all(ordered.slice(0, MAX_EXPLAINED).map((each) => explain(session, each)))
  const lines = ordered.flatMap((each, at) => [
    describeState(session, each),
    ...(details[at] ?? []).map((line) => `  ${line}`),
  ])
  return [`error: ${summary}`, ...lines].join('\n')
}

async function explain(session: Session, { assessment }: Checked): Promise<readonly string[]> {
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
