/** `flotilla apply --wait` and `--atomic`: dry-run, apply, wait until healthy, and with `--atomic` revert otherwise. */
import { setMaxListeners } from 'node:events'
import { parseDurationMs } from '../../../../crds/kind/duration.ts'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { LAST_APPLIED } from '../../../../crds/kubernetes/well-known-keys.ts'
import { filterKeys } from '../../../../lib/history/content.ts'
import type { Manifest } from '../../../../lib/manifests/manifest-text.ts'
import { sleep, systemClock } from '../../../../lib/time/clock.ts'
import { describeFailure } from '../../client/api.ts'
import { formatReference, type Reference } from '../../client/reference.ts'
import type { Session } from '../../client/session.ts'
import { INTERRUPTED_EXIT_CODE } from '../../terminal/io.ts'
import { readInstances } from '../../workloads/instances.ts'
import { checkHealth, deadlineAfter, printFailure, waitUntilHealthy } from '../../workloads/wait.ts'
import { type ApplyCommandOptions, checkOptions, createTypeLookup, printObjects, readItems } from '../apply.ts'
import { type Change, isWorkload } from './change.ts'
import { changesValues, findReaders, isConfiguration, type Reader } from './readers.ts'
import { trackRegressions } from './regressions.ts'
import { type Baseline, CONFIGURATION_DELAY_MS, rollBack } from './roll-back.ts'
import { findWorkingServices, requireListener } from './service-connections.ts'
import { isAwaited, targetOf, untestedReason } from './targets.ts'
import { applyAll, dryRunAll, type Transaction } from './transaction.ts'

const DEFAULT_TIMEOUT = '5m'
const DEFAULT_MIN_READY_MS = 10_000
/** A status says nothing about the apply until the controllers have reacted to it. */
const CONTROLLER_DELAY_MS = 1_000

interface Run {
  readonly transaction: Transaction
  readonly timeoutMs: number
  readonly minReadyMs: number | undefined
  baseline: Baseline
  /** The objects that were unhealthy when the wait failed. */
  unhealthyObjects: readonly Reference[]
}

/** Returns 1 unless everything was applied and became healthy, or 130 if it was interrupted. */
export async function applyAndWait(outer: Session, options: ApplyCommandOptions): Promise<number> {
  checkOptions(options)
  const timeoutMs = parseDurationMs(options.timeout ?? DEFAULT_TIMEOUT)
  const minReadyMs = options.minReady === undefined ? undefined : parseDurationMs(options.minReady)
  const items = await readItems(outer, options)
  const manifests = items.filter((item) => 'object' in item)
  for (const item of items) if ('error' in item) outer.out.note(`error: ${item.source}: ${item.error.message}`)
  if (manifests.length < items.length) throw new Error('nothing was applied')
  // The session's own signal also aborts when standard output is closed, which must not end a rollout.
  const { signal: interrupted, release } = outer.io.interruption()
  const session = { ...outer, signal: new AbortController().signal }
  setMaxListeners(0, session.signal, interrupted)
  try {
    outer.signal.throwIfAborted()
    const types = await createTypeLookup(session, items)
    const transaction = {
      session,
      interrupted,
      types,
      options,
      planned: new Map(),
      applied: new Map(),
      changes: [],
      snapshots: [],
    }
    const baseline = { healthy: [], unhealthy: [], readers: [], runIds: new Set<string>() }
    return await applyOrRevert({ transaction, timeoutMs, minReadyMs, baseline, unhealthyObjects: [] }, manifests)
  } finally {
    release()
  }
}

async function applyOrRevert(run: Run, manifests: readonly Manifest[]): Promise<number> {
  const { session, interrupted, options, changes, applied } = run.transaction
  try {
    if (await rollOut(run, manifests)) {
      const objects = manifests.flatMap((manifest) => applied.get(manifest)?.after ?? [])
      await printObjects(session, objects.map(withoutSecretValues), options)
      return 0
    }
  } catch (error) {
    session.out.note(interrupted.aborted ? 'interrupted' : describeFailure(error))
  }
  if (changes.length === 0) session.out.note('nothing was changed')
  else if (options.atomic) await rollBack(run.transaction, run.baseline, run.unhealthyObjects, run.timeoutMs)
  else
    session.out.note(
      'the changes remain applied; "flotilla undo" reverts a changed object, and "flotilla delete" a new one',
    )
  return interrupted.aborted ? INTERRUPTED_EXIT_CODE : 1
}

async function rollOut(run: Run, manifests: readonly Manifest[]): Promise<boolean> {
  const { transaction } = run
  const { interrupted, planned, changes } = transaction
  const session = { ...transaction.session, signal: interrupted }
  // The dry run may already apply a definition or a quota.
  run.baseline = { ...run.baseline, regressions: await trackRegressions(transaction.session, changes) }
  if (!(await dryRunAll(transaction, manifests))) return false
  const plan = [...planned.values()]
  const readers = await findReaders(session, plan)
  run.baseline = { ...run.baseline, ...(await observeBaseline(session, plan.filter(isAwaited), readers)) }
  const workingServices = await findWorkingServices(session, plan)
  // Workloads that restart must find the new values.
  const configuration = manifests.filter((manifest) => isConfiguration(planned.get(manifest) as Change))
  if (!(await applyAll(transaction, configuration))) return false
  if (changes.some(changesValues) && plan.some(isWorkload))
    await sleep(systemClock, CONFIGURATION_DELAY_MS, interrupted)
  if (!(await applyAll(transaction, manifests))) return false
  const untilMs = deadlineAfter(run.timeoutMs)
  const failure = await waitForApplied(run, session, untilMs)
  if (failure !== undefined) {
    await printFailure(session, failure)
    run.unhealthyObjects = failure.unhealthy.map(({ target }) => target)
    return false
  }
  for (const service of workingServices) await requireListener(session, service, untilMs)
  await reportSuccess(run, session)
  return true
}

async function waitForApplied({ transaction, baseline, minReadyMs }: Run, session: Session, untilMs: number) {
  const { applied, changes } = transaction
  const following = new AbortController()
  setMaxListeners(0, following.signal)
  const client = { api: session.api, signal: following.signal }
  const awaited = unique([...applied.values()].filter(isAwaited)).map((change) => targetOf(client, change))
  const detectionMs = Math.max(DEFAULT_MIN_READY_MS, ...baseline.readers.map((reader) => reader.detectionMs))
  return await waitUntilHealthy(session, unique([...awaited, ...baseline.healthy]), {
    untilMs,
    stableMs: changes.length === 0 ? 0 : Math.max(minReadyMs ?? detectionMs, CONTROLLER_DELAY_MS),
    findRegressions: changes.length === 0 ? undefined : baseline.regressions?.find,
  }).finally(() => following.abort())
}

/** Claims no more than was checked. */
async function reportSuccess({ transaction: { applied, changes }, baseline }: Run, session: Session): Promise<void> {
  const notChecked = (changes.length > 0 && baseline.regressions?.notChecked.join(', ')) || undefined
  const untested = changes.flatMap((change) => {
    const reason = untestedReason(change)
    return reason ? `the new template of ${formatReference(change)} was not tested, because ${reason}` : []
  })
  // The apply has succeeded even if the hint cannot be given.
  untested.push(...(await describeOutdatedReaders(session, baseline).catch(() => [])))
  for (const warning of untested) session.out.note(`Warning: ${warning}`)
  if (notChecked) session.out.note(`Warning: these kinds were checked only where you may list them: ${notChecked}`)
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
  const checked = await checkHealth(session, unique<Reference>([...awaited, ...readers]))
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
