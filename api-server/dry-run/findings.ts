/** Reads the consequences of an outage off the simulated fleet: for workloads, Services, budgets and data. */

import type { SimulatedFleet, Workload } from '../../controllers/simulated-fleet.ts'
import { completedBackups } from '../../crds/backup/volume-backup.ts'
import { DataCopy, EndpointSlice, VolumeBackup } from '../../crds/index.ts'
import { Ingress } from '../../crds/kubernetes/network.ts'
import { SERVICE_NAME_LABEL } from '../../crds/kubernetes/well-known-keys.ts'
import { isMirror } from '../../crds/machine/mirror.ts'
import { keyOf } from '../../lib/client/informer.ts'
import { findSoleDataCopies } from '../../lib/domain/data-copies/on-machine.ts'
import type { Finding } from '../../lib/domain/workloads/simulation.ts'
import { listDataHostPaths } from '../../lib/domain/workloads/writable-volumes.ts'
import { isPerMachine, type Outage } from './outage.ts'
import { createSurvivalCheck, followsLeader, listSurvivingReplicas } from './survival.ts'

/** Best first. */
const ENDPOINT_STATES = ['up', 'interrupted', 'noEndpoint'] as const

const refOf = (kind: string, key: string) => ({
  kind,
  namespace: key.split('/').at(-2),
  name: key.split('/').pop() ?? '',
})

export function findEffects(fleet: SimulatedFleet, outage: Outage, names: readonly string[], hasControlPlane = true) {
  const isFenced = (it: Workload) => !hasControlPlane && it.unit.spec.failover === 'exclusive' && fleet.isRunning(it)
  const isUp = (each: Workload) => fleet.isRunning(each) && !isFenced(each)
  const fenced = [...fleet.workloads.values()].filter(isFenced)
  const affected = new Set([...outage.origins.keys(), ...names.flatMap(fleet.on), ...fenced])
  const effectOf = (each: Workload): Finding['effect'] => {
    if (isUp(each)) return outage.blocked.has(each) ? 'blocked' : names.includes(each.machine) ? 'stays' : 'moves'
    return isPerMachine(each) && each.machine && (isMirror(each.unit) || each.replicas.some(isUp)) ? 'stops' : 'down'
  }
  const checkSurvival = createSurvivalCheck(fleet, isUp)
  const workloads = Array.from(affected, (each): Finding => {
    const effect = effectOf(each)
    const reason = isFenced(each) ? 'an exclusive unit stops without a control plane' : outage.reasons.get(each)
    const survival = effect === 'down' ? checkSurvival(each) : undefined
    return {
      effect,
      ...(survival?.survives && { isDegraded: true }),
      object: refOf(each.unit.kind, each.name),
      from: outage.origins.get(each) ?? each.machine,
      to: effect === 'moves' ? each.machine : undefined,
      message: [reason, survival?.note].filter(Boolean).join('; ') || undefined,
    }
  })
  const budgets = [...new Set([...affected].flatMap((each) => each.budgets))].flatMap((budget): Finding[] => {
    const { disruptionsAllowed, desiredHealthy, currentHealthy } = fleet.observeBudget(budget)
    const message = `needs ${desiredHealthy} healthy and would have ${currentHealthy}`
    return disruptionsAllowed > 0 ? [] : [{ effect: 'budget', object: refOf(budget.kind, keyOf(budget)), message }]
  })
  // The successor announces itself through the API.
  const failsOver = (serviceKey: string, lost: Workload): boolean =>
    hasControlPlane && checkSurvival(lost).survives && followsLeader(fleet, serviceKey, lost)
  return [...workloads, ...budgets, ...findEndpointLoss(fleet, outage, isUp, failsOver)]
}

/** Only a Service that has a ready endpoint now can lose its last one. */
function findEndpointLoss(
  fleet: SimulatedFleet,
  { origins, startedFirst }: Outage,
  isUp: (each: Workload) => boolean,
  failsOver: (serviceKey: string, lost: Workload) => boolean,
): Finding[] {
  const stateOf = (serviceKey: string, { targetRef: ref, nodeName = '' }: EndpointSlice['endpoints'][number]) => {
    const workload = fleet.workloads.get(ref?.kind === 'Pod' ? `pod/${ref.namespace}/${ref.name}` : `${ref?.name}`)
    if (workload && !isUp(workload) && failsOver(serviceKey, workload)) return 'interrupted'
    if (workload ? !isUp(workload) : fleet.lost.has(nodeName)) return 'noEndpoint'
    return workload && origins.has(workload) && !startedFirst.has(workload) ? 'interrupted' : 'up'
  }
  /** The best state among the endpoints of each Service. */
  const states = new Map<string, ReturnType<typeof stateOf>>()
  for (const { metadata, endpoints } of fleet.list(EndpointSlice)) {
    const key = `${metadata.namespace}/${metadata.labels?.[SERVICE_NAME_LABEL] ?? ''}`
    const ready = endpoints.filter(({ conditions }) => conditions?.ready !== false)
    const found = [states.get(key), ...ready.map((endpoint) => stateOf(key, endpoint))]
    const best = ENDPOINT_STATES.find((state) => found.includes(state))
    if (best && !key.endsWith('/')) states.set(key, best)
  }
  const ingresses = fleet.list(Ingress).flatMap(({ metadata, spec }): Finding[] => {
    const routes = (spec?.rules ?? []).flatMap(({ http }) => http?.paths.map(({ backend }) => backend) ?? [])
    const names = new Set([spec?.defaultBackend, ...routes].map((backend) => backend?.service?.name))
    const lost = [...names].filter((name) => states.get(`${metadata.namespace}/${name}`) === 'noEndpoint')
    const object = refOf('Ingress', keyOf({ metadata }))
    return lost.map((name) => ({ effect: 'noEndpoint', object, message: `its routes to Service ${name}` }))
  })
  return [
    ...[...states].flatMap(([key, effect]): Finding | [] =>
      effect === 'up' ? [] : { effect, object: refOf('Service', key) },
    ),
    ...ingresses,
  ]
}

/** The claims, pods and Units that store their data on the machine. Call it before anything has moved. */
export function findData(fleet: SimulatedFleet, from: string, lost: readonly string[]): Finding[] {
  const hostPaths = fleet.on(from).flatMap((each): Finding[] => {
    const paths = each.pod && !isPerMachine(each) ? listDataHostPaths(each.pod) : []
    const object = refOf('Pod', each.name)
    return paths.map((path) => ({ effect: 'onlyCopy', object, from, message: `its hostPath ${path}` }))
  })
  const backups = fleet.list(VolumeBackup)
  const sources = findSoleDataCopies(from, fleet.list(DataCopy)).map(({ copy, isCurrent }): Finding => {
    const { owner } = copy.spec
    const object = owner.kind === 'Unit' ? refOf(owner.kind, owner.name) : owner
    if (!isCurrent) return { effect: 'onlyCopy', object, from, message: `its kept copy ${copy.metadata.name}` }
    const replicas = owner.kind === 'Unit' ? [] : listSurvivingReplicas(fleet, owner, lost)
    if (replicas.length > 0)
      return { effect: 'replicated', object, from, message: `replicated to ${replicas.join(', ')}` }
    const time = completedBackups(backups, owner)[0]?.status?.snapshotTime
    const notes = [object.kind === 'Unit' && 'its state stays behind', time && `last backed up at ${time}`]
    const message = notes.filter(Boolean).join('; ') || undefined
    return { effect: time ? 'backedUp' : 'onlyCopy', object, from, message }
  })
  return [...sources, ...hostPaths]
}
