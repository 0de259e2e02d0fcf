/**
 * Runs the scheduler's rules on a snapshot for other components: why a unit is pending, where a Global unit belongs,
 * and whether a drained unit fits elsewhere. Pure.
 */

import { isDeepStrictEqual } from 'node:util'
import { controllerOf } from '../../crds/kind/owners.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { isBoundByOwner, isParent, parentUid } from '../../crds/unit/unit-set.ts'
import { type ClusterCache, createCluster } from './cache/cluster.ts'
import { isActiveUnit } from './cache/index.ts'
import { allRejections, firstRejection, prepareFilters, selectBestHost } from './choose.ts'
import { createRequestLookup, findGroupRejection, groupByDependency, placeTogether } from './co-scheduling.ts'
import { FILTERS, SCORES } from './rules/index.ts'
import { nodeAffinity } from './rules/node-affinity.ts'
import { getPlacementRequest } from './rules/placement-request.ts'
import { ready } from './rules/ready.ts'
import type { Host, PlacementRequest, Rejection, Rule } from './rules/rule.ts'
import { noExecute } from './rules/taints.ts'

interface Observed {
  readonly machines: readonly Readonly<Machine>[]
  readonly units: readonly Readonly<Unit>[]
  /** Determines whether `tolerationSeconds` have elapsed. */
  readonly now: Date
}

/** Units that are being deleted still occupy their machines. */
export function buildCluster({ machines, units, now }: Observed): ClusterCache {
  const cluster = createCluster({ isSnapshot: true })
  cluster.setTime(now.getTime(), now.getTime())
  for (const machine of machines) cluster.setMachine(machine)
  const wanted = units.filter(isActiveUnit)
  for (const unit of wanted) cluster.addRequest(getPlacementRequest(unit))
  for (const unit of wanted) {
    const host = cluster.getHost(unit.spec.machineName ?? '')
    if (host) cluster.place(getPlacementRequest(unit), host)
  }
  return cluster
}

/** All machines by their summed scores for unbound units that go to one machine, best first. No filter is applied. */
export function rankMachines(group: readonly Readonly<Unit>[], observed: Observed): string[] {
  const members = new Map(group.map((unit) => [unit.metadata.name, unit]))
  const others = observed.units.filter(({ metadata }) => !members.has(metadata.name))
  const cluster = buildCluster({ ...observed, units: [...others, ...members.values()] })
  const requests = [...members.values()].map(getPlacementRequest)
  const totals = SCORES.map((rule) => {
    const scores = requests.flatMap((request) => rule.score?.(rule.constraintOf(request), request, cluster) ?? [])
    return (host: Host): number => scores.reduce((sum, score) => sum + score(host), 0)
  })
  const compare = (a: Host, b: Host): number => totals.reduce((order, total) => order || total(a) - total(b), 0)
  return cluster.hosts.toSorted(compare).map(({ name }) => name)
}

export interface MachineVerdict {
  readonly machine: string
  /** Empty if the unit fits. */
  readonly refusals: readonly Rejection[]
}

/** Why each machine rejects a unit, and how to fix it. */
export interface Diagnosis {
  /** Sorted by machine name. */
  readonly machines: readonly MachineVerdict[]
  /** The machine that needs the smallest change. Undefined if there are no machines or one already fits. */
  readonly smallest: MachineVerdict | undefined
}

/** Returns undefined for parents and inactive units, which are not scheduled. */
export function diagnose(unit: Readonly<Unit>, { units, ...observed }: Observed): Diagnosis | undefined {
  if (isParent(unit) || !isActiveUnit(unit)) return undefined
  const others = units.filter(({ metadata }) => metadata.name !== unit.metadata.name)
  return diagnosisOf(verdictsOf(unit, { ...observed, units: [...others, unit] }))
}

/** Diagnoses `request` as a member of `group`. No member of the group may be placed in the cluster. */
export function diagnoseIn(
  cluster: ClusterCache,
  request: PlacementRequest,
  group: readonly PlacementRequest[],
): Diagnosis {
  return diagnosisOf(verdictsIn(cluster, request, group))
}

function diagnosisOf(machines: readonly MachineVerdict[]): Diagnosis {
  const isFree = machines.some(({ refusals }) => refusals.length === 0)
  const [smallest] = isFree ? [] : machines.toSorted((a, b) => effort(a) - effort(b))
  return { machines, smallest }
}

function verdictsOf(unit: Readonly<Unit>, observed: Observed): MachineVerdict[] {
  const request = getPlacementRequest(unit)
  const cluster = buildCluster(observed)
  cluster.remove(request)
  const wanted = observed.units.filter((each) => isActiveUnit(each) && !each.metadata.deletionTimestamp)
  const group = groupByDependency([request], createRequestLookup(wanted)).find((each) => each.includes(request)) ?? [
    request,
  ]
  // Units tied by MachineOf would be rescheduled together.
  for (const each of group) cluster.remove(each)
  return verdictsIn(cluster, request, group)
}

function verdictsIn(
  cluster: ClusterCache,
  request: PlacementRequest,
  group: readonly PlacementRequest[],
): MachineVerdict[] {
  if (group.length === 1) {
    const filters = prepareFilters(request, cluster)
    return cluster.hosts.map((host) => ({ machine: host.name, refusals: allRejections(filters, host) }))
  }
  return cluster.hosts.map((host) => {
    const found = findGroupRejection(request, group, host, new Map(), cluster)
    return { machine: host.name, refusals: found ? [found] : [] }
  })
}

const HARD = new Set(FILTERS.filter(({ isHardToResolve }) => isHardToResolve).map(({ name }) => name))

function effort({ refusals: found }: MachineVerdict): number {
  return found.reduce((sum, { rule, needsOtherMachine }) => sum + (needsOtherMachine ? 5 : HARD.has(rule) ? 3 : 1), 0)
}

export interface GlobalPlacementInput extends Observed {
  readonly parent: Readonly<Unit>
  /** Machines that already have an instance. Only the rules that apply during execution are checked there. */
  readonly present: ReadonlySet<string>
}

export interface GlobalPlacement {
  /** Sorted by name. */
  readonly machines: readonly string[]
  /** A machine was excluded because of its units, so changes to other units may change the result. */
  readonly dependsOnUnits: boolean
}

const ADMISSION_FILTERS = FILTERS.filter(({ spreadsInstances }) => !spreadsInstances)
const EXECUTION_FILTERS = FILTERS.filter(({ requiredDuringExecution }) => requiredDuringExecution)
const INTER_UNIT_FILTERS = ADMISSION_FILTERS.filter(({ isMachineOnly }) => !isMachineOnly)
const SYMMETRIC = FILTERS.filter(({ isSymmetric }) => isSymmetric)
const MACHINE_FILTERS = FILTERS.filter(({ isMachineOnly }) => isMachineOnly)
const MACHINE_RULE_NAMES = new Set(MACHINE_FILTERS.map(({ name }) => name))

/** Returns the machines that a Global unit belongs on. Each machine is evaluated independently. */
export function machinesForGlobal(input: GlobalPlacementInput): GlobalPlacement {
  const { parent, machines, units, present, now } = input
  const { uid } = parent.metadata
  // Most units have no inter-unit constraints. Skipping them keeps the simulated cluster small.
  const isRelevant = hasUnitConstraints(parent) ? () => true : restrictsOtherUnits
  const others = units.filter((unit) => unit.spec.machineName && parentUid(unit) !== uid && isRelevant(unit))
  const incoming = createRuleCheck({ machines, units: others, now }, parent, ADMISSION_FILTERS)
  // The scheduler evicts a conflicting ordinary unit. Of two Global units, the name that sorts first stays, as in
  // fleet.
  const lesser = others.filter((unit) => isPrecedingGlobal(unit, parent))
  const staying = createRuleCheck({ machines, units: lesser, now }, parent, EXECUTION_FILTERS)
  const changing = changingInstances(input, others)
  let dependsOnUnits = false
  const names = machines.map(({ metadata }) => metadata.name).toSorted()
  const found = names.filter((name) => {
    const rule = present.has(name) ? (staying(name) ?? changing(name)) : incoming(name)
    if (rule !== undefined && !MACHINE_RULE_NAMES.has(rule)) dependsOnUnits = true
    return rule === undefined
  })
  return { machines: found, dependsOnUnits }
}

/**
 * Returns the rule, if any, that an existing instance would break by changing. An inactive instance holds no place, so it
 * yields to everything on its machine. An instance that is about to get new constraints yields to older units.
 */
function changingInstances(
  { parent, machines, units, now }: GlobalPlacementInput,
  others: readonly Readonly<Unit>[],
): (machine: string) => string | undefined {
  const instances = units.filter((unit) => parentUid(unit) === parent.metadata.uid)
  const isOlder = ({ metadata }: Readonly<Unit>): boolean =>
    (metadata.creationTimestamp ?? '') <= (parent.metadata.creationTimestamp ?? '')
  const createCheck = (
    changing: readonly Readonly<Unit>[],
    competitors: readonly Readonly<Unit>[],
    rules: readonly Rule[],
  ) => {
    const names = new Set(changing.map(({ spec }) => spec.machineName))
    const refuse = names.size > 0 ? createRuleCheck({ machines, units: competitors, now }, parent, rules) : undefined
    return (machine: string) => (names.has(machine) ? refuse?.(machine) : undefined)
  }
  const inactive = instances.filter((unit) => !isActiveUnit(unit))
  const older = others.filter((unit) => !isBoundByOwner(unit) && isOlder(unit))
  const starting = createCheck(inactive, others, INTER_UNIT_FILTERS)
  const updating = createCheck(
    instances.filter((unit) => isOutdated(unit, parent)),
    older,
    EXECUTION_FILTERS,
  )
  return (machine) => starting(machine) ?? updating(machine)
}

function isOutdated({ spec }: Readonly<Unit>, parent: Readonly<Unit>): boolean {
  return spec.content !== parent.spec.content || !isDeepStrictEqual(spec.placement, parent.spec.placement)
}

/**
 * Returns the machines on which ordinary units and pods affect `machinesForGlobal`: those that could get an instance,
 * and those whose instance is about to change. `units` are the parent's instances.
 */
export function contestedMachines({ parent, machines, units, present, now }: GlobalPlacementInput): string[] {
  const absent = machines.filter(({ metadata }) => !present.has(metadata.name))
  const rejects = createRuleCheck({ machines: absent, units: [], now }, parent, MACHINE_FILTERS)
  const changing = units.filter((unit) => !isActiveUnit(unit) || isOutdated(unit, parent))
  return [
    ...absent.map(({ metadata }) => metadata.name).filter((name) => rejects(name) === undefined),
    ...changing.flatMap(({ spec }) => spec.machineName || []),
  ]
}

/** Like `machinesForGlobal`, for a cluster without the unit's own instances. Units that it would evict are ignored. */
export function machinesIn(cluster: ClusterCache, request: PlacementRequest, present: ReadonlySet<string>): string[] {
  const [incoming, staying] = [ADMISSION_FILTERS, EXECUTION_FILTERS.filter(({ isMachineOnly }) => isMachineOnly)].map(
    (rules) => prepareFilters(request, cluster, rules),
  )
  const accepts = (host: Host) => !firstRejection((present.has(host.name) ? staying : incoming) ?? [], host)
  return cluster.hosts.filter(accepts).map(({ name }) => name)
}

/** Evaluates a DaemonSet's pod against the machines' own properties, ignoring readiness and placed units. */
export function findDaemonMachines(unit: Readonly<Unit>, machines: readonly Readonly<Machine>[], now: Date) {
  const request = getPlacementRequest(unit)
  const cluster = buildCluster({ machines, units: [unit], now })
  const taking = (rules: readonly Rule[]): ReadonlySet<string> => {
    const filters = prepareFilters(request, cluster, rules)
    return new Set(cluster.hosts.filter((host) => !firstRejection(filters, host)).map(({ name }) => name))
  }
  return { wanted: taking(DAEMON_FILTERS), bearing: taking([nodeAffinity, noExecute]) }
}

const DAEMON_FILTERS = FILTERS.filter((rule) => rule.isMachineOnly && rule !== ready)

/** Whether the unit's own constraints refer to the other units on a machine, as resource requests do. */
export function hasUnitConstraints(unit: Readonly<Unit>): boolean {
  const request = getPlacementRequest(unit)
  return INTER_UNIT_FILTERS.some((rule) => rule.constraintOf(request) !== undefined)
}

/** Whether the unit restricts the placement of other units, including Global ones. */
export function restrictsOtherUnits(unit: Readonly<Unit>): boolean {
  const request = getPlacementRequest(unit)
  return SYMMETRIC.some((rule) => rule.constraintOf(request) !== undefined)
}

function isPrecedingGlobal(unit: Readonly<Unit>, parent: Readonly<Unit>): boolean {
  const owner = controllerOf(unit.metadata)?.name
  return isBoundByOwner(unit) && owner !== undefined && owner < parent.metadata.name
}

/** Returns a function that names the first of these rules that rejects a machine. */
function createRuleCheck(
  { machines, units, now }: Observed,
  parent: Readonly<Unit>,
  rules: readonly Rule[],
): (machine: string) => string | undefined {
  const request = getPlacementRequest(parent)
  const cluster = buildCluster({ machines, units: [...units, parent], now })
  cluster.remove(request)
  const filters = prepareFilters(request, cluster, rules)
  return (machine) => {
    const host = cluster.getHost(machine)
    return host && firstRejection(filters, host)?.rule
  }
}

const NOWHERE: ReadonlyMap<string, Host> = new Map()

/** Whether a group of units fits together on another machine. Leaves all units where they were. */
export function fitsElsewhere(units: readonly Readonly<Unit>[], cluster: ClusterCache): boolean {
  const requests = units.flatMap(({ metadata }) => cluster.getRequest(metadata.name) ?? [])
  if (requests.length < units.length) return false
  const homes = requests.map((request) => ({ ask: request, home: cluster.hostOf(request) }))
  for (const request of requests) cluster.remove(request)
  const [request] = requests
  const found =
    requests.length === 1 && request ? selectBestHost(request, cluster) : placeTogether(requests, NOWHERE, cluster)
  if (found && requests.length > 1) for (const each of requests) cluster.remove(each)
  for (const { ask: each, home } of homes) if (home) cluster.place(each, home)
  return found !== undefined
}

/** The other machines that would accept a placed unit or pod, starting with the best. Leaves it where it was. */
export function listDestinations(name: string, cluster: ClusterCache): Readonly<Machine>[] {
  const request = cluster.getRequest(name)
  const home = request && cluster.hostOf(request)
  if (!request || !home) return []
  cluster.remove(request)
  const best = selectBestHost(request, cluster)
  const filters = prepareFilters(request, cluster)
  const others = cluster.hosts.filter((host) => host !== best && !firstRejection(filters, host))
  cluster.place(request, home)
  const hosts = best ? [best, ...others] : []
  return hosts.filter((host) => host !== home).map(({ machine }) => machine)
}
