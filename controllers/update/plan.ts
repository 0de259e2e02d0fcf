/**
 * Plans the reboot locks and the status of all policies. Pure and stateless, so any controller can continue a rollout.
 */
import { isDeepStrictEqual } from 'node:util'
import type { DNSName } from '../../crds/dns/dns-name.ts'
import { POSTPONED_ANNOTATION, REBOOT_LOCK_ANNOTATION } from '../../crds/keys/machines.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import type { WindowState } from '../../crds/update-policy/reboot-windows.ts'
import type { UpdatePolicy } from '../../crds/update-policy/update-policy.ts'
import { serversOf } from '../../lib/domain/update/reboot-limiter.ts'
import { assignMachines } from '../../lib/domain/update/reboot-membership.ts'
import { findDnsCutoff, findDnsWait } from '../dns-names/departure.ts'
import type { ListPods } from './drained-pods.ts'
import { buildCleanupChange, type Change } from './machine-change.ts'
import { CLOCK_SKEW_MS } from './reboot-lock.ts'
import { buildEvents, computePolicyStatus, type RolloutEvent, type Status } from './report.ts'
import { planRollout, type Rollout } from './rollout.ts'

export interface Observed {
  readonly policies: readonly Readonly<UpdatePolicy>[]
  readonly machines: readonly Readonly<Machine>[]
  /** The addresses of the running API servers. */
  readonly servers: ReadonlySet<string>
  readonly listPods?: ListPods
  readonly dnsNames?: readonly Readonly<DNSName>[]
  /** Suspends the reboots of a new policy too, which does not have the upgrade's lock yet. */
  readonly isUpgrading?: boolean
  readonly now: Date
}

export interface PolicyStatusReport {
  readonly policy: Readonly<UpdatePolicy>
  readonly status: Status
  readonly events: readonly RolloutEvent[]
  /** Machines whose locks this report releases. It is written only if they are unchanged on the server. */
  readonly preconditions: readonly MachinePrecondition[]
}

export interface MachinePrecondition {
  readonly name: string
  /** Undefined if the machine was deleted. */
  readonly resourceVersion: string | undefined
}

export interface Plan {
  /** These grant and release the locks. Nothing may act on a report before it is stored. */
  readonly reports: readonly PolicyStatusReport[]
  readonly changes: readonly Change[]
  /** When to requeue without an event. */
  readonly requeueAt: Date | undefined
}

export function plan({
  policies,
  machines,
  servers: addresses,
  listPods = () => [],
  dnsNames = [],
  isUpgrading = false,
  now,
}: Observed): Plan {
  const shares = assignMachines(policies, machines)
  const servers = serversOf(policies, machines, addresses)
  const dns = { names: dnsNames, machines, now }
  const awaitsDns = (machine: Readonly<Machine>, window: WindowState): boolean => {
    const cutoff = findDnsCutoff(window, dnsNames)
    return (cutoff === undefined || now < cutoff) && findDnsWait(machine, dns) !== undefined
  }
  const fleet = { machines, servers, listPods, awaitsDns, isUpgrading, now }
  const rollouts = policies.flatMap((policy) => {
    const membership = shares.get(policy.metadata.name)
    return membership ? planRollout(policy, membership, fleet) : []
  })
  const dnsRechecks = [
    ...machines.flatMap((machine) => findDnsWait(machine, dns)?.recheckAt ?? []),
    ...rollouts.flatMap(({ limits }) => findDnsCutoff(limits.windowState, dnsNames) ?? []),
  ]
  const owned = new Set([...shares.values()].flatMap((share) => share.machines))
  return {
    reports: rollouts.flatMap((rollout) => {
      const { policy } = rollout
      const status = computePolicyStatus(rollout)
      const preconditions = rollout.released.map(({ grant, machine }) => {
        return { name: grant.machine ?? '', resourceVersion: machine?.metadata.resourceVersion }
      })
      const isStatusCurrent = isDeepStrictEqual(status, policy.status)
      return isStatusCurrent ? [] : { policy, status, preconditions, events: buildEvents(rollout, status) }
    }),
    changes: [
      ...rollouts.flatMap(({ changes }) => changes),
      ...machines.flatMap((machine) => (owned.has(machine) ? [] : (buildCleanupChange(machine) ?? []))),
    ],
    requeueAt: nextTime(rollouts, dnsRechecks, now),
  }
}

/** Returns the earliest future deadline. */
function nextTime(rollouts: readonly Rollout[], others: readonly Date[], now: Date): Date | undefined {
  const times = rollouts.flatMap(({ limits, progress, locks, members }) => {
    const { windowState, drainTimeoutMs } = limits
    const ofMachines = members.flatMap(({ machine: { metadata, spec } }) => {
      const { [REBOOT_LOCK_ANNOTATION]: since, [POSTPONED_ANNOTATION]: postponedTo } = metadata.annotations ?? {}
      return [inMs(since) + drainTimeoutMs, inMs(postponedTo), inMs(spec?.desiredUpdate?.until) + CLOCK_SKEW_MS]
    })
    const lockDeadlines = locks.grants.map(({ deadline }) => inMs(deadline))
    const ofWindows = inMs(windowState.isOpen ? windowState.closesAt : windowState.opensAt)
    return [ofWindows, inMs(progress?.requeueAt), ...ofMachines, ...lockDeadlines]
  })
  const ahead = [...times, ...others.map(inMs)].filter((ms) => ms > now.getTime())
  return ahead.length === 0 ? undefined : new Date(Math.min(...ahead))
}

/** Returns NaN for a missing time, which never compares as being in the future. */
function inMs(time: Date | string | undefined): number {
  return time === undefined ? Number.NaN : new Date(time).getTime()
}
