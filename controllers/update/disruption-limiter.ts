/** Decides whether one more machine may go down, given the policy's limits and groups and the servers' quorum. Pure. */
import type { Machine } from '../../crds/machine/machine.ts'
import { maxUnavailableOf } from '../../crds/unit/max-unavailable.ts'
import { strategyOf } from '../../crds/update-policy/reboot-locks.ts'
import type { UpdatePolicy } from '../../crds/update-policy/update-policy.ts'

export interface Unavailable {
  /** Undefined for a holder that is not a Machine. */
  readonly machine: Readonly<Machine> | undefined
}

/** The API servers of the fleet. */
export interface Servers {
  readonly count: number
  /** Names of the machines that run one. */
  readonly machines: ReadonlySet<string>
  /** The server machines that hold a slot under any policy. `claim` adds to it. */
  readonly away: Set<string>
}

export interface DisruptionLimiter {
  /** Reserves capacity for the machine, or returns the limit that blocks it. */
  claim(machine: Readonly<Machine>): string | undefined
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
      const why = checkQuorum(machine, servers) ?? limits.map((limit) => limit(machine)).find(Boolean)
      if (why !== undefined) return why
      if (servers.machines.has(machine.metadata.name)) servers.away.add(machine.metadata.name)
      down.push(machine)
      count++
      return undefined
    },
  }
}

type Limit = (machine: Readonly<Machine>) => string | undefined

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
    return ({ metadata }) => {
      const value = metadata.labels?.[label]
      if (value === undefined) return undefined
      const mostHere = maxUnavailableOf(maxUnavailable, sizes.get(value) ?? 0)
      const here = countBy(now().down, label).get(value) ?? 0
      return here < mostHere ? undefined : `${mostHere} of ${label}=${value} may be down and ${here} are`
    }
  })
  const { spreadKey } = spec
  const spread: Limit = ({ metadata }) => {
    if (spreadKey === undefined) return undefined
    const own = metadata.labels?.[spreadKey]
    const other = now().down.find((each) => each.metadata.labels?.[spreadKey] !== own)
    return other && `${other.metadata.name} of another ${spreadKey} is down`
  }
  return [whole, ...groups, spread]
}

function countBy(machines: readonly Readonly<Machine>[], label: string): Map<string | undefined, number> {
  const counts = new Map<string | undefined, number>()
  for (const { metadata } of machines) {
    const value = metadata.labels?.[label]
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
