/** Applies the limits of an UpdatePolicy to the locks that locksmithctl and FleetLock clients request. */

import type { Kind } from '../../../crds/kind/kind.ts'
import { EndpointSlice } from '../../../crds/kubernetes/index.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { UpdatePolicy } from '../../../crds/update-policy/update-policy.ts'
import { Upgrade } from '../../../crds/upgrade/upgrade.ts'
import { addressesOf } from '../../../lib/client/known-servers.ts'
import { createDisruptionLimiter, findUnavailable, serversOf } from '../../../lib/domain/update/reboot-limiter.ts'
import {
  explainLocksSuspended,
  holderOf,
  type RebootLocks,
  rebootLocksOf,
  strategyOf,
  UPGRADE_IN_PROGRESS,
} from '../../../lib/domain/update/reboot-locks.ts'
import { assignMachines } from '../../../lib/domain/update/reboot-membership.ts'
import { objectOf } from '../../registry/entry.ts'
import type { Registry } from '../../registry/registry.ts'

function cached<T>(registry: Registry, kind: Kind): Readonly<T>[] {
  return [...registry.feed.cache(kind).entries.from('')].map((entry) => objectOf(entry) as unknown as Readonly<T>)
}

/**
 * Checks the holders that `wanted` adds to `policy`. Returns why they are denied, or the locks to store. The lock of a
 * Machine records its current boot, so that the update controller can release it after the next one.
 */
export function admitLocks(
  registry: Registry,
  policy: Readonly<UpdatePolicy>,
  wanted: RebootLocks,
  now: Date,
): RebootLocks | string {
  const held = new Set(rebootLocksOf(policy).holders)
  const added = wanted.holders.filter((holder) => !held.has(holder))
  if (added.length === 0) return wanted
  const suspended = strategyOf(policy) === 'off' ? 'its strategy is off' : explainLocksSuspended(policy, now)
  if (suspended !== undefined) return suspended
  // A new policy does not have the upgrade's lock yet.
  if (cached<Upgrade>(registry, Upgrade as Kind).some(({ status }) => status?.lockID)) return UPGRADE_IN_PROGRESS
  const machines = cached<Machine>(registry, Machine as Kind)
  const policies = cached<UpdatePolicy>(registry, UpdatePolicy as Kind)
  const addresses = addressesOf(cached<EndpointSlice>(registry, EndpointSlice as Kind)).map(({ host }) => host)
  const members = assignMachines(policies, machines).get(policy.metadata.name)?.machines ?? []
  const staying = wanted.holders.filter((holder) => held.has(holder))
  const unavailable = findUnavailable(members, staying, wanted.holders)
  const servers = serversOf(policies, machines, new Set(addresses))
  const limiter = createDisruptionLimiter(policy, members, unavailable, servers)
  const byHolder = new Map(machines.map((machine) => [holderOf(machine), machine]))
  const blocker = added.map((holder) => limiter.claim(byHolder.get(holder))).find(Boolean)
  if (blocker !== undefined) return blocker
  const grants = wanted.grants.map((grant) => {
    const bootID = held.has(grant.holder) ? undefined : byHolder.get(grant.holder)?.status?.bootID
    return bootID === undefined ? grant : { ...grant, bootID }
  })
  return { holders: wanted.holders, grants }
}
