/** Decides whether one more machine may go down, given the policy's limits and groups and the servers' quorum. Pure. */
import { nodeLabels } from '../../../crds/kubernetes/node-labels.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import type { UpdatePolicy } from '../../../crds/update-policy/update-policy.ts'
import { isMachineReady } from '../machines/state.ts'
import { maxUnavailableOf } from '../workloads/max-unavailable.ts'
import { holderOf, rebootLocksOf, strategyOf } from './reboot-locks.ts'

export interface Unavailable {
  /** Undefined for a holder that is not a Machine. */
  readonly machine: Readonly<Machine> | undefined
}

/** The API servers of the fleet. */
export interface Servers {
  readonly count: number
  /** Names of the machines that run one. */
  readonly machines: ReadonlySet<string>
  /** The server machines that hold a lock under any policy. `claim` adds to it. */
  readonly away: Set<string>
}

export interface DisruptionLimiter {
  /** Reserves capacity for the machine, or returns the limit that blocks it. Undefined is a host without an agent. */
  claim(machine: Readonly<Machine> | undefined): string | undefined
}

/** Returns the lock holders and the machines that are down without a lock. */
export function findUnavailable(
  machines: readonly Readonly<Machine>[],
  counted: readonly string[],
  holders: readonly string[] = counted,
): Unavailable[] {
  const byHolder = new Map(machines.map((machine) => [holderOf(machine), machine]))
  const unplanned = machines.filter((machine) => !isMachineReady(machine) && !holders.includes(holderOf(machine)))
  return [...counted.map((holder) => ({ machine: byHolder.get(holder) })), ...unplanned.map((machine) => ({ machine }))]
}

/** `addresses` are those of the running API servers. */
export function serversOf(
  policies: readonly Readonly<UpdatePolicy>[],
  machines: readonly Readonly<Machine>[],
  addresses: ReadonlySet<string>,
): Servers {
  const grants = policies.flatMap((policy) => rebootLocksOf(policy).grants)
  const answering = machines.filter(({ status }) => status?.addresses?.some(({ address }) => addresses.has(address)))
  const names = new Set(answering.map(({ metadata }) => metadata.name))
  const holding = answering.filter((machine) => grants.some(({ holder }) => holder === holderOf(machine)))
  const away = new Set([
    ...grants.flatMap(({ machine, server }) => (server && machine) || []),
    ...holding.map(({ metadata }) => metadata.name),
  ])
  const silent = [...away].filter((name) => !names.has(name))
  return { count: addresses.size + silent.length, machines: new Set([...names, ...silent]), away }
}

/** `unavailable`: the machines that are or may be down, for any reason. */
export function createDisruptionLimiter(
  policy: Readonly<UpdatePolicy>,
  machines: readonly Readonly<Machine>[],
  unavailable: readonly Unavailable[],
  servers: Servers,
): DisruptionLimiter {
  const down = unavailable.flatMap(({ machine }) => machine ?? [])
  let count = unavailable.length
  const limits = strategyOf(policy) === 'immediate' ? [] : limitsOf(policy, machines, () => ({ count, down }))
  return {
    claim: (machine) => {
      const why = (machine && checkQuorum(machine, servers)) ?? limits.map((limit) => limit(machine)).find(Boolean)
      if (why !== undefined) return why
      if (machine && servers.machines.has(machine.metadata.name)) servers.away.add(machine.metadata.name)
      if (machine) down.push(machine)
      count++
      return undefined
    },
  }
}

type Limit = (machine: Readonly<Machine> | undefined) => string | undefined

function limitsOf(
  { spec }: Readonly<UpdatePolicy>,
  machines: readonly Readonly<Machine>[],
  now: () => { readonly count: number; readonly down: readonly Readonly<Machine>[] },
): Limit[] {
  const most = maxUnavailableOf(spec.maxUnavailable, machines.length)
  const whole: Limit = () => {
    const { count } = now()
    return count < most ? undefined : `${most} may be down and ${count} ${count === 1 ? 'is' : 'are'}`
  }
  const groups = (spec.groups ?? []).map(({ label, maxUnavailable }): Limit => {
    const sizes = countBy(machines, label)
    return (machine) => {
      const value = machine && nodeLabels(machine)[label]
      if (value === undefined) return undefined
      const mostHere = maxUnavailableOf(maxUnavailable, sizes.get(value) ?? 0)
      const here = countBy(now().down, label).get(value) ?? 0
      return here < mostHere ? undefined : `${mostHere} of ${label}=${value} may be down and ${here} are`
    }
  })
  const { spreadKey } = spec
  const spread: Limit = (machine) => {
    if (spreadKey === undefined) return undefined
    const own = machine && nodeLabels(machine)[spreadKey]
    const other = now().down.find((each) => nodeLabels(each)[spreadKey] !== own)
    return other && `${other.metadata.name} of another ${spreadKey} is down`
  }
  return [whole, ...groups, spread]
}

function countBy(machines: readonly Readonly<Machine>[], label: string): Map<string | undefined, number> {
  const counts = new Map<string | undefined, number>()
  for (const machine of machines) {
    const value = nodeLabels(machine)[label]
    counts.set(value, (counts.get(value) ?? 0) + 1)
  }
  return counts
}

/**
 * The store needs a quorum, so servers reboot one at a time. With two servers, possibly the survivors of three, neither
 * may reboot. A single server reboots without waiting.
 */
function checkQuorum(
  { metadata: { name } }: Readonly<Machine>,
  { count, machines, away: unavailable }: Servers,
): string | undefined {
  if (!machines.has(name)) return undefined
  const other = [...unavailable].find((each) => each !== name)
  if (other !== undefined) return `it runs an API server, and the one on ${other} is down`
  return count === 2 ? 'it runs an API server, and the only other one would lose quorum' : undefined
}
