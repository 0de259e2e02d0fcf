/** Explains why no machine accepts a pod, without naming anything outside the pod's namespace but machines. Pure. */
import { conflicts } from '../../controllers/scheduler/rules/conflicts.ts'
import { machineOf } from '../../controllers/scheduler/rules/machine-of.ts'
import { nodeAffinity } from '../../controllers/scheduler/rules/node-affinity.ts'
import { ready } from '../../controllers/scheduler/rules/ready.ts'
import { replaces } from '../../controllers/scheduler/rules/replaces.ts'
import type { Rejection } from '../../controllers/scheduler/rules/rule.ts'
import type { MachineVerdict } from '../../controllers/scheduler/simulate.ts'
import { explainUnschedulable } from '../dry-run/effects.ts'

/** Their reasons name other units and pods. The other rules do so only in `detail`, which is not shown. */
const REVEALING_RULES = new Set([conflicts.name, replaces.name, machineOf.name])

export function explainRejections(verdicts: readonly MachineVerdict[]): string {
  const machines = verdicts.map(({ machine, refusals }) => ({ machine, refusals: refusals.map(redact) }))
  // Relabeling a machine is no remedy for a pod that selects another.
  const selected = machines.filter(({ refusals }) => refusals.every(({ rule }) => rule !== nodeAffinity.name))
  const [closest] = selected.toSorted((first, second) => rankEffort(first) - rankEffort(second))
  // The taints of a lost machine disappear when it returns.
  const smallest = closest && isDown(closest) ? { ...closest, refusals: closest.refusals.slice(0, 1) } : closest
  return explainUnschedulable({ machines, smallest })
}

function redact(rejection: Rejection): Rejection {
  const { rule } = rejection
  if (!REVEALING_RULES.has(rule)) return rejection
  return { rule, reason: `excluded by a ${rule} constraint`, fix: 'ask an administrator to change that constraint' }
}

function isDown({ refusals }: MachineVerdict): boolean {
  return refusals[0]?.rule === ready.name
}

/** Moving data is the last resort. */
function rankEffort(verdict: MachineVerdict): number {
  const lacksData = verdict.refusals.some(({ needsOtherMachine }) => needsOtherMachine)
  return (lacksData ? 100 : 0) + (isDown(verdict) ? 10 : 0) + verdict.refusals.length
}
