/**
 * ResourceQuota admission. A write that increases usage commits together with the new status of each affected quota,
 * conditional on the version that was read. The watch cache applies writes in order, so a server that holds a quota's
 * current version also holds every object that was admitted against it, and two servers cannot exceed it together.
 */
import { Pod } from '../../../crds/index.ts'
import { type Amounts, formatAmount } from '../../../crds/kind/amounts.ts'
import { type ApiObject, qualifiedResource } from '../../../crds/kind/kind.ts'
import { recordAt, recordsAt } from '../../../crds/kind/record.ts'
import { podLevelResources } from '../../../crds/kubernetes/pod/pod-resources.ts'
import { ResourceQuota } from '../../../crds/kubernetes/quota.ts'
import { type AdmissionPlugin, type AdmissionRequest, type Commit, rejection } from '../../registry/admission.ts'
import { type Entry, objectOf, storeKey, withManagedFieldsFrom } from '../../registry/entry.ts'
import { unavailable } from '../../registry/errors.ts'
import { KeyedQueue } from '../../registry/keyed-queue.ts'
import type { Registry } from '../../registry/registry.ts'
import type { Transaction } from '../../store/store.ts'
import type { PluginContext } from '../dynamic/context.ts'
import { isExempt } from '../exemptions.ts'
import { ActiveObjects } from '../stored-policies.ts'
import {
  amountIn,
  describeExcess,
  isInScope,
  parseQuota,
  type Quota,
  quotaNamespace,
  resourceOf,
  totalUsage,
  usageOf,
} from './usage.ts'

type StoredQuota = Quota & { readonly entry: Entry }

/** The increase of one quota's usage. */
interface Charge {
  readonly quota: StoredQuota
  readonly added: Amounts
}

/** An attempt fails only because another write to the quota succeeded. */
const MAX_ATTEMPTS = 200

export function resourceQuota({ registry, inactiveMigration }: PluginContext): AdmissionPlugin {
  const quotas = new ActiveObjects<StoredQuota>(registry, ResourceQuota, (object, entry) => ({
    ...parseQuota(object),
    entry,
  }))
  const queue = new KeyedQueue()
  const chargesFor = (namespace: string, object: ApiObject, request: AdmissionRequest) =>
    quotas.list(namespace).flatMap((quota) => chargeOf(quota, object, request) ?? [])

  const commitWithin = async (namespace: string, object: ApiObject, request: AdmissionRequest, commit: Commit) => {
    let isFresh = false
    for (let attempts = 0; attempts < MAX_ATTEMPTS; attempts++) {
      const charges = chargesFor(namespace, object, request)
      const planned = plan(registry, namespace, charges)
      if (typeof planned === 'string') {
        if (isFresh) throw rejection(request.kind, object, planned)
        // Another server may have just deleted an object or raised the quota.
        await registry.cacheSync.ensure()
        isFresh = true
        continue
      }
      const version = await commit(planned)
      const isCurrent = ({ quota }: Charge) =>
        registry.find({ kind: ResourceQuota, namespace, name: quota.name }) === quota.entry
      if (version !== null || charges.every(isCurrent)) return version
    }
    throw unavailable(`too many concurrent writes to the ResourceQuotas of namespace "${namespace}"; try again`)
  }

  return {
    handles: (kind, target) => {
      if (quotas.isEmpty || target.operation === 'DELETE' || isExempt(target)) return false
      const namespace = quotaNamespace(kind, target.namespace)
      if (namespace === undefined) return false
      const resource = qualifiedResource(kind)
      return quotas.list(namespace).some(({ hard }) => [...hard.keys()].some((name) => resourceOf(name) === resource))
    },
    commit: async (object, request, commit) => {
      await inactiveMigration.complete()
      const namespace = quotaNamespace(request.kind, request.namespace) ?? ''
      if (request.kind.key === Pod.key && request.previous === undefined)
        for (const quota of quotas.list(namespace)) requireResources(quota, object)
      const { dryRun, ignoresQuotaUsage } = request.options
      if ((dryRun && ignoresQuotaUsage) || chargesFor(namespace, object, request).length === 0) return await commit()
      return await queue.run(namespace, () => commitWithin(namespace, object, request, commit))
    },
  }
}

/** Undefined if the write adds nothing, so that objects in a namespace that is over its quota stay updatable. */
function chargeOf(quota: StoredQuota, object: ApiObject, { kind, previous }: AdmissionRequest): Charge | undefined {
  const nowMs = Date.now()
  const [after, before] = [object, previous].map((one) => {
    const usage = one && usageOf(kind, one)
    return (name: string) => (usage && isInScope(quota, usage) ? amountIn(usage, name, nowMs) : 0n)
  })
  const added = [...quota.hard.keys()]
    .sort()
    .map((name) => [name, (after?.(name) ?? 0n) - (before?.(name) ?? 0n)] as const)
    .filter(([, amount]) => amount > 0n)
  return added.length > 0 ? { quota, added: new Map(added) } : undefined
}

/** The status updates to commit with the write, or the reason to reject it. */
function plan({ feed }: Registry, namespace: string, charges: readonly Charge[]): Transaction | string {
  const writes = []
  for (const { quota, added } of charges) {
    const names = [...added.keys()]
    const used = totalUsage(feed, namespace, quota, names, Date.now())
    const totalOf = (name: string) => (used.get(name) ?? 0n) + (added.get(name) ?? 0n)
    const excess = describeExcess(quota, added, used)
    if (excess !== undefined) return excess
    const stored = withManagedFieldsFrom(quota.entry, objectOf(quota.entry))
    const totals = Object.fromEntries(names.map((name) => [name, formatAmount(name, totalOf(name))]))
    const status = { hard: recordAt(stored.spec, 'hard'), used: { ...recordAt(stored.status, 'used'), ...totals } }
    const value = feed.cache(ResourceQuota).encoding.encode({ ...stored, status })
    writes.push({ key: storeKey(ResourceQuota, namespace, quota.name), modified: quota.entry.version, value })
  }
  return {
    compare: writes.map(({ key, modified }) => ({ key, modified })),
    operations: writes.map(({ key, value }) => ({ do: 'put', key, value })),
  }
}

const REQUIRED = ['cpu', 'limits.cpu', 'limits.memory', 'memory', 'requests.cpu', 'requests.memory']

/** A container without a request or limit, of its own or of the pod, would escape a quota on it. Throws 403. */
function requireResources(quota: Quota, pod: ApiObject): void {
  if (!isInScope(quota, usageOf(Pod, pod))) return
  const containers = [...recordsAt(pod.spec, 'containers'), ...recordsAt(pod.spec, 'initContainers')]
  const ofPod: Readonly<Record<string, object>> = podLevelResources(recordAt(pod, 'spec')) ?? {}
  const missing = REQUIRED.filter((name) => quota.hard.has(name)).flatMap((name) => {
    const [resource = '', field = 'requests'] = name.split('.').toReversed()
    if (resource in (ofPod[field] ?? {})) return []
    const without = containers.filter((one) => recordAt(recordAt(one, 'resources'), field)?.[resource] === undefined)
    return without.length > 0
      ? [
          `${name} for: ${without
            .map((one) => String(one.name))
            .sort()
            .join(',')}`,
        ]
      : []
  })
  if (missing.length > 0) throw rejection(Pod, pod, `failed quota: ${quota.name}: must specify ${missing.join('; ')}`)
}
