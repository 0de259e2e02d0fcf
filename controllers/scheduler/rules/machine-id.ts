import { createRule, type Host, mergeUnique } from './rule.ts'

const SHORT_LENGTH = 8

/** MachineID: the whole /etc/machine-id, or exactly its first 8 characters (as fleet did). */
function hasMachineId({ machine }: Host, wanted: string): boolean {
  const id = machine.status?.machineID
  return id !== undefined && (id === wanted || id.slice(0, SHORT_LENGTH) === wanted)
}

export const machineId = createRule({
  name: 'machineID',
  fixed: true,
  keeps: true,
  isHardToMend: true,
  wanted: ({ file, placement }) => mergeUnique([file.machineId, placement.machineID].filter((id) => id)),
  reads: ({ status }) => status?.machineID,
  filter: (ids) =>
    ids && {
      refuses: (host) => !ids.every((id = '') => hasMachineId(host, id)),
      tell: (host) => {
        const wanted = ids.find((id = '') => !hasMachineId(host, id)) ?? ''
        const own = host.machine.status?.machineID
        return { reason: `not machine ${wanted}`, fix: `set ${own ? `MachineID=${own}` : 'another MachineID'}` }
      },
    },
})
