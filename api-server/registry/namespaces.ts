/**
 * Namespace lifecycle: creates the system namespaces and each `default` ServiceAccount, rejects new objects in
 * terminating namespaces, and deletes their content. Conditions match those of Kubernetes' namespace controller.
 * Level-triggered, so a deletion that a crash interrupted resumes on the next pass.
 */

import type { Logger } from 'pino'
import { MACHINE_LEASES } from '../../crds/group.ts'
import { Namespace, Pod, ServiceAccount } from '../../crds/index.ts'
import { type ApiObject, type Kind, qualifiedResource } from '../../crds/kind/kind.ts'
import { NODE_LEASES } from '../../crds/kubernetes/lease.ts'
import { DONE, type Result } from '../../lib/controller/controller.ts'
import { SETTINGS_NAMESPACE } from '../../lib/domain/access/fleet-settings.ts'
import { batches } from '../../lib/util/batches.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import type { Change } from './changes.ts'
import { markVolumesInUse } from './claims-in-use.ts'
import { isDeleting } from './deletion.ts'
import { type Entry, objectOf } from './entry.ts'
import { forbidden, ignoreStatus, notFound, StatusError } from './errors.ts'
import type { KindCache } from './kind-cache.ts'
import { deleteLoadedImages, listLoadedImages } from './loaded-images.ts'
import { timestamp } from './prepare.ts'
import { runReconciler } from './reconciler.ts'
import type { Registry } from './registry.ts'

/** Created at startup; cannot be deleted. */
const SYSTEM_NAMESPACES = ['default', 'kube-system', 'kube-public', NODE_LEASES, MACHINE_LEASES]

export const namespaceLocation = (name: string) => ({ kind: Namespace as Kind, namespace: undefined, name })

/** `settings` are the initial settings of a new fleet. */
export async function ensureNamespaces(registry: Registry, settings?: Readonly<Record<string, string>>): Promise<void> {
  for (const name of SYSTEM_NAMESPACES) {
    if (registry.find(namespaceLocation(name))) continue
    const annotations = name === SETTINGS_NAMESPACE ? settings : undefined
    const object = {
      apiVersion: 'v1',
      kind: 'Namespace',
      metadata: {
        name,
        labels: { 'kubernetes.io/metadata.name': name },
        ...(annotations && { annotations: { ...annotations } }),
      },
    }
    await registry.create(Namespace as Kind, undefined, object).catch(ignoreStatus(409))
  }
}

/** Throws if `namespace` is missing or terminating. */
export function requireNamespace(registry: Registry, kind: Kind, namespace: string, name: string): void {
  const entry = registry.find(namespaceLocation(namespace))
  if (entry === undefined) throw notFound(Namespace, namespace)
  if (!isDeleting(entry)) return
  const message = `${kind.plural} "${name}" is forbidden: unable to create new content in namespace ${namespace} because it is being terminated`
  const cause = {
    reason: 'NamespaceTerminating',
    message: `namespace ${namespace} is being terminated`,
    field: 'metadata.namespace',
  }
  throw new StatusError(403, 'Forbidden', message, { name, kind: kind.plural, causes: [cause] })
}

export function rejectProtectedNamespace(kind: Kind, name: string): void {
  if (kind !== Namespace || !SYSTEM_NAMESPACES.includes(name)) return
  throw forbidden(`namespaces "${name}" is forbidden: this namespace may not be deleted`, kind, name)
}

/** The objects that block a deletion can disappear without any change to the namespace. */
const RESYNC_MS = 2_000
const ACCOUNT = ServiceAccount as Kind

/** Two loops, so that neither a failure nor a long deletion delays the ServiceAccount of a new namespace. */
export async function runNamespaceController(registry: Registry, log: Logger, signal: AbortSignal): Promise<void> {
  const watch = registry.feed.cache(Namespace)
  const onAccountChange = (trigger: () => void): void => {
    const deliver = ({ key }: Change): void => {
      if (key.endsWith('/default')) trigger()
    }
    registry.feed.cache(ACCOUNT).watchers.add({ deliver }, undefined)
  }
  const ensureAccounts = () => ensureDefaultServiceAccounts(registry).then(() => DONE)
  const emptyDeleted = async (): Promise<Result> => {
    await emptyDeletedNamespaces(registry)
    return [...watch.entries.from('')].some(isDeleting) ? { requeueAfterMs: RESYNC_MS } : DONE
  }
  await Promise.all([
    runReconciler(
      { name: 'service-account', log, watch, subscribe: onAccountChange, reconcile: ensureAccounts },
      signal,
    ),
    runReconciler({ name: 'namespace', log, watch, reconcile: emptyDeleted }, signal),
  ])
}

/** Pods without a serviceAccountName use the `default` ServiceAccount. */
export async function ensureDefaultServiceAccounts(registry: Registry): Promise<void> {
  for (const entry of [...registry.feed.cache(Namespace).entries.from('')]) {
    const { name: namespace } = entry
    const place = { kind: ACCOUNT, namespace, name: 'default' }
    if (isDeleting(entry) || registry.find(place)) continue
    const object = { apiVersion: 'v1', kind: ACCOUNT.kind, metadata: { name: place.name, namespace } }
    await registry.create(ACCOUNT, namespace, object).catch(ignoreStatus(409))
  }
}

/** The outcome of one pass over the objects that other servers hold in a namespace. */
export interface ExternalContent {
  /** Counts by qualified resource. */
  readonly remaining: ReadonlyMap<string, number>
  readonly failures: readonly string[]
}

const externalContent = new WeakMap<Registry, (namespace: string) => Promise<ExternalContent>>()

/** A terminating namespace is removed only once `remove` reports nothing. */
export function setExternalContent(registry: Registry, remove: (namespace: string) => Promise<ExternalContent>): void {
  externalContent.set(registry, remove)
}

const DELETE_CONCURRENCY = 64

/** Empties every namespace that is being deleted, and removes those that are empty. */
export async function emptyDeletedNamespaces(registry: Registry): Promise<void> {
  for (const entry of [...registry.feed.cache(Namespace).entries.from('')])
    if (isDeleting(entry)) await emptyNamespace(registry, entry.name)
}

async function emptyNamespace(registry: Registry, namespace: string): Promise<void> {
  const failures: string[] = []
  const left = await deleteContent(registry, namespace, failures)
  const isEmpty = left.resources.size === 0 && failures.length === 0
  const explain = (current: ApiObject): ApiObject => ({
    ...current,
    status: { ...statusOf(current), conditions: conditions(current, left, failures, new Date()) },
  })
  const place = { kind: Namespace as Kind, namespace: undefined, name: namespace }
  const writing = isEmpty
    ? registry.update(place, withoutFinalizer, undefined)
    : registry.update(place, explain, 'status')
  await writing.catch(ignoreStatus(404))
}

/** Deletes nothing else while a pod exists, because it still needs its NetworkPolicies, Secrets and permissions. */
async function deleteContent(registry: Registry, namespace: string, failures: string[]): Promise<Remaining> {
  const pods = registry.feed.cache(Pod)
  await markVolumesInUse(registry, namespace).catch((error: unknown) => failures.push(errorMessage(error)))
  if (failures.length === 0) await deleteAll(registry, pods, namespace, failures)
  const remainingPods = remaining([pods], namespace, undefined)
  if (remainingPods.resources.size > 0) return remainingPods
  const caches = [...registry.feed.collections].filter(({ kind }) => kind.scope === 'Namespaced')
  for (const cache of caches) await deleteAll(registry, cache, namespace, failures)
  const images = listLoadedImages(registry).filter(({ spec }) => spec.namespace === namespace)
  await deleteLoadedImages(registry, images).catch((error: unknown) => failures.push(errorMessage(error)))
  const external = await externalContent.get(registry)?.(namespace)
  failures.push(...(external?.failures ?? []))
  return remaining(caches, namespace, external)
}

async function deleteAll(registry: Registry, { kind, entries }: KindCache, namespace: string, failures: string[]) {
  const all = [...entries.from('', `${namespace}/`)]
  const remove = ({ name }: Entry) =>
    registry
      .delete({ kind, namespace, name })
      .catch(ignoreStatus(404))
      .catch((error: unknown) => failures.push(errorMessage(error)))
  for (const batch of batches(all, DELETE_CONCURRENCY)) await Promise.all(batch.map(remove))
}

function remaining(caches: readonly KindCache[], namespace: string, external: ExternalContent | undefined): Remaining {
  const resources = new Map(external?.remaining)
  const finalizers = new Map<string, number>()
  const count = (counts: Map<string, number>, key: string) => counts.set(key, (counts.get(key) ?? 0) + 1)
  for (const { kind, entries } of caches)
    for (const entry of entries.from('', `${namespace}/`)) {
      // Kubernetes prints the trailing dot for the core group here.
      count(resources, kind.group === '' ? `${kind.plural}.` : qualifiedResource(kind))
      for (const finalizer of objectOf(entry).metadata.finalizers ?? []) count(finalizers, finalizer)
    }
  return { resources, finalizers }
}

function withoutFinalizer(namespace: ApiObject): ApiObject {
  const { finalizers = [], ...spec } = (namespace.spec ?? {}) as { finalizers?: string[] }
  return { ...namespace, spec: { ...spec, finalizers: finalizers.filter((one) => one !== 'kubernetes') } }
}

/** Counts of the remaining objects, by resource and by finalizer. */
interface Remaining {
  readonly resources: ReadonlyMap<string, number>
  readonly finalizers: ReadonlyMap<string, number>
}

interface Condition {
  readonly type: string
  readonly status: string
  readonly reason: string
  readonly message: string
  readonly lastTransitionTime: string
}

function statusOf({ status }: ApiObject): { readonly conditions?: readonly Condition[] } {
  return (status ?? {}) as { conditions?: readonly Condition[] }
}

/** All five conditions, in Kubernetes' order. lastTransitionTime changes only with the status. */
function conditions(namespace: ApiObject, left: Remaining, failures: readonly string[], time: Date): Condition[] {
  const before = statusOf(namespace).conditions ?? []
  const now = timestamp(time)
  const own = conditionTexts(left, failures).map(([type, status, reason, message]): Condition => {
    const known = before.find((one) => one.type === type)
    const lastTransitionTime = known?.status === status ? known.lastTransitionTime : now
    return { type, status, reason, message, lastTransitionTime }
  })
  return [...before.filter(({ type }) => !own.some((one) => one.type === type)), ...own]
}

type ConditionText = readonly [type: string, status: 'True' | 'False', reason: string, message: string]

const COMPLETED: Readonly<Record<'discovery' | 'parsing' | 'content' | 'remaining' | 'finalizers', ConditionText>> = {
  discovery: [
    'NamespaceDeletionDiscoveryFailure',
    'False',
    'ResourcesDiscovered',
    'All resources successfully discovered',
  ],
  parsing: [
    'NamespaceDeletionGroupVersionParsingFailure',
    'False',
    'ParsedGroupVersions',
    'All legacy kube types successfully parsed',
  ],
  content: [
    'NamespaceDeletionContentFailure',
    'False',
    'ContentDeleted',
    'All content successfully deleted, may be waiting on finalization',
  ],
  remaining: ['NamespaceContentRemaining', 'False', 'ContentRemoved', 'All content successfully removed'],
  finalizers: [
    'NamespaceFinalizersRemaining',
    'False',
    'ContentHasNoFinalizers',
    'All content-preserving finalizers finished',
  ],
}

const MAX_FAILURES = 10

function conditionTexts({ resources, finalizers }: Remaining, failures: readonly string[]): ConditionText[] {
  const holding = `Some content in the namespace has finalizers remaining: ${formatCounts(finalizers, 'in')}`
  return [
    // These two cannot fail here, but clients expect all five conditions.
    COMPLETED.discovery,
    COMPLETED.parsing,
    failures.length === 0 ? COMPLETED.content : deletionFailedCondition(failures),
    resources.size === 0
      ? COMPLETED.remaining
      : [
          COMPLETED.remaining[0],
          'True',
          'SomeResourcesRemain',
          `Some resources are remaining: ${formatCounts(resources, 'has')}`,
        ],
    finalizers.size === 0 ? COMPLETED.finalizers : [COMPLETED.finalizers[0], 'True', 'SomeFinalizersRemain', holding],
  ]
}

function deletionFailedCondition(failures: readonly string[]): ConditionText {
  const list = failures.slice(0, MAX_FAILURES).join(', ')
  const message = `Failed to delete all resource types, ${failures.length} remaining: ${list}`
  return [COMPLETED.content[0], 'True', 'ContentDeletionFailed', message]
}

function formatCounts(counts: ReadonlyMap<string, number>, word: string): string {
  return [...counts]
    .map(([what, count]) => `${what} ${word} ${count} resource instances`)
    .sort()
    .join(', ')
}
