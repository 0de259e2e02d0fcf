import { hasAnnouncedReboot } from '../../../lib/domain/machines/state.ts'
import { createRule } from './rule.ts'

/**
 * A cordoned or rebooting machine accepts only pods that tolerate the cordon. A machine that is being deleted accepts
 * nothing.
 */
export const schedulable = createRule<true>({
  name: 'schedulable',
  isMachineOnly: true,
  requiredDuringExecution: false,
  constraint: ({ placement }) => placement.pod?.ignoresCordon,
  filter: (ignoresCordon) => ({
    rejects: ({ machine }) =>
      Boolean(machine.metadata.deletionTimestamp) ||
      (!ignoresCordon && (machine.spec?.unschedulable === true || hasAnnouncedReboot(machine))),
    explain: ({ name, machine }) => {
      if (machine.metadata.deletionTimestamp)
        return { reason: 'being deleted', fix: `add another machine: ${name} is being deleted` }
      if (machine.spec?.unschedulable) return { reason: 'cordoned', fix: `kubectl uncordon ${name}` }
      return { reason: 'rebooting', fix: `wait for the reboot of ${name}` }
    },
  }),
  cacheHints: {
    machineFields: (machine) => [
      machine.metadata.deletionTimestamp,
      machine.spec?.unschedulable,
      hasAnnouncedReboot(machine),
    ],
  },
})
