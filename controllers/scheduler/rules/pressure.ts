import type { Machine } from '../../../crds/machine/machine.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { PRESSURES, type Pressure } from '../../../lib/domain/machines/pressure.ts'
import { createRule } from './rule.ts'

/** A machine that is short of memory or disk gets no new pods, except those that tolerate it. Units are not affected. */
export const pressure = createRule<readonly Pressure[]>({
  name: 'pressure',
  isMachineOnly: true,
  requiredDuringExecution: false,
  constraint: ({ placement: { pod } }) => pod && PRESSURES.filter((type) => !pod.toleratedPressures?.includes(type)),
  filter: (avoided) =>
    avoided && {
      rejects: ({ machine }) => pressuresOn(machine, avoided).length > 0,
      explain: ({ name, machine }) => ({
        reason: `under ${pressuresOn(machine, avoided).join(' and ')}`,
        fix: `free memory or disk space on ${name}: flotilla why machine/${name}`,
      }),
    },
  cacheHints: {
    machineFields: (machine) => pressuresOn(machine, PRESSURES),
  },
})

function pressuresOn({ status }: Readonly<Machine>, types: readonly Pressure[]): Pressure[] {
  return types.filter((type) => findCondition(status?.conditions, type)?.status === 'True')
}
