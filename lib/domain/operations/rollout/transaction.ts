/** Dry-runs and applies a set of manifests, and records every write so that it can be reverted. */

import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { quantityNumber } from '../../../../crds/kind/quantity.ts'
import { recordAt } from '../../../../crds/kind/record.ts'
import { mapConcurrentlyInOrder } from '../../../async/concurrently.ts'
import { isApiError } from '../../../client/api-error.ts'
import { IRREVERSIBLE } from '../../../client/history.ts'
import { equalsIgnoringNulls } from '../../../encoding/json.ts'
import { deletesClaims } from '../../history/claim-retention.ts'
import { hasSameContent, specOf, typeKeyOf } from '../../history/content.ts'
import type { Manifest } from '../../manifests/manifest-text.ts'
import {
  type ApplyCommandOptions,
  type ApplyOutcome,
  applyItem,
  CONCURRENCY,
  printOutcome,
  splitIntoBatches,
  type TypeLookup,
} from '../apply/apply.ts'
import { CommandFailure } from '../client/command-failure.ts'
import { readObjectIfExists } from '../client/objects.ts'
import { hasPermission } from '../client/permissions.ts'
import { formatReference, type Reference } from '../client/reference.ts'
import type { ApiSession } from '../client/session.ts'
import { isTransientError } from '../client/watch.ts'
import type { Client } from '../workloads/members.ts'
import { type Change, isDefinition, keyOf } from './change.ts'
import { snapshotObjects } from './definitions.ts'
import type { Reader } from './readers.ts'
import type { Regressions } from './regressions.ts'
import { readRevision } from './remedy.ts'

/** The state before the apply. */
export interface Baseline {
  /** The objects that are in the apply or read its configuration. */
  readonly healthy: readonly Reference[]
  readonly unhealthy: readonly Reference[]
  readonly readers: readonly Reader[]
  /** Identifies the processes of the readers. */
  readonly runIds: ReadonlySet<string>
  readonly regressions?: Regressions
}

/** How far a transaction has come, besides its writes. */
export interface Progress {
  hasBaseline?: boolean
  completedSteps?: number
  /** The keys of the objects that are being written. */
  writing?: readonly string[]
  /** The deadline of the current wait, in Unix milliseconds. */
  wait?: { readonly name: string; readonly untilMs: number }
  /** It holds the lock of a Compose project. */
  isLocked?: boolean
  /** Why it is being reverted. */
  failure?: string
  /** The outcomes of the revert, once only the deleted objects remain to be recreated. */
  reverted?: readonly Reverted[]
}

export interface Reverted {
  readonly change: Change
  /** `kept` is deliberate; `failed` is not. */
  readonly outcome: 'restored' | 'deleted' | 'unchanged' | 'kept' | 'failed'
  readonly notes: readonly string[]
  /** A failure that must not be retried. */
  readonly isFinal?: boolean
}

export interface Transaction<Session extends ApiSession = ApiSession> {
  /** For reads and waits. Its signal aborts on an interruption and on `stop`, after which no write starts. */
  readonly session: Session
  /** An interruption does not abort its signal, and so cannot leave the outcome of a write unknown. */
  readonly writeSession: Session
  /** Aborts on Ctrl-C. */
  readonly interrupted: AbortSignal
  /** Ends concurrent work after a failure. */
  readonly stop: (reason: unknown) => void
  /** A rollout may extend the default once it has its plan. */
  timeoutMs: number
  readonly minReadyMs: number | undefined
  readonly types: TypeLookup
  readonly options: ApplyCommandOptions
  /** The dry-run results of the manifests that have passed. */
  readonly planned: Map<Manifest, Change>
  readonly applied: Map<Manifest, Change>
  /** The changes that a revert must undo, in the order in which they were written. */
  readonly changes: Change[]
  /** The objects of the changed definitions, as they were before. */
  readonly snapshots: Change[]
  /** The deleted objects. Their `before` and `after` are both the last state. */
  readonly deletions: Change[]
  baseline: Baseline
  /** The edited Services that accepted connections before. */
  workingServices: readonly Reference[]
  /** The objects that were unhealthy when the wait failed. */
  unhealthyObjects: readonly Reference[]
  progress: Progress
  /** Whether another process continues the transaction if this one ends. */
  readonly isDurable: boolean
  /** Stores the present state of a durable transaction. */
  readonly checkpoint: () => Promise<void>
}

export function hasWritten({ changes, deletions }: Transaction): boolean {
  return changes.length + deletions.length > 0
}

/**
 * Rejects unless every manifest is valid and, with `--atomic`, can be reverted. One that cannot be checked without
 * another object of the same apply, such as its Namespace, is checked again after only that object is applied.
 */
export async function dryRunAll(transaction: Transaction, manifests: readonly Manifest[]): Promise<void> {
  const { session, planned, applied } = transaction
  for (;;) {
    const rejected = await dryRun(
      transaction,
      manifests.filter((each) => !planned.has(each)),
    )
    if (rejected.size === 0) return
    const pending = manifests.filter((each) => !applied.has(each) && Object.hasOwn(REQUIRED_BY, each.object.kind))
    const changing = pending.filter((each) => !isUnchanged(planned.get(each)))
    const namespaceOf = ({ object }: Manifest) =>
      object.metadata.namespace || transaction.options.namespace || session.api.namespace
    const requires = (dependent: Manifest, other: Manifest): boolean =>
      dependent !== other &&
      REQUIRED_BY[other.object.kind]?.(other.object, dependent.object, [other, dependent].map(namespaceOf)) === true
    // Of all these kinds, only a definition can change what is valid.
    const mayResolve = (other: Manifest, { error }: ApplyOutcome): boolean =>
      error !== IRREVERSIBLE && (other.object.kind === 'CustomResourceDefinition' || !isApiError(error, 400, 422))
    const invalid = [...rejected].filter(
      ([manifest, outcome]) => !changing.some((other) => requires(manifest, other) && mayResolve(other, outcome)),
    )
    const dependents = [...rejected.keys()]
    const needed = changing.filter((other) => planned.has(other) && dependents.some((each) => requires(each, other)))
    if (invalid.length > 0 || needed.length === 0) {
      const causes = invalid.length > 0 ? invalid : [...rejected]
      throw new CommandFailure(causes.flatMap(([, { notes }]) => notes))
    }
    await applyAll(transaction, needed)
  }
}

type Requirement = (required: ApiObject, dependent: ApiObject, namespaces: readonly string[]) => boolean

const isSameNamespace: Requirement = (_required, { kind }, [one, other]) =>
  one === other && (kind === 'Pod' || kind === 'PersistentVolumeClaim' || kind === 'Service')
const isNamedIn =
  (field: string): Requirement =>
  ({ metadata }, dependent) =>
    specOf(dependent)[field] === metadata.name
const isBound: Requirement = ({ kind, metadata }, binding) => {
  const role = recordAt(binding, 'roleRef')
  return role?.kind === kind && role.name === metadata.name
}

const isDefinedBy = (definition: ApiObject, { apiVersion, kind }: ApiObject): boolean =>
  apiVersion.startsWith(`${specOf(definition).group}/`) && recordAt(definition.spec, 'names')?.kind === kind

/** By kind: whether the server needs such an object to accept another one. */
const REQUIRED_BY: Readonly<Record<string, Requirement>> = {
  ClusterRole: isBound,
  CustomResourceDefinition: isDefinedBy,
  LimitRange: isSameNamespace,
  Namespace: ({ metadata }, { kind }, [, namespace]) => metadata.name === namespace && kind !== 'Namespace',
  PriorityClass: isNamedIn('priorityClassName'),
  ResourceQuota: isSameNamespace,
  Role: isBound,
  RuntimeClass: isNamedIn('runtimeClassName'),
  ServiceAccount: isNamedIn('serviceAccountName'),
}

export function isUnchanged(change: Change | undefined): boolean {
  if (change?.before === undefined) return false
  const content = ({
    metadata: { resourceVersion: _version, managedFields: _fields, ...metadata },
    status: _status,
    ...rest
  }: ApiObject) => ({
    ...rest,
    metadata,
  })
  return equalsIgnoringNulls(content(change.before), content(change.after))
}

/** Returns the manifests that were rejected. */
export async function dryRun(
  transaction: Transaction,
  manifests: readonly Manifest[],
): Promise<Map<Manifest, ApplyOutcome>> {
  const { session, types, options, planned, changes } = transaction
  const rejected = new Map<Manifest, ApplyOutcome>()
  const check = async (manifest: Manifest): Promise<void> => {
    // The server would check the revert against the new definition, but the previous one is restored first.
    const isRedefined = changes.some((each) => isDefinition(each) && isDefinedBy(each.after, manifest.object))
    const checksRevert = options.atomic && !isRedefined
    const outcome = await applyItem(session, types, manifest, { ...options, dryRun: true, checksRevert })
    const { error } = outcome
    const change = changeOf(outcome)
    const refuse = (reason: string): void => {
      const name = change ? formatReference(change) : `${manifest.object.kind} "${manifest.object.metadata.name}"`
      const notes = [`error: the change to ${name} would be irreversible, because ${reason}`, WITHOUT_REVERT]
      rejected.set(manifest, { notes, error: IRREVERSIBLE, isFailed: true })
    }
    if (isApiError(error) && error.reason === IRREVERSIBLE) return refuse(error.message)
    if (change === undefined) return void rejected.set(manifest, outcome)
    if (!options.atomic || isUnchanged(change)) return void planned.set(manifest, change)
    const reason = await irreversibleReason(session, change)
    if (reason !== undefined) return refuse(reason)
    planned.set(manifest, { ...change, revision: change.before && (await readRevision(session, change)) })
  }
  await mapConcurrentlyInOrder(manifests, CONCURRENCY, check, async () => session.signal.throwIfAborted())
  return rejected
}

const WITHOUT_REVERT = '  apply this object first without --atomic, or use --wait instead'

/** Applies the manifests that are not applied yet. Rejects after the first failure, and on abort. */
export async function applyAll(transaction: Transaction, manifests: readonly Manifest[]): Promise<void> {
  const { session, writeSession, types, options, planned, applied, changes } = transaction
  let hasFailed = false
  const failures: string[] = []
  const write = async (manifest: Manifest): Promise<ApplyOutcome | undefined> => {
    if (hasFailed || session.signal.aborted) return undefined
    const plan = planned.get(manifest)
    if (options.atomic && plan && isDefinition(plan)) await recordSnapshots(transaction, plan)
    const outcome = await applyItem(writeSession, types, manifest, options)
    const change = changeOf(outcome)
    hasFailed ||= outcome.isFailed
    if (change) applied.set(manifest, change)
    const expected = isTransientError(outcome.error) ? plan : undefined
    const possible = change ?? (expected && { ...expected, isUncertain: true })
    if (possible === undefined || isUnchanged(possible)) return outcome
    const isAsPlanned = plan?.before && possible.before && hasSameContent(plan.before, possible.before)
    changes.push({ ...possible, revision: isAsPlanned ? plan.revision : undefined })
    return outcome
  }
  const pending = manifests.filter((each) => !applied.has(each))
  const changing = pending.flatMap((each) => planned.get(each) ?? []).filter((plan) => !isUnchanged(plan))
  await recordIntent(transaction, changing, 'writing')
  for (const batch of splitIntoBatches(pending))
    await mapConcurrentlyInOrder(batch, CONCURRENCY, write, async (outcome) => {
      if (outcome?.isFailed) failures.push(...outcome.notes)
      else if (outcome) await printOutcome(session, outcome, options)
    })
  if (hasFailed) throw new CommandFailure(failures)
  session.signal.throwIfAborted()
  await recordIntent(transaction, changing, 'written')
}

/** After a crash, this tells which objects may have been written. Several services of a project write at once. */
async function recordIntent(
  transaction: Transaction,
  plans: readonly Change[],
  state: 'writing' | 'written',
): Promise<void> {
  if (plans.length === 0) return
  const keys = plans.map(keyOf)
  const others = transaction.progress.writing?.filter((key) => !keys.includes(key)) ?? []
  transaction.progress.writing = state === 'writing' ? [...others, ...keys] : others
  await transaction.checkpoint()
}

async function recordSnapshots(transaction: Transaction, definition: Change): Promise<void> {
  for (const snapshot of await snapshotObjects(transaction.writeSession, definition))
    transaction.snapshots.push(snapshot)
  await transaction.checkpoint()
}

/** Records the writes that a previous process may have made. They are still repeated, unless the apply is reverted. */
export async function recoverWrites({ writeSession, planned, changes, progress }: Transaction): Promise<void> {
  const { api, signal } = writeSession
  const recorded = new Set(changes.map(keyOf))
  const isInDoubt = (plan: Change): boolean =>
    progress.writing?.includes(keyOf(plan)) === true && !recorded.has(keyOf(plan))
  for (const plan of [...planned.values()].filter(isInDoubt)) {
    const { type, namespace, name, before } = plan
    const assumeWritten = (error: unknown): ApiObject => {
      if (!isApiError(error, 403, 500)) throw error
      return plan.after
    }
    const current = await readObjectIfExists(api, type, name, { namespace, signal }).catch(assumeWritten)
    if (current === undefined || (before && hasSameContent(before, current))) continue
    // A new object differs from its dry run by what the server generates.
    changes.push({ ...plan, after: before ? plan.after : current, isUncertain: true })
  }
}

function changeOf({ type, before, object, notes }: ApplyOutcome): Change | undefined {
  if (type === undefined || object === undefined) return undefined
  const { namespace, name } = object.metadata
  return { type, namespace: type.namespaced ? namespace : undefined, name, before, after: object, warnings: notes }
}

/**
 * Finds changes that the server accepts in both directions, but that a revert could still not take back. `change` is
 * the result of a dry run.
 */
async function irreversibleReason(client: Client, change: Change): Promise<string | undefined> {
  const { before, after } = change
  if (before === undefined) return (await isAllowed(client, 'delete', change)) ? undefined : 'you may not delete it'
  if (deletesClaims(before, after)) return 'scaling it down deletes claims (whenScaled: Delete)'
  if (typeKeyOf(after) === 'v1 PersistentVolumeClaim' && specOf(before).volumeName && sizeOf(after) > sizeOf(before))
    return 'its volume cannot shrink again'
  const status = recordAt(before, 'status')
  const erases = (volume: ApiObject) => specOf(volume).persistentVolumeReclaimPolicy === 'Delete'
  if (typeKeyOf(after) === 'v1 PersistentVolume' && status?.phase === 'Released' && erases(after) && !erases(before))
    return 'the volume is released, so the reclaim policy Delete erases its data'
  if (isDefinition(change) && !equalsIgnoringNulls(status?.storedVersions, recordAt(after, 'status')?.storedVersions))
    return 'objects would be stored in a new version'
  return undefined
}

function sizeOf(claim: ApiObject): number {
  return quantityNumber(recordAt(recordAt(claim.spec, 'resources'), 'requests')?.storage ?? 0)
}

/** True if the server does not say. */
function isAllowed(client: Client, verb: string, { type, namespace, name }: Reference): Promise<boolean> {
  return hasPermission(client, { verb, group: type.group, resource: type.plural, namespace, name })
}
