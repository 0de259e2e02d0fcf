import { createRule, type Host, type Rule } from './rule.ts'

/**
 * Prefers a machine that keeps the files of the pod's predecessor, such as those of a stopped Compose service. Each
 * such machine attracts only one pod, so that further replicas still spread.
 */
export const containerFiles: Rule<string> = createRule({
  name: 'containerFiles',
  isMachineOnly: false,
  requiredDuringExecution: false,
  constraint: ({ placement }) => placement.pod?.succession,
  score: (key, request) => {
    if (key === undefined) return undefined
    const hasReplica = ({ requests }: Host): boolean =>
      [...requests].some((other) => other !== request && containerFiles.constraintOf(other) === key)
    return (host) => (host.machine.status?.containerFiles?.includes(key) && !hasReplica(host) ? 0 : 1)
  },
  cacheHints: {
    machineFields: ({ status }) => status?.containerFiles,
    minScore: () => 0,
  },
})
