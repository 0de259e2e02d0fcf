/** Dry-runs and applies a set of manifests, and records every write so that it can be reverted. */
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { recordAt } from '../../../../crds/kubernetes/shared/built-in.ts'
import { isApiError } from '../../../../lib/client/api-error.ts'
import { isSameStored } from '../../../../lib/encoding/json.ts'
import { specOf } from '../../../../lib/history/content.ts'
import type { Reference } from '../../client/reference.ts'
import type { Session } from '../../client/session.ts'
import { isTransientError } from '../../client/watch.ts'
import { mapConcurrentlyInOrder } from '../../terminal/output.ts'
import {
  type ApplyCommandOptions,
  type ApplyOutcome,
  applyItem,
  CONCURRENCY,
  printOutcome,
  splitIntoBatches,
  type TypeLookup,
} from '../apply.ts'
import type { Manifest } from '../manifest-text.ts'

/** One write. `before` and `after` differ only by that write, because it is conditional on the version read. */
export interface Change extends Reference {
  /** Undefined if the write created the object. */
  readonly before: ApiObject | undefined
  readonly after: ApiObject
  /** The response was lost, so `after` is the dry-run result and the write may not have happened. */
  readonly isUncertain?: boolean
}

export interface Transaction {
  /** Its signal never aborts, so that an interruption cannot leave the outcome of a write unknown. */
  readonly session: Session
  /** Stops further writes. */
  readonly interrupted: AbortSignal
  readonly types: TypeLookup
  readonly options: ApplyCommandOptions
  /** The dry-run results of the manifests that have passed. */
  readonly planned: Map<Manifest, Change>
  readonly applied: Map<Manifest, Change>
  /** In order. */
  readonly changes: Change[]
}

/**
 * Returns whether every manifest is valid. One that cannot be checked without another object of the same apply, such as
 * its Namespace, is checked again after only that object is applied.
 */
export async function dryRunAll(transaction: Transaction, manifests: readonly Manifest[]): Promise<boolean> {
  const { session, planned, applied } = transaction
  for (;;) {
    const rejected = await dryRun(
      transaction,
      manifests.filter((each) => !planned.has(each)),
    )
    if (rejected.size === 0) return true
    const pending = manifests.filter((each) => !applied.has(each) && Object.hasOwn(REQUIRED_BY, each.object.kind))
    const changing = pending.filter((each) => !isUnchanged(planned.get(each)))
    const namespaceOf = ({ object }: Manifest) =>
      object.metadata.namespace || transaction.options.namespace || session.api.namespace
    const requires = (dependent: Manifest, other: Manifest): boolean =>
      dependent !== other &&
      REQUIRED_BY[other.object.kind]?.(other.object, dependent.object, [other, dependent].map(namespaceOf)) === true
    // Of all these kinds, only a definition can change what is valid.
    const mayResolve = (other: Manifest, { error }: ApplyOutcome): boolean =>
      other.object.kind === 'CustomResourceDefinition' || !isApiError(error, 400, 422)
    const invalid = [...rejected].filter(
      ([manifest, outcome]) => !changing.some((other) => requires(manifest, other) && mayResolve(other, outcome)),
    )
    const dependents = [...rejected.keys()]
    const needed = changing.filter((other) => planned.has(other) && dependents.some((each) => requires(each, other)))
    if (invalid.length > 0 || needed.length === 0) {
      for (const [, { notes }] of invalid.length > 0 ? invalid : rejected) session.out.note(notes.join('\n'))
      return false
    }
    if (!(await applyAll(transaction, needed))) return false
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

/** By kind: whether the server needs such an object to accept another one. */
const REQUIRED_BY: Readonly<Record<string, Requirement>> = {
  ClusterRole: isBound,
  CustomResourceDefinition: (definition, { apiVersion, kind }) =>
    apiVersion.startsWith(`${specOf(definition).group}/`) && recordAt(definition.spec, 'names')?.kind === kind,
  LimitRange: isSameNamespace,
  Namespace: ({ metadata }, { kind }, [, namespace]) => metadata.name === namespace && kind !== 'Namespace',
  PriorityClass: isNamedIn('priorityClassName'),
  ResourceQuota: isSameNamespace,
  Role: isBound,
  RuntimeClass: isNamedIn('runtimeClassName'),
  ServiceAccount: isNamedIn('serviceAccountName'),
}

function isUnchanged(change: Change | undefined): boolean {
  if (change?.before === undefined) return false
  const content = ({
    metadata: { resourceVersion: _version, managedFields: _fields, ...metadata },
    ...rest
  }: ApiObject) => ({
    ...rest,
    metadata,
  })
  return isSameStored(content(change.before), content(change.after))
}

/** Returns the manifests that the server rejected. */
async function dryRun(
  { session, interrupted, types, options, planned }: Transaction,
  manifests: readonly Manifest[],
): Promise<Map<Manifest, ApplyOutcome>> {
  const rejected = new Map<Manifest, ApplyOutcome>()
  const check = async (manifest: Manifest): Promise<void> => {
    const outcome = await applyItem(session, types, manifest, { ...options, dryRun: true })
    const change = changeOf(outcome)
    if (change) planned.set(manifest, change)
    else rejected.set(manifest, outcome)
  }
  await mapConcurrentlyInOrder(manifests, CONCURRENCY, check, async () => interrupted.throwIfAborted())
  return rejected
}

/** Applies the manifests that are not applied yet. Stops at the first failure and returns false. Rejects on abort. */
export async function applyAll(transaction: Transaction, manifests: readonly Manifest[]): Promise<boolean> {
  const { session, interrupted, types, options, planned, applied, changes } = transaction
  let hasFailed = false
  const write = async (manifest: Manifest): Promise<ApplyOutcome | undefined> => {
    if (hasFailed || interrupted.aborted) return undefined
    const outcome = await applyItem(session, types, manifest, options)
    const change = changeOf(outcome)
    hasFailed ||= outcome.isFailed
    if (change) applied.set(manifest, change)
    const expected = isTransientError(outcome.error) ? planned.get(manifest) : undefined
    const possible = change ?? (expected && { ...expected, isUncertain: true })
    if (possible && !isUnchanged(possible)) changes.push(possible)
    return outcome
  }
  for (const batch of splitIntoBatches(manifests.filter((each) => !applied.has(each))))
    await mapConcurrentlyInOrder(batch, CONCURRENCY, write, async (outcome) => {
      if (outcome) await printOutcome(session, outcome, options)
    })
  interrupted.throwIfAborted()
  return !hasFailed
}

function changeOf({ type, before, object }: ApplyOutcome): Change | undefined {
  if (type === undefined || object === undefined) return undefined
  const { namespace, name } = object.metadata
  return { type, namespace: type.namespaced ? namespace : undefined, name, before, after: object }
}
