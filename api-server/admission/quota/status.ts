/**
 * Keeps `status.hard` and `status.used` of ResourceQuotas current, including those of inactive ones. Admission does not
 * depend on them. Every server runs this loop, because only the watch cache holds the objects of every kind.
 */

import { isDeepStrictEqual } from 'node:util'
import type { Logger } from 'pino'
import { formatAmount } from '../../../crds/kind/amounts.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { recordAt } from '../../../crds/kind/record.ts'
import { ResourceQuota } from '../../../crds/kubernetes/quota.ts'
import { createController, DONE, type Reconcile } from '../../../lib/controller/controller.ts'
import { objectOf } from '../../registry/entry.ts'
import { ignoreStatus } from '../../registry/errors.ts'
import type { Registry } from '../../registry/registry.ts'
import { findNextRelease, parseQuota, quotaNamespace, resourceOf, totalUsage } from './usage.ts'

/** Batches the changes of a busy namespace. */
const DEBOUNCE_MS = 200

export async function runQuotaStatus(registry: Registry, log: Logger, signal: AbortSignal): Promise<void> {
  const { feed } = registry
  const { entries } = feed.cache(ResourceQuota)
  const quotasIn = (namespace: string) => [...entries.from('', `${namespace}/`)]
  const reconcile: Reconcile = async ({ name: namespace }) => {
    const [quotas, nowMs] = [quotasIn(namespace).map(objectOf), Date.now()]
    for (const quota of quotas) await updateStatus(registry, quota)
    const releaseMs = quotas.some(countsPods) ? findNextRelease(feed, namespace, nowMs) : undefined
    return releaseMs === undefined ? DONE : { requeueAfterMs: releaseMs - nowMs + 1 }
  }
  const controller = createController({ name: 'resource-quota', log, reconcile })
  feed.onChange = (key, kind) => {
    if (entries.size === 0) return
    const namespace = quotaNamespace(kind, key.slice(0, key.indexOf('/'))) ?? '-'
    if (quotasIn(namespace).length > 0) controller.enqueueAfter(namespace, DEBOUNCE_MS)
  }
  for (const { namespace = '' } of entries.from('')) controller.enqueue(namespace)
  await controller.start(signal)
  feed.onChange = undefined
}

function countsPods(quota: ApiObject): boolean {
  return [...parseQuota(quota).hard.keys()].some((name) => resourceOf(name) === 'pods')
}

async function updateStatus(registry: Registry, stored: ApiObject): Promise<void> {
  const { name, namespace = '' } = stored.metadata
  const statusOf = (object: ApiObject) => {
    const quota = parseQuota(object)
    if (quota.hard.size === 0) return {}
    const used = [...totalUsage(registry.feed, namespace, quota, [...quota.hard.keys()], Date.now())]
    return {
      hard: recordAt(object.spec, 'hard'),
      used: Object.fromEntries(used.map(([resource, amount]) => [resource, formatAmount(resource, amount)])),
    }
  }
  if (isDeepStrictEqual(statusOf(stored), stored.status)) return
  const change = ({ metadata: { resourceVersion: _version, ...metadata }, ...rest }: ApiObject) => {
    const current = { ...rest, metadata } as ApiObject
    return { ...current, status: statusOf(current) }
  }
  await registry.update({ kind: ResourceQuota, namespace, name }, change, 'status').catch(ignoreStatus(404))
}
