/** Finds the eviction that helps most. Nothing steers a replacement, so only the scheduler's own choice is considered. */
import { stateDirectories } from '../../crds/backup/state-directories.ts'
import { Deployment, PersistentVolume, PersistentVolumeClaim } from '../../crds/index.ts'
import { controllerOf } from '../../crds/kind/owners.ts'
import { writableVolumes } from '../../crds/machine/local-volumes.ts'
import { isReady as isMachineReady } from '../../lib/update/reboot-membership.ts'
import { isReady } from '../../lib/workloads/pod-state.ts'
import { isServing, isUnitHealthy } from '../../lib/workloads/unit-state.ts'
import { findEvictionReason, prepareFilters } from '../scheduler/choose.ts'
import { createRequestLookup, groupByDependency } from '../scheduler/co-scheduling.ts'
import { placeGroup } from '../scheduler/plan.ts'
import { FILTERS, PREFERENCES } from '../scheduler/rules/index.ts'
import { getPlacementRequest } from '../scheduler/rules/placement-request.ts'
import { fewestUnits, resources } from '../scheduler/rules/resources.ts'
import type { Host, Rule } from '../scheduler/rules/rule.ts'
import { claimKeysOf } from '../scheduler/volume-claims.ts'
import type { SimulatedFleet, Workload } from '../simulated-fleet.ts'

/** `group` is one pod, or units that MachineOf ties together. `gain`: required spread, preferred spread, then load. */
export type Move = Readonly<{ group: readonly Workload[]; from: string; to: string; gain: readonly number[] }>

const isSpreadRule = ({ name, spreadsInstances }: Rule) => spreadsInstances || name === 'podAffinity'
const [REQUIRED, PREFERRED] = [FILTERS.filter(isSpreadRule), PREFERENCES.filter(isSpreadRule)]
const exceeds = (a: readonly number[], b: readonly number[] = []) =>
  (a.map((value, at) => value - (b[at] ?? 0)).find((difference) => Math.abs(difference) > 1e-12) ?? 0) > 0

export const isWorkloadReady = ({ unit, pod }: Pick<Workload, 'unit' | 'pod'>): boolean =>
  pod ? isReady(pod) : isUnitHealthy(unit) && (!unit.spec.readinessProbe || isServing(unit))

/** `kept` explains, by name, the workloads whose move would help but is not allowed. */
export async function findMove(fleet: SimulatedFleet): Promise<{ move?: Move; kept: Record<string, string> }> {
  const found: Awaited<ReturnType<typeof findMove>> = { kept: {} }
  for (const host of fleet.cache.cluster.hosts) {
    if (!isMachineReady(host.machine) || host.machine.spec?.unschedulable) continue
    const units = fleet
      .unitGroupsOn(host.name)
      .flatMap(({ members, blockedReason }) => (blockedReason ? [] : [members]))
    await fleet.forEach([...units, ...fleet.on(host.name).flatMap((each) => (each.pod ? [[each]] : []))], (group) => {
      const move = evaluate(fleet, group, host)
      if (!move || !exceeds(move.gain, found.move?.gain)) return
      const reason = group.map((each) => findPin(fleet, each, move)).find(Boolean) ?? fleet.findBlocker(group)
      if (reason === undefined) found.move = move
      else for (const { name } of group) found.kept[name] = reason
    })
  }
  return found
}

/** Undefined if the group would return to its machine, be split, or cause another eviction. */
function evaluate({ cache: { cluster } }: SimulatedFleet, group: readonly Workload[], from: Host): Move | undefined {
  const requests = group.map(({ unit }) => getPlacementRequest(unit))
  const score = (host: Host, ...rules: readonly Rule[]) =>
    rules
      .flatMap((rule) => requests.map((it) => rule.score?.(rule.constraintOf(it), it, cluster)?.(host) ?? 0))
      .reduce((a, b) => a + b)
  const loadBefore = score(from, resources)
  cluster.rechecks.clear()
  for (const request of requests) cluster.remove(request)
  const ordered = groupByDependency(requests, createRequestLookup(group.map(({ unit }) => unit)))
  const [to, ...others] = ordered.map((each) => placeGroup(each, new Map(), cluster))
  const checked = [...cluster.rechecks].flatMap((name) => cluster.getRequest(name) ?? [])
  const evicts = checked.some((it) => findEvictionReason(it, cluster, cluster.hostOf(it) ?? from))
  for (const request of requests) cluster.remove(request)
  // Weighting the load by the workload's size prefers one large move to several small ones.
  const size = loadBefore - score(from, resources)
  const costsOn = (host: Host): number[] => [
    requests.flatMap((each) => prepareFilters(each, cluster, REQUIRED)).filter(({ rejects }) => rejects(host)).length,
    ...[score(host, ...PREFERRED), score(host, resources) * size, score(host, fewestUnits)],
  ]
  const [before, after] = to && !evicts && others.every((it) => it === to) ? [costsOn(from), costsOn(to)] : [[], []]
  for (const request of requests) cluster.place(request, from)
  return to && { group, from: from.name, to: to.name, gain: before.map((cost, at) => cost - (after[at] ?? 0)) }
}

/** Why the workload must not make this move, budgets aside. */
function findPin(fleet: SimulatedFleet, workload: Workload, { group, to }: Move): string | undefined {
  const { unit, pod, replicas } = workload
  const owner = fleet.ownerOf(workload)
  if (pod && (!owner || owner.kind === 'Job' || owner.spec.template?.spec?.nodeName))
    return 'nothing would recreate it elsewhere, or it would lose its work'
  if (unit.spec.failover === 'exclusive') return 'it is exclusive'
  if (hasLocalData(fleet, workload)) return 'it has a local volume'
  const others = replicas.filter((each) => !group.includes(each))
  if (!others.some(isWorkloadReady)) return 'it is the only ready replica'
  // During a rollout, no single ReplicaSet has all of a Deployment's replicas.
  const deployment = owner && fleet.get(Deployment, `${owner.metadata.namespace}/${controllerOf(owner.metadata)?.name}`)
  const isComplete = replicas.length >= ((deployment ?? owner)?.spec.replicas ?? 0) && replicas.every(isWorkloadReady)
  if (!isComplete) return 'not all of its replicas are ready and up to date'
  return others.every(({ machine }) => machine === to) ? 'all of its replicas would share one machine' : undefined
}

function hasLocalData({ get }: SimulatedFleet, { unit, pod }: Workload): boolean {
  if (!pod) return stateDirectories(unit).length > 0
  const isLocal = (claim: string) =>
    !get(PersistentVolume, get(PersistentVolumeClaim, claim)?.spec.volumeName)?.spec.nfs
  const isOnDisk = writableVolumes(pod).some((it) => it.hostPath ?? (it.emptyDir && it.emptyDir.medium !== 'Memory'))
  return isOnDisk || claimKeysOf(pod).some(isLocal)
}
