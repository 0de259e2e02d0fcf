import type { Unit } from '../../../crds/unit/unit.ts'
import { isBoundByOwner } from '../../../crds/unit/unit-set.ts'
import { hasDurableState, staysWithState } from '../../../lib/domain/backups/state-directories.ts'
import { withFollowers } from './machine-of.ts'
import { type Cluster, createRule, type Filter, type Host, type PlacementRequest, type StateLocation } from './rule.ts'

/** A unit with `failover: none` runs only on the machine that stores its state. */
export const state = createRule<StateLocation>({
  name: 'state',
  // Each unit has its own constraint, so caching the eligible machines for it would only evict useful entries.
  isMachineOnly: false,
  requiredDuringExecution: true,
  constraint: ({ stateLocation }) => stateLocation,
  preFilter: (location, cluster) => {
    if (!location?.isRequired) return undefined
    const host = cluster.getHost(location.machineName)
    return new Set(host ? [host] : [])
  },
  filter: (location, _, cluster) => {
    if (!location?.isRequired) return undefined
    return {
      rejects: ({ name }) => name !== location.machineName,
      explain: (host) => explainLocation(location, host, cluster),
    }
  },
  cacheHints: {
    // Every machine's message depends on whether the state's machine exists.
    version: (location, _, cluster) => (location?.isRequired ? cluster.machineChanges : 0),
  },
})

function explainLocation(
  { unitName, machineName }: StateLocation,
  host: Host,
  cluster: Cluster,
): ReturnType<Filter['explain']> {
  const owner = `unit/${unitName}`
  if (cluster.getHost(machineName) === undefined)
    return {
      reason: `its state was on ${machineName}, which was removed (flotilla volume restore ${owner})`,
      fix: `run "flotilla volume restore ${owner}", or start it empty with "flotilla volume reset ${owner}"`,
      needsOtherMachine: true,
    }
  return {
    reason: `its state is on ${machineName} (flotilla volume move ${owner} --to MACHINE)`,
    fix: `flotilla volume move ${owner} --to ${host.name}`,
    needsOtherMachine: true,
  }
}

/** Undefined if the unit has no state yet, or if its state does not affect its placement. */
export function readStateLocation(unit: Readonly<Unit>): StateLocation | undefined {
  const machineName = unit.status?.state?.machineName
  if (!machineName || isBoundByOwner(unit) || !hasDurableState(unit)) return undefined
  return { unitName: unit.metadata.name, machineName, isRequired: staysWithState(unit) }
}

/**
 * The machines that store the state of these units, or of units that follow them by MachineOf. They take precedence
 * over all scores. The machines that a unit requires come first.
 */
export function findStateHosts(requests: readonly PlacementRequest[], cluster: Cluster): Host[] {
  return withFollowers(requests, cluster)
    .flatMap((request) => state.constraintOf(request) ?? [])
    .sort((a, b) => Number(b.isRequired) - Number(a.isRequired) || a.unitName.localeCompare(b.unitName))
    .flatMap(({ machineName }) => cluster.getHost(machineName) ?? [])
}
