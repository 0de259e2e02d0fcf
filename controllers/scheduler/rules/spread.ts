import { countsFor, createGroups, type Groups } from './groups.ts'
import { createRule, type Host, mergeUnique, type Placement, type Rule } from './rule.ts'

type Term = NonNullable<Placement['spread']>[number]

interface Spread {
  readonly hard: readonly Term[]
  readonly soft: readonly Term[]
  readonly group: string
}

/**
 * Spread: among the topology domains of eligible machines, none may exceed the smallest by more than `maxSkew` group
 * members. With ScheduleAnyway, an even distribution is only preferred.
 */
export const spread: Rule<Spread> = createRule({
  name: 'spread',
  fixed: false,
  keeps: false,
  distributes: true,
  wanted: ({ placement, group }) => {
    const terms = mergeUnique(placement.spread)
    return terms && { hard: terms.filter(isHard), soft: terms.filter((each) => !isHard(each)), group }
  },
  index: countsFor((request) => {
    const wanted = spread.of(request)
    return wanted && [...wanted.hard, ...wanted.soft].map(({ topologyKey }) => topologyKey)
  }),
  version: (wanted, _, cluster) =>
    wanted ? cluster.index(createGroups).version(wanted.group) + cluster.machineChanges : 0,
  filter: (wanted, request, cluster) => {
    if (!wanted || wanted.hard.length === 0) return undefined
    const { hard, group } = wanted
    const groups = cluster.index(createGroups)
    const limits = hard.map(({ topologyKey, maxSkew }) => {
      const fewest = groups.least(group, topologyKey, cluster.domains(request, topologyKey))
      return { topologyKey, maxSkew, most: fewest + maxSkew }
    })
    const exceeded = (host: Host) =>
      limits.find(
        ({ topologyKey, most }) =>
          !(topologyKey in host.labels) || countAfterPlacement(group, topologyKey, host, groups) > most,
      )
    return {
      refuses: (host) => exceeded(host) !== undefined,
      tell: (host) => explainSkew(host, exceeded(host)),
    }
  },
  score: (wanted, _, cluster) => {
    if (!wanted || wanted.soft.length === 0) return undefined
    const { soft, group } = wanted
    const groups = cluster.index(createGroups)
    return (host) => {
      let sum = 0
      for (const { topologyKey } of soft)
        sum += Math.min(countAfterPlacement(group, topologyKey, host, groups), MISSING_LABEL_SCORE)
      return sum
    }
  },
  // With several topology keys, no machine may reach this bound.
  leastScore: (wanted, request, cluster) => {
    let sum = 0
    for (const { topologyKey } of wanted?.soft ?? []) {
      const fewest = cluster
        .index(createGroups)
        .least(request.group, topologyKey, cluster.domains(request, topologyKey))
      sum += Math.min(fewest + 1, MISSING_LABEL_SCORE)
    }
    return sum
  },
})

/** The score of a machine without the topology label, worse than any count. */
export const MISSING_LABEL_SCORE = 1e9

export function explainSkew(
  { name, labels }: Host,
  { topologyKey = '', maxSkew = 0 }: { readonly topologyKey?: string; readonly maxSkew?: number } = {},
) {
  const value = labels[topologyKey]
  if (value === undefined)
    return {
      reason: `has no label ${topologyKey} to spread over`,
      fix: `kubectl label machine ${name} ${topologyKey}=VALUE`,
    }
  const reason = `${topologyKey}=${value} would have more than ${maxSkew} above the smallest domain`
  return { reason, fix: `set whenUnsatisfiable to ScheduleAnyway, or raise maxSkew of ${topologyKey}` }
}

function isHard({ whenUnsatisfiable }: Term): boolean {
  return whenUnsatisfiable === 'DoNotSchedule'
}

/** The group's size in the host's domain if the unit were placed there. */
function countAfterPlacement(group: string, topologyKey: string, { labels }: Host, groups: Groups): number {
  const value = labels[topologyKey]
  return value === undefined ? Number.POSITIVE_INFINITY : groups.within(group, topologyKey, value) + 1
}
