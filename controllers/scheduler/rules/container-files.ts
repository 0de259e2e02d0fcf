import type { Succession } from './pod-constraints.ts'
import { createRule, type Host, type Rule } from './rule.ts'

/**
 * Prefers a machine that keeps the files of the pod's predecessor, such as those of a stopped Compose service. Each
 * such machine attracts only one pod, so that further replicas still spread.
 */
export const containerFiles: Rule<Succession> = createRule({
  name: 'containerFiles',
  isMachineOnly: false,
  requiredDuringExecution: false,
  constraint: ({ placement }) => placement.pod?.succession,
  score: (succession, request) => {
    if (succession === undefined) return undefined
    const { key, replicaKey } = succession
    const replicaPrefix = `${key}@`
    const attracts = (entry: string): boolean =>
      entry === key || (entry.startsWith(replicaPrefix) && entry !== replicaKey)
    const hasReplica = ({ requests }: Host): boolean =>
      [...requests].some((other) => other !== request && containerFiles.constraintOf(other)?.key === key)
    return (host) => (host.machine.status?.containerFiles?.some(attracts) && !hasReplica(host) ? 0 : 1)
  },
  cacheHints: {
    machineFields: ({ status }) => status?.containerFiles,
    minScore: () => 0,
  },
})
