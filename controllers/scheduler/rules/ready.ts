import type { Machine } from '../../../crds/machine/machine.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { createRule } from './rule.ts'

function readyOf({ status }: Readonly<Machine>) {
  return findCondition(status?.conditions, 'Ready')
}

/** Only Ready machines receive new units and pods. */
export const ready = createRule({
  name: 'ready',
  fixed: true,
  keeps: false,
  isHardToMend: true,
  reads: (machine) => {
    const { status, reason } = readyOf(machine) ?? {}
    return [status, reason]
  },
  filter: () => ({
    refuses: ({ machine }) => readyOf(machine)?.status !== 'True',
    tell: ({ name, machine }) => {
      const condition = readyOf(machine)
      const reason = condition ? `not ready (${condition.reason})` : 'not ready (its agent has not reported yet)'
      return { reason, fix: `get ${name} ready: flotilla why machine/${name}` }
    },
  }),
})
