/** `flotilla apply --wait` and `--atomic`: dry-run, apply, wait until healthy, and with `--atomic` revert otherwise. */

import { setMaxListeners } from 'node:events'
import { parseDurationMs } from '../../../../crds/kind/duration.ts'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { LAST_APPLIED } from '../../../../crds/kubernetes/well-known-keys.ts'
import { childController } from '../../../async/abort.ts'
import { sleep, systemClock } from '../../../time/clock.ts'
import { errorMessage } from '../../../util/errors.ts'
import { filterKeys } from '../../history/content.ts'
import type { Manifest } from '../../manifests/manifest-text.ts'
import { STABILITY_PERIOD_MS } from '../../workloads/startup.ts'
import { type ApplyCommandOptions, createTypeLookup, printObjects } from '../apply/apply.ts'
import { CommandFailure } from '../client/command-failure.ts'
import { describeFailure } from '../client/failure.ts'
import { deadlineAfter } from '../client/follow.ts'
import { formatReference, type Reference } from '../client/reference.ts'
import type { ApiSession } from '../client/session.ts'
import { readInstances } from '../workloads/instances.ts'
import { checkHealth, explainFailure, type WaitTarget, waitUntilHealthy } from '../workloads/wait.ts'
import { type Change, isWorkload } from './change.ts'
import { describeOutdatedReaders, readsAtStart, restartOutdatedReaders } from './outdated-readers.ts'
import { changesValues, findReaders, isConfiguration, type Reader } from './readers.ts'
import { trackRegressions } from './regressions.ts'
import { CONFIGURATION_DELAY_MS, rollBack } from './roll-back.ts'
import { findWorkingServices, requireListener } from './service-connections.ts'
import { isAwaited, mayKeepRunning, targetOf, untestedReason } from './targets.ts'
import { applyAll, type Baseline, dryRunAll, hasWritten, type Transaction } from './transaction.ts'

export const DEFAULT_TIMEOUT_MS = 300_000
const DEFAULT_MIN_READY_MS = 10_000
/** A status says nothing about the apply until the controllers have reacted to it. */
const CONTROLLER_DELAY_MS = 1_000

export interface Work<Session extends ApiSession> {
  /** Checks, writes and waits. Returns the manifests. */
  readonly run: (transaction: Transaction<Session>) => Promise<readonly Manifest[]>
  /** Aborts when the user wants the work to stop. */
  readonly interrupted: AbortSignal
  /** Aborts when the caller may no longer write, not even to revert. */
  readonly revoked?: AbortSignal
  /** The next step after a failure that is not reverted. */
  readonly remedy: string
}

export async function applyAndWait(
  session: ApiSession,
  manifests: readonly Manifest[],
  options: ApplyCommandOptions,
  interrupted: AbortSignal,
): Promise<void> {
  await runTransaction(session, options, {
    run: (transaction) => rollOut(transaction, manifests),
    interrupted,
    remedy: '"flotilla undo" reverts a changed object, and "flotilla delete" a new one',
  })
}

/** Rejects with a `CommandFailure` that says which changes remain. With `--atomic`, reverts a failure. */
export async function runTransaction<Session extends ApiSession>(
  outer: Session,
  options: ApplyCommandOptions,
  work: Work<Session>,
): Promise<void> {
  const { interrupted, revoked } = work
  const timeoutMs = options.timeout === undefined ? DEFAULT_TIMEOUT_MS : parseDurationMs(options.timeout)
  const minReadyMs = options.minReady === undefined ? undefined : parseDurationMs(options.minReady)
  const stop = childController(interrupted)
  revoked?.addEventListener('abort', () => stop.abort(revoked.reason))
  const session = { ...outer, signal: stop.signal }
  const writeSession = { ...outer, signal: new AbortController().signal }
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
      types: await createTypeLookup(session),
      options,
      planned: new Map(),
      applied: new Map(),
      changes: [],
      snapshots: [],
      deletions: [],
      baseline: { healthy: [], unhealthy: [], readers: [], runIds: new Set() },
      workingServices: [],
      unhealthyObjects: [],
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
  const { session, interrupted, options, applied } = transaction
  try {
    const manifests = await run(transaction)
    const objects = manifests.flatMap((manifest) => applied.get(manifest)?.after ?? [])
    await printObjects(session, objects.map(withoutSecretValues), options)
  } catch (error) {
    transaction.stop(error)
    const cause = interrupted.aborted ? 'interrupted' : describeFailure(error)
    if (!hasWritten(transaction)) throw new CommandFailure([cause, 'nothing was changed'])
    if (!options.atomic || revoked?.aborted) throw new CommandFailure([cause, `the changes remain applied; ${remedy}`])
    // The revert can take minutes.
    session.out.note(cause)
    throw new CommandFailure([await rollBack(transaction)])
  }
}

async function rollOut(transaction: Transaction, manifests: readonly Manifest[]): Promise<readonly Manifest[]> {
  const { writeSession, interrupted, planned, changes } = transaction
  // The dry run may already apply a definition or a quota.
  transaction.baseline = { ...transaction.baseline, regressions: await trackRegressions(writeSession, changes) }
  await dryRunAll(transaction, manifests)
  await recordBaseline(transaction)
  // Workloads that restart must find the new values.
  const configuration = manifests.filter((manifest) => isConfiguration(planned.get(manifest) as Change))
  await applyAll(transaction, configuration)
  if (changes.some(changesValues) && [...planned.values()].some(isWorkload))
    await sleep(systemClock, CONFIGURATION_DELAY_MS, interrupted)
  await applyAll(transaction, manifests)
  if (transaction.options.atomic && transaction.baseline.readers.some(readsAtStart)) {
    // The rollouts and Jobs of the apply finish first, so that no reader restarts twice, or before a migration.
    await waitForApplied(transaction, deadlineAfter(transaction.timeoutMs), CONFIGURATION_DELAY_MS)
    await restartOutdatedReaders(transaction)
  }
  await confirmHealth(transaction, deadlineAfter(transaction.timeoutMs), stablePeriodMs(transaction))
  return manifests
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

async function waitForApplied(transaction: Transaction, untilMs: number, stableMs: number): Promise<void> {
  const { session, baseline, applied, deletions } = transaction
  const following = new AbortController()
  setMaxListeners(0, following.signal)
  const client = { api: session.api, signal: following.signal }
  const awaited = unique([...applied.values()].filter(isAwaited)).map((change) => targetOf(client, change))
  const deleted = new Set(deletions.map(formatReference))
  const remaining = baseline.healthy.filter((each) => !deleted.has(formatReference(each)))
  // An apply without changes cannot break anything, but an earlier one may have started a crash loop.
  const checks = hasWritten(transaction)
    ? { stableMs, findRegressions: baseline.regressions?.find }
    : { stableMs: transaction.minReadyMs ?? STABILITY_PERIOD_MS, countsUptime: true }
  const targets = unique([...awaited, ...remaining])
  const failure = await waitUntilHealthy(session, targets, { untilMs, ...checks }).finally(() => following.abort())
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
