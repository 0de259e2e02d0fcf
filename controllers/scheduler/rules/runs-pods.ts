import type { Machine } from '../../../crds/machine/machine.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { createRule } from './rule.ts'

/** Pods need Docker. A machine that has it reports `allocatable.pods`. */
export const runsPods = createRule<true>({
  name: 'runsPods',
  fixed: true,
  keeps: false,
  isHardToMend: true,
  wanted: ({ placement }) => (placement.pod ? true : undefined),
  reads: (machine) => [cannotRunPods(machine), predatesPods(machine)],
  filter: (isPod) =>
    isPod && {
      refuses: ({ machine }) => cannotRunPods(machine),
      tell: ({ name, machine }) =>
        predatesPods(machine)
          ? { reason: 'has an agent that is too old to run pods', fix: `upgrade the agent on ${name}` }
          : { reason: 'has no Docker available to run pods', fix: `install Docker on ${name}` },
    },
})

/** Two releases report version 0.1.0. Only the one that can run pods reports a missing Docker in a condition. */
function predatesPods({ status }: Readonly<Machine>): boolean {
  return status?.agentVersion === '0.1.0' && findCondition(status.conditions, 'DockerReady') === undefined
}

function cannotRunPods({ status }: Readonly<Machine>): boolean {
  return status?.allocatable !== undefined && status.allocatable.pods === undefined
}
