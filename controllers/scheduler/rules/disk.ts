import { findDiskFailure } from '../../../crds/machine/machine-faults.ts'
import { createRule } from './rule.ts'

/** A machine that cannot write to its disk gets no new units or pods. */
export const disk = createRule({
  name: 'disk',
  isMachineOnly: true,
  requiredDuringExecution: false,
  isHardToResolve: true,
  filter: () => ({
    rejects: ({ machine }) => findDiskFailure(machine) !== undefined,
    explain: ({ name, machine }) => ({
      reason: `has a failed disk (${findDiskFailure(machine)?.reason})`,
      fix: `repair the disk of ${name}: flotilla why machine/${name}`,
    }),
  }),
  cacheHints: {
    machineFields: (machine) => findDiskFailure(machine)?.reason,
  },
})
