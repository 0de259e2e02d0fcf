/** What an object counts against a quota, and a namespace's total usage according to the watch cache. */

import { UNITS_NAMESPACE } from '../../../crds/group.ts'
import { PersistentVolumeClaim, Pod, Service, Unit } from '../../../crds/index.ts'
import { type Amounts, amountOf, amountsOf, formatAmount, ONE } from '../../../crds/kind/amounts.ts'
import { type ApiObject, type Kind, qualifiedResource } from '../../../crds/kind/kind.ts'
import { selects } from '../../../crds/kind/label-selector.ts'
import { type Json, recordAt, recordsAt } from '../../../crds/kind/record.ts'
import { podAffinityTerms } from '../../../crds/kubernetes/pod/affinity-terms.ts'
import { qosClass } from '../../../crds/kubernetes/pod/status.ts'
import { podAmountsWithOverhead } from '../../../lib/domain/workloads/pod-requests.ts'
import { type Entry, objectOf } from '../../registry/entry.ts'
import type { Feed } from '../../registry/feed.ts'

export interface Quota {
  readonly name: string
  readonly hard: Amounts
  /** Requirements on a pod's `scopes`. A quota that has any counts only pods. */
  readonly scopes: readonly { readonly key: string; readonly operator: string; readonly values?: string[] }[]
}

export interface Usage {
  readonly amounts: Amounts
  /** The scopes that a pod is in. Only `PriorityClass` has a value. */
  readonly scopes?: Readonly<Record<string, string>>
  /** When a terminating pod's grace period ends. One on a lost machine must not block its replacement. */
  readonly releasedAtMs?: number
}

export function parseQuota({ metadata, spec }: ApiObject): Quota {
  const { scopes = [] } = (spec ?? {}) as { scopes?: string[] }
  const expressions = recordsAt(recordAt(spec, 'scopeSelector'), 'matchExpressions')
  return {
    name: metadata.name,
    hard: amountsOf(recordAt(spec, 'hard')),
    scopes: [
      ...scopes.map((key) => ({ key, operator: 'Exists' })),
      ...expressions.map(({ scopeName, operator, values = [] }) => ({
        key: String(scopeName),
        operator: String(operator),
        values: values as string[],
      })),
    ],
  }
}

/** The namespace whose quotas count an object. Units are cluster-scoped, and count in one fixed namespace. */
export function quotaNamespace(kind: Kind, namespace: string | undefined): string | undefined {
  return kind.key === Unit.key ? UNITS_NAMESPACE : namespace
}

/** Core resources that can also be counted without the `count/` prefix. */
const COUNTED_BY_PLURAL: ReadonlySet<string> = new Set([
  'configmaps',
  'persistentvolumeclaims',
  'replicationcontrollers',
  'resourcequotas',
  'secrets',
  'services',
])
const STORAGE_CLASS = '.storageclass.storage.k8s.io/'

/** The resource whose objects use the quota resource `name`, such as `pods` for `limits.cpu`. */
export function resourceOf(name: string): string {
  if (name.startsWith('count/')) return name.slice('count/'.length)
  if (COUNTED_BY_PLURAL.has(name)) return name
  if (name.startsWith('services.')) return 'services'
  return name === 'requests.storage' || name.includes(STORAGE_CLASS) ? 'persistentvolumeclaims' : 'pods'
}

function countOf(kind: Kind): Amounts {
  const resource = qualifiedResource(kind)
  return new Map(
    [`count/${resource}`, ...(COUNTED_BY_PLURAL.has(resource) ? [resource] : [])].map((name) => [name, ONE]),
  )
}

/** The kinds whose usage depends on the object. */
const MEASURES: ReadonlyMap<string, (object: ApiObject) => Usage> = new Map([
  [Pod.key, measurePod],
  [Service.key, measureService],
  [PersistentVolumeClaim.key, measureClaim],
])

export function usageOf(kind: Kind, object: ApiObject): Usage {
  const usage = MEASURES.get(kind.key)?.(object)
  return { ...usage, amounts: new Map([...countOf(kind), ...(usage?.amounts ?? [])]) }
}

function measurePod(pod: ApiObject): Usage {
  const spec = recordAt(pod, 'spec') ?? {}
  const scopes = scopesOf(spec)
  const { phase } = recordAt(pod, 'status') ?? {}
  if (phase === 'Succeeded' || phase === 'Failed') return { amounts: new Map(), scopes }
  const amounts: Amounts = new Map([['pods', ONE]])
  for (const [name, amount] of podAmountsWithOverhead(pod, 'requests')) {
    amounts.set(`requests.${name}`, amount)
    if (/^(?:cpu$|memory$|ephemeral-storage$|hugepages-)/.test(name)) amounts.set(name, amount)
  }
  for (const [name, amount] of podAmountsWithOverhead(pod, 'limits')) amounts.set(`limits.${name}`, amount)
  const { deletionTimestamp } = pod.metadata
  return { amounts, scopes, ...(deletionTimestamp && { releasedAtMs: Date.parse(deletionTimestamp) }) }
}

function scopesOf(spec: Json): Record<string, string> {
  const crossesNamespaces = podAffinityTerms(spec).some(
    ({ namespaces, namespaceSelector }) => namespaceSelector || (namespaces as unknown[] | undefined)?.length,
  )
  return {
    [spec.activeDeadlineSeconds === undefined ? 'NotTerminating' : 'Terminating']: '',
    [qosClass(spec) === 'BestEffort' ? 'BestEffort' : 'NotBestEffort']: '',
    ...(spec.priorityClassName ? { PriorityClass: String(spec.priorityClassName) } : {}),
    ...(crossesNamespaces && { CrossNamespacePodAffinity: '' }),
  }
}

function measureService({ spec }: ApiObject): Usage {
  const { type, allocateLoadBalancerNodePorts: allocates } = spec as Json
  const isBalanced = type === 'LoadBalancer'
  const ports = isBalanced || type === 'NodePort' ? recordsAt(spec, 'ports') : []
  const nodePorts = ports.filter(({ nodePort }) => nodePort || !isBalanced || allocates !== false)
  const amounts = new Map([
    ['services.nodeports', BigInt(nodePorts.length) * ONE],
    ['services.loadbalancers', isBalanced ? ONE : 0n],
  ])
  return { amounts }
}

function measureClaim({ spec, metadata }: ApiObject): Usage {
  const size = amountOf(recordAt(recordAt(spec, 'resources'), 'requests')?.storage)
  const amounts = new Map([['requests.storage', size]])
  const className = metadata.annotations?.['volume.beta.kubernetes.io/storage-class'] ?? (spec as Json).storageClassName
  if (className)
    amounts
      .set(`${className}${STORAGE_CLASS}requests.storage`, size)
      .set(`${className}${STORAGE_CLASS}persistentvolumeclaims`, ONE)
  return { amounts }
}

export function isInScope({ scopes }: Quota, usage: Usage): boolean {
  return scopes.length === 0 || (usage.scopes !== undefined && selects({ matchExpressions: scopes }, usage.scopes))
}

/** The amount of the quota resource `name` that an object in the quota's scope uses. */
export function amountIn(
  { amounts, releasedAtMs = Number.POSITIVE_INFINITY }: Usage,
  name: string,
  nowMs: number,
): bigint {
  return nowMs > releasedAtMs && name !== 'count/pods' ? 0n : (amounts.get(name) ?? 0n)
}

/** Returns the reason to reject an increase, if any. */
export function describeExcess({ name: quotaName, hard }: Quota, added: Amounts, used: Amounts): string | undefined {
  const exceeded = [...added].filter(([name, amount]) => (used.get(name) ?? 0n) + amount > (hard.get(name) ?? 0n))
  if (exceeded.length === 0) return undefined
  const list = (amounts: Amounts): string =>
    exceeded.map(([name]) => `${name}=${formatAmount(name, amounts.get(name) ?? 0n)}`).join(',')
  return `exceeded quota: ${quotaName}, requested: ${list(added)}, used: ${list(used)}, limited: ${list(hard)}`
}

const usageCache = new WeakMap<Entry, Usage>()

/** Sums the named quota resources over the namespace. Each version of an object is parsed once. */
export function totalUsage(
  feed: Feed,
  namespace: string,
  quota: Quota,
  names: readonly string[],
  nowMs: number,
): Amounts {
  const totals: Amounts = new Map(names.map((name) => [name, 0n]))
  for (const resource of new Set(names.map(resourceOf))) {
    const own = names.filter((name) => resourceOf(name) === resource)
    for (const usage of usagesIn(feed, namespace, resource))
      if (isInScope(quota, usage))
        for (const name of own) totals.set(name, (totals.get(name) ?? 0n) + amountIn(usage, name, nowMs))
  }
  return totals
}

/** When the namespace's usage next falls without a write, because a terminating pod's grace period ends. */
export function findNextRelease(feed: Feed, namespace: string, nowMs: number): number | undefined {
  let nextMs: number | undefined
  for (const { releasedAtMs } of usagesIn(feed, namespace, Pod.plural))
    if (releasedAtMs !== undefined && releasedAtMs >= nowMs) nextMs = Math.min(releasedAtMs, nextMs ?? releasedAtMs)
  return nextMs
}

function* usagesIn(feed: Feed, namespace: string, resource: string): Generator<Usage> {
  const kind = feed.kinds.all.find((one) => qualifiedResource(one) === resource)
  const own = kind?.scope === 'Cluster' ? undefined : namespace
  if (kind === undefined || quotaNamespace(kind, own) !== namespace) return
  const counted = MEASURES.has(kind.key) ? undefined : { amounts: countOf(kind) }
  for (const entry of feed.cache(kind).entries.from('', `${own ?? '-'}/`)) yield counted ?? cachedUsage(kind, entry)
}

function cachedUsage(kind: Kind, entry: Entry): Usage {
  const usage = usageCache.get(entry) ?? usageOf(kind, objectOf(entry))
  usageCache.set(entry, usage)
  return usage
}
