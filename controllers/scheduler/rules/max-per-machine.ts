import { countsFor, createGroups } from './groups.ts'
import { createRule, type Rule } from './rule.ts'

interface Wanted {
  readonly most: number
  readonly group: string
}

/** Limits the members of a group (groups.ts) per machine. */
export const maxPerMachine: Rule<Wanted> = createRule({
  name: 'maxPerMachine',
  fixed: false,
  keeps: false,
  distributes: true,
  wanted: ({ placement: { maxPerMachine: most }, group }) => (most === undefined ? undefined : { most, group }),
  index: countsFor((request) => (maxPerMachine.of(request) ? [] : undefined)),
  filter: (wanted, _, cluster) => {
    if (!wanted) return undefined
    const { most, group } = wanted
    const groups = cluster.index(createGroups)
    return {
      refuses: (host) => groups.on(group, host) >= most,
      tell: (host) => ({
        reason: `has ${most} of these already`,
        fix: `raise maxPerMachine above ${groups.on(group, host)}, or add a machine`,
      }),
    }
  },
})
