/**
 * Runs RBAC: keeps the authorizer in sync with the cache, reconciles the built-in roles, and aggregates ClusterRoles.
 * Level-triggered: each pass covers all roles, so it repairs the effects of a crash or a lost write.
 */

import { isDeepStrictEqual } from 'node:util'
import type { Logger } from 'pino'
import {
  ClusterRole,
  ClusterRoleBinding,
  DataCopy,
  Pod,
  RestoreTest,
  Role,
  RoleBinding,
  Unit,
  VolumeBackup,
  VolumeTransfer,
} from '../../crds/index.ts'
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import { Ingress, IngressClass } from '../../crds/kubernetes/network.ts'
import { DONE } from '../../lib/controller/controller.ts'
import type * as builtIn from '../../lib/domain/ingress/class.ts'
import { BUILT_IN_BINDINGS, BUILT_IN_ROLES, updatedBinding, updatedRole } from '../../lib/domain/rbac/built-in-roles.ts'
import { aggregatedRules, type BindingObject, isAggregated, type RoleObject } from '../../lib/domain/rbac/policy.ts'
import { MachineSources, type PodWithSources } from '../auth/machine-sources.ts'
import { type Authorizer, createAuthorizer } from '../auth/rbac/authorizer.ts'
import { Grants } from '../auth/rbac/grants.ts'
import type { UnitWithSources } from '../auth/unit-sources.ts'
import { type Entry, objectOf, parseShared } from '../registry/entry.ts'
import { ignoreStatus } from '../registry/errors.ts'
import type { Feed } from '../registry/feed.ts'
import type { KindCache } from '../registry/kind-cache.ts'
import { runReconciler } from '../registry/reconciler.ts'
import type { Registry } from '../registry/registry.ts'

export interface Rbac {
  readonly authorizer: Authorizer
  /** Resolves after `signal` aborts and the last write has finished. */
  readonly ended: Promise<void>
}

/** `view` aggregates into `edit`, and `edit` into `admin`. */
const MAX_DEPTH = 3

/** Resolves when the built-in roles are in effect. A store that rejects writes does not prevent startup. */
export async function startRbac(registry: Registry, log: Logger, signal: AbortSignal): Promise<Rbac> {
  const grants = liveGrants(registry.feed)
  const authorizer = createAuthorizer(grants, liveSources(registry.feed))
  let ensured = false
  const pass = async (): Promise<boolean> => {
    if (!ensured) await ensureRoles(registry)
    ensured = true
    return aggregateRoles(registry)
  }
  try {
    for (let depth = 0; depth < MAX_DEPTH; depth++) if (!(await pass())) break
  } catch (error) {
    log.warn({ err: error }, 'failed to write the built-in roles, will retry')
    addMissingBuiltIns(grants, registry)
  }
  const watch = registry.feed.cache(ClusterRole)
  const reconcile = () => pass().then(() => DONE)
  return { authorizer, ended: runReconciler({ name: 'rbac', log, watch, reconcile }, signal) }
}

/** Applies missing built-in roles in memory when the store rejects writes, so that health checks stay accessible. */
function addMissingBuiltIns(grants: Grants, registry: Registry): void {
  const isMissing = (kind: Kind, { metadata: { name } }: RoleObject | BindingObject) =>
    registry.find({ kind, namespace: undefined, name }) === undefined
  for (const role of BUILT_IN_ROLES) if (isMissing(ClusterRole as Kind, role)) grants.setRole(undefined, role)
  for (const binding of BUILT_IN_BINDINGS)
    if (isMissing(ClusterRoleBinding as Kind, binding)) grants.setBinding(undefined, binding)
}

async function ensureRoles(registry: Registry): Promise<void> {
  await Promise.all([
    ...BUILT_IN_ROLES.map((role) => ensure(registry, ClusterRole as Kind, role, updatedRole)),
    ...BUILT_IN_BINDINGS.map((binding) => ensure(registry, ClusterRoleBinding as Kind, binding, updatedBinding)),
  ])
}

async function ensure<T extends RoleObject | BindingObject>(
  registry: Registry,
  kind: Kind,
  wanted: T,
  updated: (existing: T, wanted: T) => T | undefined,
): Promise<void> {
  const place = { kind, namespace: undefined, name: wanted.metadata.name }
  const existing = registry.find(place)
  if (existing !== undefined && updated(objectOf(existing) as unknown as T, wanted) === undefined) return
  const object = { apiVersion: kind.apiVersion, kind: kind.kind, ...structuredClone(wanted) } as unknown as ApiObject
  const change = (current: ApiObject) => (updated(current as unknown as T, wanted) as unknown as ApiObject) ?? current
  const write = existing ? registry.update(place, change, undefined) : registry.create(kind, undefined, object)
  // Another server may have written the same object first.
  await write.catch(ignoreStatus(409))
}

/** Returns whether any role was updated. Nested aggregation needs one pass per level. */
async function aggregateRoles(registry: Registry): Promise<boolean> {
  let wrote = false
  const cache = registry.feed.cache(ClusterRole)
  const roles = [...cache.entries.from('')].map((entry) => objectOf(entry) as unknown as RoleObject)
  for (const role of roles.filter(isAggregated)) {
    const rules = aggregatedRules(role, roles)
    if (isDeepStrictEqual(rules, role.rules ?? [])) continue
    const place = { kind: ClusterRole as Kind, namespace: undefined, name: role.metadata.name }
    const change = (current: ApiObject): ApiObject =>
      isAggregated(current as unknown as RoleObject) ? { ...current, rules: structuredClone(rules) } : current
    if (registry.find(place) === undefined) continue
    await registry.update(place, change, undefined)
    wrote = true
  }
  return wrote
}

/** `feed` must be loaded. The result stays in sync with it. */
function liveGrants(feed: Feed): Grants {
  const grants = new Grants()
  for (const kind of [Role, ClusterRole])
    follow(feed.cache(kind), {
      put: (entry) => grants.setRole(entry.namespace, objectOf(entry) as unknown as RoleObject),
      remove: ({ namespace, name }) => grants.removeRole(namespace, name),
    })
  for (const kind of [RoleBinding, ClusterRoleBinding])
    follow(feed.cache(kind), {
      put: (entry) => grants.setBinding(entry.namespace, objectOf(entry) as unknown as BindingObject),
      remove: ({ namespace, name }) => grants.removeBinding(namespace, name),
    })
  return grants
}

interface ChangeHandler {
  put(entry: Entry): void
  remove(entry: Entry): void
}

function follow(cache: KindCache, { put, remove }: ChangeHandler): void {
  for (const entry of cache.entries.from('')) put(entry)
  const deliver = ({
    entry,
    previous,
  }: {
    readonly entry: Entry | undefined
    readonly previous: Entry | undefined
  }) => {
    if (entry !== undefined) put(entry)
    else if (previous !== undefined) remove(previous)
  }
  cache.watchers.add({ deliver }, undefined)
}

/** `feed` must be loaded. The result stays in sync with it. */
function liveSources(feed: Feed): MachineSources {
  const sources = new MachineSources()
  const remove = ({ key }: Entry): void => sources.remove(key)
  follow(feed.cache(Unit), {
    put: (entry) => {
      if (mayReferenceSources(entry)) sources.put(entry.key, objectOf(entry) as UnitWithSources)
      else remove(entry)
    },
    remove,
  })
  follow(feed.cache(Pod), {
    put: (entry) => sources.putPod(entry.key, parseShared(entry) as PodWithSources),
    remove,
  })
  follow(feed.cache(VolumeBackup), {
    put: (entry) => sources.putBackup(`backup ${entry.key}`, objectOf(entry) as VolumeBackup),
    remove: ({ key }) => sources.remove(`backup ${key}`),
  })
  follow(feed.cache(VolumeTransfer), {
    put: (entry) => sources.putTransfer(`transfer ${entry.key}`, objectOf(entry) as VolumeTransfer),
    remove: ({ key }) => sources.remove(`transfer ${key}`),
  })
  follow(feed.cache(DataCopy), {
    put: (entry) => sources.putCopy(`copy ${entry.key}`, objectOf(entry) as DataCopy),
    remove: ({ key }) => sources.remove(`copy ${key}`),
  })
  follow(feed.cache(RestoreTest), {
    put: (entry) => sources.putRestoreTest(`test ${entry.key}`, objectOf(entry) as RestoreTest),
    remove: ({ key }) => sources.remove(`test ${key}`),
  })
  follow(feed.cache(Ingress), {
    put: (entry) => sources.ingressSecrets.setIngress(entry.key, objectOf(entry) as builtIn.Ingress),
    remove: ({ key }) => sources.ingressSecrets.setIngress(key, undefined),
  })
  follow(feed.cache(IngressClass), {
    put: (entry) => sources.ingressSecrets.setClass(entry.key, objectOf(entry) as builtIn.IngressClass),
    remove: ({ key }) => sources.ingressSecrets.setClass(key, undefined),
  })
  return sources
}

/** Avoids parsing on every status update of a Unit that references no ConfigMap or Secret. */
function mayReferenceSources({ bytes }: Entry): boolean {
  return bytes.includes('"configMapKeyRef"') || bytes.includes('"secretKeyRef"')
}
