import { createRule, type Host, type Rule } from './rule.ts'

/**
 * Prefers a machine that has pulled the image for the pod's template ahead of a rollout. Each such machine attracts
 * only one pod, so that further replicas still spread.
 */
export const preparedImage: Rule<string> = createRule({
  name: 'preparedImage',
  isMachineOnly: false,
  requiredDuringExecution: false,
  constraint: ({ placement }) => placement.pod?.template,
  score: (template, request) => {
    if (template === undefined) return undefined
    const hasReplica = ({ requests }: Host): boolean =>
      [...requests].some((other) => other !== request && preparedImage.constraintOf(other) === template)
    return (host) => (host.machine.status?.preparedTemplates?.includes(template) && !hasReplica(host) ? 0 : 1)
  },
  cacheHints: {
    machineFields: ({ status }) => status?.preparedTemplates,
    minScore: () => 0,
  },
})
