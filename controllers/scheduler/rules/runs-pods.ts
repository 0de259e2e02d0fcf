import type { Machine } from '../../../crds/machine/machine.ts'
import { describeFault, findDockerFailure } from '../../../crds/machine/machine-faults.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { createRule } from './rule.ts'

/** Pods need Docker. A machine that has it reports `allocatable.pods`. */
export const runsPods = createRule<true>({
  name: 'runsPods',
  isMachineOnly: true,
  requiredDuringExecution: false,
  isHardToResolve: true,
  constraint: ({ placement }) => (placement.pod ? true : undefined),
  filter: (isPod) =>
    isPod && {
      rejects: ({ machine }) => cannotRunPods(machine),
      explain: ({ name, machine }) => {
        const failure = findDockerFailure(machine)
        if (failure)
          return { reason: describeFault(failure), fix: `repair Docker on ${name}: flotilla why machine/${name}` }
        return predatesPods(machine)
          ? { reason: 'has an agent that is too old to run pods', fix: `upgrade the agent on ${name}` }
          : { reason: 'has no Docker available to run pods', fix: `install Docker on ${name}` }
      },
    },
  cacheHints: {
    machineFields: (machine) => [
      cannotRunPods(machine),
      predatesPods(machine),
      findDockerFailure(machine) !== undefined,
    ],
  },
})

/** Two releases report version 0.1.0. Only the one that can run pods reports a missing Docker in a condition. */
function predatesPods({ status }: Readonly<Machine>): boolean {
  return status?.agentVersion === '0.1.0' && findCondition(status.conditions, 'DockerReady') === undefined
}

function cannotRunPods({ status }: Readonly<Machine>): boolean {
  if (findDockerFailure({ status })) return true
  return status?.allocatable !== undefined && status.allocatable.pods === undefined
}
