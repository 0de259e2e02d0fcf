import { createRule } from './rule.ts'

/** A cordoned machine accepts only pods that tolerate the cordon. A machine that is being deleted accepts nothing. */
export const schedulable = createRule<true>({
  name: 'schedulable',
  fixed: true,
  keeps: false,
  reads: ({ metadata, spec }) => [metadata.deletionTimestamp, spec?.unschedulable],
  wanted: ({ placement }) => placement.pod?.ignoresCordon,
  filter: (ignoresCordon) => ({
    refuses: ({ machine }) =>
      Boolean(machine.metadata.deletionTimestamp || (machine.spec?.unschedulable && !ignoresCordon)),
    tell: ({ name, machine }) =>
      machine.metadata.deletionTimestamp
        ? { reason: 'being deleted', fix: `add another machine: ${name} is being deleted` }
        : { reason: 'cordoned', fix: `kubectl uncordon ${name}` },
  }),
})
