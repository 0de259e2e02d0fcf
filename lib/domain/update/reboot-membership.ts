/** Assigns machines to UpdatePolicies. Pure. */
import { selects } from '../../../crds/kind/label-selector.ts'
import { nodeLabels } from '../../../crds/kubernetes/node-labels.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import type { UpdatePolicy } from '../../../crds/update-policy/update-policy.ts'
import { rebootLocksOf } from './reboot-locks.ts'

export interface Membership {
  readonly machines: readonly Readonly<Machine>[]
  /** Selected machines that belong to another policy, with that policy's name. */
  readonly others: ReadonlyMap<string, string>
}

/**
 * Assigns each machine to the oldest policy that selects it, so that a new policy never overrides existing ones. A
 * machine that holds a reboot lock stays with the policy that granted it.
 */
export function assignMachines(
  policies: readonly Readonly<UpdatePolicy>[],
  machines: readonly Readonly<Machine>[],
): Map<string, Membership> {
  const byAge = policies.filter(({ metadata }) => !metadata.deletionTimestamp).toSorted(byCreation)
  const owners = new Map<string, string>()
  for (const policy of byAge)
    for (const { machine } of rebootLocksOf(policy).grants)
      if (machine !== undefined && !owners.has(machine)) owners.set(machine, policy.metadata.name)
  const selected = byAge.map(({ metadata, spec }) => {
    const those = machines.filter((machine) => selects(spec.machineSelector ?? {}, nodeLabels(machine)))
    for (const machine of those)
      if (!owners.has(machine.metadata.name)) owners.set(machine.metadata.name, metadata.name)
    return [metadata.name, those] as const
  })
  return new Map(
    selected.map(([policy, those]) => {
      const own = machines.filter(({ metadata }) => owners.get(metadata.name) === policy)
      const others = those.flatMap(({ metadata: { name } }) => {
        const owner = owners.get(name) ?? policy
        return owner === policy ? [] : [[name, owner] as const]
      })
      return [policy, { machines: own, others: new Map(others) }]
    }),
  )
}

function byCreation({ metadata: one }: Readonly<UpdatePolicy>, { metadata: other }: Readonly<UpdatePolicy>): number {
  const [first, second] = [one, other].map((each) => `${each.creationTimestamp ?? ''} ${each.name}`)
  return (first ?? '') < (second ?? '') ? -1 : 1
}
