/** `flotilla apply --wait` and `--atomic`: dry-run, apply, wait until healthy, and with `--atomic` revert otherwise. */

import { setMaxListeners } from 'node:events'
import { parseDurationMs } from '../../../../crds/kind/duration.ts'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { LAST_APPLIED } from '../../../../crds/kubernetes/well-known-keys.ts'
import { childController } from '../../../async/abort.ts'
import { ignoreApiError } from '../../../client/api-error.ts'
import { sleep, systemClock } from '../../../time/clock.ts'
import { errorMessage } from '../../../util/errors.ts'
import { filterKeys } from '../../history/content.ts'
import type { Manifest } from '../../manifests/manifest-text.ts'
import { STABILITY_PERIOD_MS } from '../../workloads/startup.ts'
import { type ApplyCommandOptions, createTypeLookup, printObjects } from '../apply/apply.ts'
import { CommandFailure } from '../client/command-failure.ts'
import { describeFailure } from '../client/failure.ts'
import { formatReference, type Reference } from '../client/reference.ts'
import type { ApiSession } from '../client/session.ts'
import { readInstances } from '../workloads/instances.ts'
import { checkHealth, explainFailure, type WaitOptions, type WaitTarget, waitUntilHealthy } from '../workloads/wait.ts'
import { type Change, isWorkload } from './change.ts'
import { TransactionFailure } from './failure.ts'
import { beginWait, type Journal, restoreRecord, toRecord } from './journal.ts'
import { describeOutdatedReaders, listBrokenReaders, readsAtStart, restartOutdatedReaders } from './outdated-readers.ts'
import { changesValues, findReaders, isConfiguration, type Reader } from './readers.ts'
import { trackRegressions } from './regressions.ts'
import { CONFIGURATION_DELAY_MS, rollBack } from './roll-back.ts'
import { findWorkingServices, requireListener } from './service-connections.ts'
import { isAwaited, mayKeepRunning, targetOf, untestedReason } from './targets.ts'
import { applyAll, type Baseline, dryRunAll, hasWritten, recoverWrites, type Transaction } from './transaction.ts'

export const DEFAULT_TIMEOUT_MS = 300_000
const DEFAULT_MIN_READY_MS = 10_000
/** A status says nothing about the apply until the controllers have reacted to it. */
const CONTROLLER_DELAY_MS = 1_000

export interface Supervision {
  /** Aborts when the user wants the work to stop. */
  readonly interrupted: AbortSignal
  /** Without it, the transaction ends with this process. */
  readonly journal?: Journal
}

export interface Work<Session extends ApiSession> extends Supervision {
  /** Checks, writes and waits. Returns the manifests. A `TransactionFailure` is final, and is not reverted. */
  readonly run: (transaction: Transaction<Session>) => Promise<readonly Manifest[]>
  /** The journal refers to these by their index. */
  readonly manifests?: readonly Manifest[]
  /** Aborts when the caller may no longer write, not even to revert. */
  readonly revoked?: AbortSignal
  /** The next step after a failure that is not reverted. */
  readonly remedy: string
}

/** Each step starts once the objects of the earlier ones are healthy. */
export async function applyAndWait(
  session: ApiSession,
  steps: readonly (readonly Manifest[])[],
  options: ApplyCommandOptions,
  supervision: Supervision,
): Promise<void> {
  await runTransaction(session, options, {
    ...supervision,
    run: (transaction) => rollOut(transaction, steps),
    manifests: steps.flat(),
    remedy: '"flotilla undo" reverts a changed object, and "flotilla delete" a new one',
  })
}

/** Rejects with a `TransactionFailure`, unless it could not begin. With `--atomic`, reverts a failure. */
export async function runTransaction<Session extends ApiSession>(
  outer: Session,
  options: ApplyCommandOptions,
  work: Work<Session>,
): Promise<void> {
  const { interrupted, revoked, journal, manifests = [] } = work
  const timeoutMs = options.timeout === undefined ? DEFAULT_TIMEOUT_MS : parseDurationMs(options.timeout)
  const minReadyMs = options.minReady === undefined ? undefined : parseDurationMs(options.minReady)
  const stop = childController(interrupted)
  for (const signal of [revoked, journal?.signal]) signal?.addEventListener('abort', () => stop.abort(signal.reason))
  const session = { ...outer, signal: stop.signal }
  const writeSession = { ...outer, signal: journal?.signal ?? new AbortController().signal }
  setMaxListeners(0, session.signal, writeSession.signal, interrupted)
  try {
    outer.signal.throwIfAborted()
    const transaction: Transaction<Session> = {
      session,
      writeSession,
      interrupted,
      stop: (reason) => stop.abort(reason),
      timeoutMs,
      minReadyMs,
      // A canceled Rollout still needs the types for its revert.
      types: await createTypeLookup(journal ? writeSession : session),
      options,
      planned: new Map(),
      applied: new Map(),
      changes: [],
      snapshots: [],
      deletions: [],
      baseline: { healthy: [], unhealthy: [], readers: [], runIds: new Set() },
      workingServices: [],
      unhealthyObjects: [],
      progress: {},
      isDurable: journal !== undefined,
      checkpoint: async () => await journal?.save(toRecord(transaction, manifests)),
    }
    if (journal?.record) {
      await restoreRecord(transaction, manifests, journal.record)
      if (transaction.progress.failure === undefined) await recoverWrites(transaction)
    }
    await applyOrRevert(transaction, work)
  } finally {
    stop.abort()
  }
}

async function applyOrRevert<Session extends ApiSession>(
  transaction: Transaction<Session>,
  { run, remedy, revoked }: Work<Session>,
): Promise<void> {
  const { session, writeSession, interrupted, options, applied, progress } = transaction
  try {
    if (progress.failure === undefined) {
      const manifests = await run(transaction)
      const objects = manifests.flatMap((manifest) => applied.get(manifest)?.after ?? [])
      return await printObjects(session, objects.map(withoutSecretValues), options)
    }
  } catch (error) {
    transaction.stop(error)
    writeSession.signal.throwIfAborted()
    if (error instanceof TransactionFailure) throw error
    const cause = interrupted.aborted ? 'interrupted' : describeFailure(error)
    if (!hasWritten(transaction)) throw new TransactionFailure('Rejected', [cause, 'nothing was changed'])
    if (!options.atomic || revoked?.aborted)
      throw new TransactionFailure('Failed', [cause, `the changes remain applied; ${remedy}`])
    progress.failure = cause
    // The revert can take minutes.
    session.out.note(cause)
    // A journal that has outgrown its object must not prevent the revert.
    await transaction.checkpoint().catch(ignoreApiError(413))
  }
  const { message, isComplete } = await rollBack(transaction)
  throw new TransactionFailure(isComplete ? 'Reverted' : 'RevertFailed', [message])
}

async function rollOut(
  transaction: Transaction,
  steps: readonly (readonly Manifest[])[],
): Promise<readonly Manifest[]> {
  const { writeSession, changes, progress } = transaction
  const manifests = steps.flat()
  // The dry run may already apply a definition or a quota.
  const { regressions = await trackRegressions(writeSession, changes) } = transaction.baseline
  transaction.baseline = { ...transaction.baseline, regressions }
  await dryRunAll(transaction, manifests)
  if (!progress.hasBaseline) await recordBaseline(transaction)
  progress.hasBaseline = true
  for (const [index, step] of steps.entries()) {
    if (index < (progress.completedSteps ?? 0)) continue
    await applyStep(transaction, step)
    const isLast = index === steps.length - 1
    if (!isLast) await waitForStep(transaction, step, await beginWait(transaction, `step ${index}`))
    progress.completedSteps = index + 1
  }
  const needsRestarts = transaction.options.atomic && transaction.baseline.readers.some(readsAtStart)
  if (needsRestarts && progress.wait?.name !== 'health') {
    // The rollouts and Jobs of the apply finish first, so that no reader restarts twice, or before a migration.
    const untilMs = await beginWait(transaction, 'readers')
    await waitForApplied(transaction, untilMs, CONFIGURATION_DELAY_MS, listBrokenReaders(transaction))
    await restartOutdatedReaders(transaction)
  }
  await confirmHealth(transaction, await beginWait(transaction, 'health'), stablePeriodMs(transaction))
  return manifests
}

/** Workloads that restart must find the new values, so the configuration comes first. */
async function applyStep(transaction: Transaction, manifests: readonly Manifest[]): Promise<void> {
  const { session, planned, changes } = transaction
  const planOf = (manifest: Manifest): Change => planned.get(manifest) as Change
  await applyAll(
    transaction,
    manifests.filter((manifest) => isConfiguration(planOf(manifest))),
  )
  if (changes.some(changesValues) && manifests.map(planOf).some(isWorkload))
    await sleep(systemClock, CONFIGURATION_DELAY_MS, session.signal)
  await applyAll(transaction, manifests)
}

/** Other workloads may depend on a later step, so only the end of the apply checks those. */
async function waitForStep(transaction: Transaction, manifests: readonly Manifest[], untilMs: number): Promise<void> {
  const own = manifests.flatMap((manifest) => transaction.applied.get(manifest) ?? [])
  await waitForChanges(transaction, own.filter(isWorkload), [], { untilMs, stableMs: CONTROLLER_DELAY_MS })
}

/** Records what works before the planned changes. `toDelete` are further objects that a revert must bring back. */
export async function recordBaseline(transaction: Transaction, toDelete: readonly Change[] = []): Promise<void> {
  const { session } = transaction
  const plan = [...transaction.planned.values()]
  const readers = await findReaders(session, plan)
  const awaited = [...plan, ...toDelete].filter(isAwaited)
  transaction.baseline = { ...transaction.baseline, ...(await observeBaseline(session, awaited, readers)) }
  transaction.workingServices = await findWorkingServices(session, plan)
}

/** How long everything must stay healthy after a change. */
export function stablePeriodMs({ baseline, minReadyMs }: Transaction): number {
  const detectionMs = Math.max(DEFAULT_MIN_READY_MS, ...baseline.readers.map((reader) => reader.detectionMs))
  return Math.max(minReadyMs ?? detectionMs, CONTROLLER_DELAY_MS)
}

/** Waits until the applied objects are healthy and nothing else has broken, and prints the result. */
export async function confirmHealth(transaction: Transaction, untilMs: number, stableMs: number): Promise<void> {
  const { session } = transaction
  await waitForApplied(transaction, untilMs, stableMs)
  for (const service of transaction.workingServices) await requireListener(session, service, untilMs)
  await reportSuccess(transaction)
}

async function waitForApplied(
  transaction: Transaction,
  untilMs: number,
  stableMs: number,
  skipped: ReadonlySet<string> = new Set(),
): Promise<void> {
  const { baseline, applied, deletions } = transaction
  const deleted = new Set(deletions.map(formatReference))
  const remaining = baseline.healthy.filter((each) => !deleted.has(formatReference(each)))
  // An apply without changes cannot break anything, but an earlier one may have started a crash loop.
  const checks = hasWritten(transaction)
    ? { stableMs, findRegressions: baseline.regressions?.find }
    : { stableMs: transaction.minReadyMs ?? STABILITY_PERIOD_MS, countsUptime: true }
  const awaited = [...applied.values()].filter((change) => isAwaited(change) && !skipped.has(formatReference(change)))
  await waitForChanges(transaction, awaited, remaining, { untilMs, ...checks })
}

async function waitForChanges(
  transaction: Transaction,
  changes: readonly Change[],
  others: readonly Reference[],
  options: WaitOptions,
): Promise<void> {
  const { session } = transaction
  const following = new AbortController()
  setMaxListeners(0, following.signal)
  const client = { api: session.api, signal: following.signal }
  const targets = unique([...unique(changes).map((change) => targetOf(client, change)), ...others])
  const failure = await waitUntilHealthy(session, targets, options).finally(() => following.abort())
  if (failure !== undefined) {
    transaction.unhealthyObjects = failure.unhealthy.map(({ target }) => target)
    throw new CommandFailure([await explainFailure(session, failure)])
  }
}

/** Claims no more than was checked. */
async function reportSuccess({ session, applied, changes, baseline }: Transaction): Promise<void> {
  const untested = changes.flatMap((change) => {
    const reason = untestedReason(change)
    return reason ? `the new template of ${formatReference(change)} was not tested, because ${reason}` : []
  })
  // The apply has succeeded even if the hint cannot be given.
  const outdated = await describeOutdatedReaders(session, baseline).catch((error: unknown) => [
    `cannot check which workloads still use old values: ${errorMessage(error)}`,
  ])
  untested.push(...outdated)
  for (const warning of untested) session.out.note(`Warning: ${warning}`)
  if (changes.length > 0 && baseline.regressions?.isPartial)
    session.out.note('only the objects that you may list were checked')
  if (untested.length > 0) session.out.note('nothing has failed, but part of the change was not tested')
  else if ([...applied.values(), ...baseline.healthy].some(isWorkload))
    session.out.note('all units and workloads are healthy')
  else if (changes.length > 0) session.out.note('nothing has become unhealthy')
}

/** Keeps the first reference to each object. */
function unique<T extends Reference>(references: readonly T[]): T[] {
  const byName = new Map<string, T>()
  for (const each of references) if (!byName.has(formatReference(each))) byName.set(formatReference(each), each)
  return [...byName.values()]
}

async function observeBaseline(
  session: ApiSession,
  awaited: readonly Change[],
  readers: readonly Reader[],
): Promise<Baseline> {
  const targets = awaited.map((change) => ({ ...change, mayKeepRunning: mayKeepRunning(change) }))
  const checked = await checkHealth(session, unique<WaitTarget>([...targets, ...readers]))
  const existing = checked.filter(
    ({ assessment }) => !['Forbidden', 'NotFound'].includes(assessment.cause?.reason ?? ''),
  )
  const where = (isHealthy: boolean): Reference[] =>
    existing.filter(({ assessment }) => (assessment.health === 'healthy') === isHealthy).map(({ target }) => target)
  const runIds = new Set((await readInstances(session, readers)).map(({ runId }) => runId))
  return { healthy: where(true), unhealthy: where(false), readers, runIds }
}

function withoutSecretValues(object: ApiObject): ApiObject {
  if (object.kind !== 'Secret') return object
  const { data: _data, stringData: _text, ...rest } = object
  const annotations = filterKeys(object.metadata.annotations, (key) => key !== LAST_APPLIED) ?? {}
  return { ...rest, metadata: { ...object.metadata, annotations } }
}
