import { createRule, type Host, mergeUnique } from './rule.ts'

const SHORT_LENGTH = 8

/** MachineID: the whole /etc/machine-id, or exactly its first 8 characters (as fleet did). */
function hasMachineId({ machine }: Host, constraint: string): boolean {
  const id = machine.status?.machineID
  return id !== undefined && (id === constraint || id.slice(0, SHORT_LENGTH) === constraint)
}

export const machineId = createRule({
  name: 'machineID',
  isMachineOnly: true,
  requiredDuringExecution: true,
  isHardToResolve: true,
  constraint: ({ xFleet, placement }) => mergeUnique([xFleet.machineId, placement.machineID].filter((id) => id)),
  filter: (ids, _request, cluster) =>
    ids && {
      rejects: (host) => !ids.every((id = '') => hasMachineId(host, id)),
      explain: (host) => {
        const constraint = ids.find((id = '') => !hasMachineId(host, id)) ?? ''
        const named = cluster.getHost(constraint)
        const reason = named ? `MachineID=${constraint} is a machine's name, not its ID` : `not machine ${constraint}`
        const suggested = (named ?? host).machine.status?.machineID
        return { reason, fix: `set ${suggested ? `MachineID=${suggested}` : 'another MachineID'}` }
      },
    },
  cacheHints: {
    machineFields: ({ status }) => status?.machineID,
  },
})
