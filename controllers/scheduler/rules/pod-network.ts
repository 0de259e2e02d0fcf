import type { Machine } from '../../../crds/machine/machine.ts'
import {
  findDisconnection,
  isIsolated,
  isOutsidePodNetwork,
  NETWORK_UNAVAILABLE_TAINT,
} from '../../../lib/domain/machines/network-isolation.ts'
import { toleratedSeconds } from '../../../lib/domain/machines/tolerations.ts'
import { createRule, type RuleInput } from './rule.ts'

type Need = 'required' | 'preferred'

/**
 * A machine outside the pod network gets no new pods, except those that tolerate it. A machine that is held back, or
 * only reports a fault, is the last choice. Pods can thus still start where their data is, and a probe that fails
 * everywhere does not stop scheduling.
 */
export const podNetwork = createRule<Need>({
  name: 'podNetwork',
  isMachineOnly: true,
  requiredDuringExecution: false,
  constraint: readNeed,
  filter: (need) => {
    if (need !== 'required') return undefined
    return {
      rejects: ({ machine }) => isOutsidePodNetwork(machine),
      explain: ({ name }) => ({
        reason: 'outside the pod network',
        fix: `repair the pod network of ${name}: flotilla why machine/${name}`,
      }),
    }
  },
  score: (need) => (need === undefined ? undefined : ({ machine }) => computePenalty(machine)),
  cacheHints: {
    machineFields: (machine) => [computePenalty(machine), isOutsidePodNetwork(machine)],
  },
})

/** A unit runs without the pod network, but Services reach its ports through it. */
function readNeed({ placement, spec }: RuleInput): Need | undefined {
  if (!placement.pod) return spec.ports?.length ? 'preferred' : undefined
  return toleratedSeconds(placement.tolerations, NETWORK_UNAVAILABLE_TAINT) > 0 ? 'preferred' : 'required'
}

function computePenalty(machine: Readonly<Machine>): number {
  if (isIsolated(machine)) return 2
  return findDisconnection(machine) ? 1 : 0
}
