/** Executes the plan of a project's apply or rollback: rolls it out, confirms the result, and updates its records. */

import type { ApiObject } from '../../../../crds/kind/kind.ts'
import type { ComposePlan } from '../../../../crds/rollout/compose-plan.ts'
import { isApiError } from '../../../client/api-error.ts'
import { NAMESPACES } from '../../../client/resources.ts'
import { errorMessage } from '../../../util/errors.ts'
import type { Manifest } from '../../manifests/manifest-text.ts'
import { type ApplyCommandOptions, printOutcome } from '../apply/apply.ts'
import { CommandFailure } from '../client/command-failure.ts'
import type { ApiSession } from '../client/session.ts'
import {
  confirmHealth,
  recordBaseline,
  runTransaction,
  type Supervision,
  stablePeriodMs,
} from '../rollout/apply-and-wait.ts'
import { toDeletion } from '../rollout/deletions.ts'
import { TransactionFailure } from '../rollout/failure.ts'
import type { Listed } from '../rollout/references.ts'
import { trackRegressions } from '../rollout/regressions.ts'
import { hasWritten, type Transaction } from '../rollout/transaction.ts'
import { collectSecrets } from './collect-secrets.ts'
import { dryRunProject } from './dry-run.ts'
import { type LockHolder, ProjectLock } from './lock.ts'
import { recordPins, replaceMountRecord, writeHistory, writePins } from './records.ts'
import { findUnchanged, listExisting, type ProjectDeployment, type ResolvedPlan, resolvePlan } from './resolve.ts'
import { beginProjectWait, rollOutProject } from './roll-out.ts'
import { digestState, isAdditiveKind, readProjectState } from './state.ts'
import { inServiceTerms } from './wording.ts'

const OUTDATED = 'error: another command has changed the project since this deployment was planned'

/** The next step after a failure that is not reverted. */
export function describeProjectRemedy({ isRollback }: Pick<ComposePlan, 'isRollback'>): string {
  return isRollback ? 'another rollback continues from here' : 'the next apply continues from here'
}

/** Runs a stored plan, or continues it. Leaves the project locked, so the caller must release that afterward. */
export async function runStoredDeployment(
  outer: ApiSession,
  stored: ProjectDeployment,
  options: ApplyCommandOptions,
  { holder, ...supervision }: Required<Supervision> & { readonly holder: LockHolder },
): Promise<void> {
  const { plan } = stored
  const manifests = stored.manifests.map((each) => ({ ...each, isAdditive: isAdditiveKind(each.object.kind) }))
  const session = plan.wording ? inServiceTerms(outer, { progress: plan.wording }) : outer
  const lock = new ProjectLock(session, plan.project, holder)
  const run = async (transaction: Transaction): Promise<readonly Manifest[]> => {
    const existing = await claimProject(transaction, lock, plan)
    if (existing === undefined) throw new TransactionFailure('Outdated', [OUTDATED, 'nothing was changed'])
    await deployProject(transaction, lock, { plan, manifests }, existing)
    return manifests
  }
  try {
    if (supervision.journal.record?.progress.isLocked) await lock.resume(session.signal)
    const work = { ...supervision, run, manifests, revoked: lock.lost, remedy: describeProjectRemedy(plan) }
    await runTransaction(lock.session, { ...options, wait: plan.wait }, work)
  } finally {
    lock.stopRenewing()
  }
}

/** Takes the lock, and returns the objects of the namespace. Undefined if another command has come first. */
export async function claimProject(
  { session, writeSession, progress }: Transaction,
  lock: ProjectLock,
  { project, stateDigest }: Pick<ComposePlan, 'project' | 'stateDigest'>,
): Promise<Listed[] | undefined> {
  if (stateDigest === undefined) return []
  if (progress.hasBaseline) {
    // A cancellation takes effect later, where it also reverts the records. Nothing fails a complete deployment.
    const reading = readProjectState(writeSession, project).then(listExisting)
    return await (progress.completedSteps ? reading.catch(() => []) : reading)
  }
  const outcome = await lock.tryAcquire(session.signal)
  if (outcome === 'busy') return undefined
  progress.isLocked = outcome === 'acquired'
  const state = await readProjectState(session, project)
  return digestState(state) === stateDigest ? listExisting(state) : undefined
}

/** `existing` is the result of `claimProject`. */
export async function deployProject(
  transaction: Transaction,
  lock: ProjectLock,
  deployment: ProjectDeployment,
  existing: readonly Listed[],
): Promise<void> {
  const { progress } = transaction
  const { plan } = deployment
  const resolved = resolvePlan(deployment, existing, transaction.deletions)
  if (!progress.hasBaseline) {
    adoptNamespace(transaction, deployment, existing)
    await checkManifests(transaction, deployment, resolved, existing)
    if (plan.stateDigest !== undefined) await establishBaseline(transaction, resolved)
    await skipUnchanged(transaction, resolved)
    if (plan.stateDigest === undefined)
      transaction.session.out.note(`the project in the namespace ${resolved.namespace} is up to date`)
    progress.hasBaseline = true
  }
  if (!progress.completedSteps) {
    lock.lost.throwIfAborted()
    await rollOut(transaction, lock, plan, resolved)
    // A revert would not take back the records that follow.
    progress.completedSteps = 1
    await transaction.checkpoint()
  }
  await cleanUp(transaction, plan, resolved)
}

/** The command creates the namespace, because that owns the images which it sends. A revert deletes it. */
function adoptNamespace(
  { planned, applied, changes }: Transaction,
  { plan, manifests }: ProjectDeployment,
  existing: readonly Listed[],
): void {
  const created = existing.find(({ object }) => object.metadata.uid === plan.createdNamespace)
  if (created === undefined) return
  const change = { ...toDeletion(created), before: undefined }
  if (changes.length === 0) changes.push(change)
  for (const manifest of manifests.filter(({ object }) => object.kind === NAMESPACES.kind)) {
    planned.set(manifest, change)
    applied.set(manifest, change)
  }
}

/** Completes the dry run. In the command's own process, only what needed the namespace is missing. */
async function checkManifests(
  transaction: Transaction,
  { manifests }: ProjectDeployment,
  { unchanged, services }: ResolvedPlan,
  existing: readonly Listed[],
): Promise<void> {
  const { planned } = transaction
  for (const manifest of unchanged) {
    const change = planned.get(manifest) ?? findUnchanged(manifest, existing)
    if (change === undefined) throw new CommandFailure([OUTDATED])
    planned.set(manifest, change)
  }
  const unchecked = manifests.filter((manifest) => !planned.has(manifest))
  const objections = await dryRunProject(transaction, { manifests: unchecked, isNamespaceMissing: false, services })
  if (objections.length > 0) throw new CommandFailure(objections)
}

/** Records what is healthy before the first write, if the result is awaited. */
async function establishBaseline(transaction: Transaction, plan: ResolvedPlan): Promise<void> {
  const { writeSession, options, changes } = transaction
  if (!options.wait && !options.atomic) return
  const deletions = [...plan.obsolete, ...plan.services.flatMap(({ replaced }) => replaced)].map(toDeletion)
  // Only --atomic answers for other projects, which can fail for reasons of their own.
  const scope = options.atomic ? undefined : plan.namespace
  const [regressions] = await Promise.all([
    trackRegressions(writeSession, changes, scope),
    plan.isNamespaceNew ? undefined : recordBaseline(transaction, deletions),
  ])
  transaction.baseline = { ...transaction.baseline, regressions }
}

/** Counts the unchanged objects as applied, so that no request is sent for them. */
async function skipUnchanged({ session, options, planned, applied }: Transaction, plan: ResolvedPlan): Promise<void> {
  for (const manifest of plan.unchanged) {
    const change = planned.get(manifest)
    if (change === undefined || applied.has(manifest)) continue
    applied.set(manifest, change)
    const { type, name, after: object } = change
    const result = { type, name, outcome: 'unchanged' }
    await printOutcome(session, { result, type, object, notes: [], isFailed: false }, options)
  }
}

/** Writes the plan and confirms the result. Records the start and a failure. */
async function rollOut(
  transaction: Transaction,
  lock: ProjectLock,
  plan: ComposePlan,
  resolved: ResolvedPlan,
): Promise<void> {
  const { options } = transaction
  // This also stores the journal, after which the project may differ from the plan's digest.
  const firstUntilMs = await beginProjectWait(transaction)
  try {
    await recordStart(transaction, plan, resolved.namespace)
    const untilMs = await rollOutProject(transaction, resolved, firstUntilMs)
    const stableMs = options.atomic ? stablePeriodMs(transaction) : 0
    if (options.wait || options.atomic) await confirmHealth(transaction, untilMs, stableMs)
  } catch (failure) {
    if (!lock.lost.aborted) await recordFailure(transaction, plan, resolved.namespace)
    throw failure
  }
}

/** A quota or a role that has no room for a record must not block the apply. */
async function recordStart(transaction: Transaction, { pins, history }: ComposePlan, namespace: string): Promise<void> {
  const { session } = transaction
  await recordPins(session, namespace, pins)
  if (history.before === undefined) return
  await writeHistory(session, history.before as ApiObject).catch((error: unknown) => {
    if (!isApiError(error, 403)) throw error
    warnOf(transaction, UNRECORDED)(error)
  })
}

const UNRECORDED = 'this apply was not recorded for "flotilla compose rollback"'

async function recordFailure(
  transaction: Transaction,
  { pins, history }: ComposePlan,
  namespace: string,
): Promise<void> {
  const { writeSession, options } = transaction
  if (options.atomic)
    await writePins(writeSession, namespace, { set: pins.previous, remove: [] }).catch(
      warnOf(transaction, "the images' digests were not reverted"),
    )
  // `stop`, `start` and `down` need the order of the services that remain.
  else if (history.afterFailure && hasWritten(transaction))
    await writeHistory(writeSession, history.afterFailure as ApiObject).catch(
      warnOf(transaction, 'the order of the services was not recorded'),
    )
}

/** Records a successful apply, and deletes what it has superseded. Only warns, because a failure would revert it. */
async function cleanUp(transaction: Transaction, plan: ComposePlan, resolved: ResolvedPlan): Promise<void> {
  const { session, writeSession } = transaction
  const { mountRecord, history } = plan
  if (mountRecord)
    await replaceMountRecord(session, mountRecord as ApiObject).catch(
      warnOf(transaction, 'the record of the previous mounts was not deleted'),
    )
  if (history.after) await writeHistory(writeSession, history.after as ApiObject).catch(warnOf(transaction, UNRECORDED))
  await collectSecrets(transaction, resolved.supersededSecrets).catch(
    warnOf(transaction, 'superseded Secrets were not deleted'),
  )
}

/** Returns a `catch` handler. It rejects only if another process is to continue. */
function warnOf({ writeSession }: Transaction, consequence: string): (error: unknown) => void {
  return (error) => {
    writeSession.signal.throwIfAborted()
    writeSession.out.note(`Warning: ${consequence}: ${errorMessage(error)}`)
  }
}
