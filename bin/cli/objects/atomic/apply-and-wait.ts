/** `flotilla apply --wait` and `--atomic`: dry-run, apply, wait until healthy, and with `--atomic` revert otherwise. */

import { setMaxListeners } from 'node:events'
import { parseDurationMs } from '../../../../crds/kind/duration.ts'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { LAST_APPLIED } from '../../../../crds/kubernetes/well-known-keys.ts'
import { filterKeys } from '../../../../lib/history/content.ts'
import type { Manifest, ManifestError } from '../../../../lib/manifests/manifest-text.ts'
import { sleep, systemClock } from '../../../../lib/time/clock.ts'
import { errorMessage } from '../../../../lib/util/errors.ts'
import { describeFailure } from '../../client/api.ts'
import { formatReference, type Reference } from '../../client/reference.ts'
import type { Session } from '../../client/session.ts'
import { INTERRUPTED_EXIT_CODE } from '../../terminal/io.ts'
import { readInstances } from '../../workloads/instances.ts'
import { checkHealth, deadlineAfter, printFailure, type WaitTarget, waitUntilHealthy } from '../../workloads/wait.ts'
import { type ApplyCommandOptions, createTypeLookup, printObjects } from '../apply.ts'
import { type Change, isWorkload } from './change.ts'
import { changesValues, findReaders, isConfiguration, type Reader } from './readers.ts'
import { trackRegressions } from './regressions.ts'
import { type Baseline, CONFIGURATION_DELAY_MS, rollBack } from './roll-back.ts'
import { findWorkingServices, requireListener } from './service-connections.ts'
import { isAwaited, mayKeepRunning, targetOf, untestedReason } from './targets.ts'
import { applyAll, dryRunAll, hasWritten, type Transaction } from './transaction.ts'

export const DEFAULT_TIMEOUT_MS = 300_000
const DEFAULT_MIN_READY_MS = 10_000
/** A status says nothing about the apply until the controllers have reacted to it. */
const CONTROLLER_DELAY_MS = 1_000

export interface Run {
  readonly transaction: Transaction
  readonly timeoutMs: number
  readonly minReadyMs: number | undefined
  baseline: Baseline
  /** The edited Services that accepted connections before. */
  workingServices: readonly Reference[]
  /** The objects that were unhealthy when the wait failed. */
  unhealthyObjects: readonly Reference[]
}

export interface Rollout {
  /** Checks, writes and waits. Returns the manifests, or undefined after it has printed why it failed. */
  readonly run: (run: Run) => Promise<readonly Manifest[] | undefined>
  /** The next step after a failure that is not reverted. */
  readonly remedy: string
  readonly defaultTimeoutMs: number
}

export async function applyAndWait(
  session: Session,
  items: readonly (Manifest | ManifestError)[],
  options: ApplyCommandOptions,
): Promise<number> {
  const manifests = items.filter((item) => 'object' in item)
  for (const item of items) if ('error' in item) session.out.note(`error: ${item.source}: ${item.error.message}`)
  if (manifests.length < items.length) throw new Error('nothing was applied')
  return await runTransaction(session, options, {
    run: async (run) => ((await rollOut(run, manifests)) ? manifests : undefined),
    remedy: '"flotilla undo" reverts a changed object, and "flotilla delete" a new one',
    defaultTimeoutMs: DEFAULT_TIMEOUT_MS,
  })
}

/** Returns 0 if the rollout succeeded, 130 if it was interrupted, and 1 otherwise. With `--atomic`, reverts a failure. */
export async function runTransaction(outer: Session, options: ApplyCommandOptions, rollout: Rollout): Promise<number> {
  const timeoutMs = options.timeout === undefined ? rollout.defaultTimeoutMs : parseDurationMs(options.timeout)
  const minReadyMs = options.minReady === undefined ? undefined : parseDurationMs(options.minReady)
  // The session's own signal also aborts when standard output is closed, which must not end a rollout.
  const { signal: interrupted, release } = outer.io.interruption()
  const session = { ...outer, signal: new AbortController().signal }
  setMaxListeners(0, session.signal, interrupted)
  try {
    outer.signal.throwIfAborted()
    const transaction = {
      session,
      interrupted,
      types: await createTypeLookup(session),
      options,
      planned: new Map(),
      applied: new Map(),
      changes: [],
      snapshots: [],
      deletions: [],
    }
    const baseline = { healthy: [], unhealthy: [], readers: [], runIds: new Set<string>() }
    const run = { transaction, timeoutMs, minReadyMs, baseline, workingServices: [], unhealthyObjects: [] }
    return await applyOrRevert(run, rollout)
  } finally {
    release()
  }
}

async function applyOrRevert(run: Run, rollout: Rollout): Promise<number> {
  const { session, interrupted, options, applied } = run.transaction
  try {
    const manifests = await rollout.run(run)
    if (manifests) {
      const objects = manifests.flatMap((manifest) => applied.get(manifest)?.after ?? [])
      await printObjects(session, objects.map(withoutSecretValues), options)
      return 0
    }
  } catch (error) {
    session.out.note(interrupted.aborted ? 'interrupted' : describeFailure(error))
  }
  if (!hasWritten(run.transaction)) session.out.note('nothing was changed')
  else if (options.atomic) await rollBack(run.transaction, run.baseline, run.unhealthyObjects, run.timeoutMs)
  else session.out.note(`the changes remain applied; ${rollout.remedy}`)
  return interrupted.aborted ? INTERRUPTED_EXIT_CODE : 1
}

async function rollOut(run: Run, manifests: readonly Manifest[]): Promise<boolean> {
  const { transaction } = run
  const { interrupted, planned, changes } = transaction
  // The dry run may already apply a definition or a quota.
  run.baseline = { ...run.baseline, regressions: await trackRegressions(transaction.session, changes) }
  if (!(await dryRunAll(transaction, manifests))) return false
  await recordBaseline(run)
  // Workloads that restart must find the new values.
  const configuration = manifests.filter((manifest) => isConfiguration(planned.get(manifest) as Change))
  if (!(await applyAll(transaction, configuration))) return false
  if (changes.some(changesValues) && [...planned.values()].some(isWorkload))
    await sleep(systemClock, CONFIGURATION_DELAY_MS, interrupted)
  if (!(await applyAll(transaction, manifests))) return false
  return await confirmHealth(run, deadlineAfter(run.timeoutMs), stablePeriodMs(run))
}

/** Records what works before the planned changes. `toDelete` are further objects that a revert must bring back. */
export async function recordBaseline(run: Run, toDelete: readonly Change[] = []): Promise<void> {
  const { transaction } = run
  const session = { ...transaction.session, signal: transaction.interrupted }
  const plan = [...transaction.planned.values()]
  const readers = await findReaders(session, plan)
  const awaited = [...plan, ...toDelete].filter(isAwaited)
  run.baseline = { ...run.baseline, ...(await observeBaseline(session, awaited, readers)) }
  run.workingServices = await findWorkingServices(session, plan)
}

/** How long everything must stay healthy after a change. */
export function stablePeriodMs({ baseline, minReadyMs }: Run): number {
  const detectionMs = Math.max(DEFAULT_MIN_READY_MS, ...baseline.readers.map((reader) => reader.detectionMs))
  return Math.max(minReadyMs ?? detectionMs, CONTROLLER_DELAY_MS)
}

/** Waits until the applied objects are healthy and nothing else has broken, and prints the result. */
export async function confirmHealth(run: Run, untilMs: number, stableMs: number): Promise<boolean> {
  const session = { ...run.transaction.session, signal: run.transaction.interrupted }
  const failure = await waitForApplied(run, session, untilMs, stableMs)
  if (failure !== undefined) {
    await printFailure(session, failure)
    run.unhealthyObjects = failure.unhealthy.map(({ target }) => target)
    return false
  }
  for (const service of run.workingServices) await requireListener(session, service, untilMs)
  await reportSuccess(run, session)
  return true
}

async function waitForApplied({ transaction, baseline }: Run, session: Session, untilMs: number, stableMs: number) {
  const { applied, deletions } = transaction
  const following = new AbortController()
  setMaxListeners(0, following.signal)
  const client = { api: session.api, signal: following.signal }
  const awaited = unique([...applied.values()].filter(isAwaited)).map((change) => targetOf(client, change))
  const deleted = new Set(deletions.map(formatReference))
  const remaining = baseline.healthy.filter((each) => !deleted.has(formatReference(each)))
  return await waitUntilHealthy(session, unique([...awaited, ...remaining]), {
    untilMs,
    stableMs: hasWritten(transaction) ? stableMs : 0,
    findRegressions: hasWritten(transaction) ? baseline.regressions?.find : undefined,
  }).finally(() => following.abort())
}

/** Claims no more than was checked. */
async function reportSuccess({ transaction: { applied, changes }, baseline }: Run, session: Session): Promise<void> {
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
  session: Session,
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

/** As in Kubernetes, a changed value restarts nothing, so it has not been tested on these. */
async function describeOutdatedReaders(session: Session, { readers, runIds }: Baseline): Promise<string[]> {
  const candidates = readers.filter(({ readAtStart }) => readAtStart.length > 0)
  const instances = await readInstances(session, candidates)
  const outdated = new Set(instances.filter(({ runId }) => runIds.has(runId)).map(({ owner }) => owner))
  return candidates.flatMap((reader) => {
    const [name, sources] = [formatReference(reader), reader.readAtStart.join(', ')]
    return outdated.has(name)
      ? `${name} uses the old values of ${sources} until it restarts: flotilla restart ${name}`
      : []
  })
}

function withoutSecretValues(object: ApiObject): ApiObject {
  if (object.kind !== 'Secret') return object
  const { data: _data, stringData: _text, ...rest } = object
  const annotations = filterKeys(object.metadata.annotations, (key) => key !== LAST_APPLIED) ?? {}
  return { ...rest, metadata: { ...object.metadata, annotations } }
}
