/** The scenarios of `flotilla simulate` and `flotilla drain --dry-run`. Loaded on first use. */
import { hostname, networkInterfaces } from 'node:os'
import { FLEET_KINDS, SimulatedFleet } from '../../controllers/simulated-fleet.ts'
import { sortForUpdate } from '../../controllers/update/rollout.ts'
import { DataCopy, EndpointSlice, Endpoints, Machine, Service, UpdatePolicy, VolumeBackup } from '../../crds/index.ts'
import { Ingress } from '../../crds/kubernetes/network.ts'
import { addressesOf } from '../../lib/client/known-servers.ts'
import { hostOfMemberName } from '../../lib/domain/diagnosis/report.ts'
import { isMachineReady } from '../../lib/domain/machines/state.ts'
import { createDisruptionLimiter, findUnavailable, serversOf } from '../../lib/domain/update/reboot-limiter.ts'
import { strategyOf } from '../../lib/domain/update/reboot-locks.ts'
import { assignMachines } from '../../lib/domain/update/reboot-membership.ts'
import { releaseOf } from '../../lib/domain/update/release.ts'
import { type Finding, type Impact, isOutage, type SimulationQuery } from '../../lib/domain/workloads/simulation.ts'
import { findData, findEffects } from './findings.ts'
import { Outage } from './outage.ts'
import type { Stored, StoreView } from './predictor.ts'

export type EtcdMember = { name: string; role: string; peerUrls: readonly string[]; answers: boolean }
type Step = { readonly names: readonly string[]; readonly policy?: UpdatePolicy; readonly blocker?: string | undefined }

const DEFAULT_POLICY = { metadata: { name: 'default' }, spec: { maxUnavailable: 1 } } as UpdatePolicy
const serverAddresses = (fleet: SimulatedFleet) => addressesOf(fleet.list(EndpointSlice)).map(({ host }) => host)

/** The machines of the query must exist. `etcd` is empty unless the servers manage it. */
export async function simulate(query: SimulationQuery, store: StoreView, etcd: EtcdMember[], signal: AbortSignal) {
  const { scenario, machines = [] } = query
  const parse = function* (handles: readonly Stored[]) {
    for (const handle of handles) yield store.read(handle)
  }
  const kinds = [...FLEET_KINDS, DataCopy, Endpoints, EndpointSlice, Ingress, Service, VolumeBackup, UpdatePolicy]
  const objects = kinds.map((kind) => [kind, parse([...store.list(kind)])] as const)
  const fleet = await new SimulatedFleet().load(objects, signal)
  const outage = new Outage(fleet)
  const checkServers = createServerCheck(fleet, etcd)
  const results: Impact[] = []
  const each = fleet.list(Machine).map(({ metadata }) => ({ names: [metadata.name] }))
  const steps = scenario === 'update' ? planUpdate(fleet) : scenario === 'each' ? each : [{ names: machines }]
  await fleet.forEach<Step>(steps, async ({ names, policy, blocker }) => {
    if (blocker)
      return results.push({ machines: names, ok: false, findings: [{ effect: 'blocked', message: blocker }] })
    const data = policy ? [] : names.flatMap((name) => findData(fleet, name, names))
    if (policy ? strategyOf(policy) === 'coordinated' : scenario === 'drain') await outage.drain(names)
    const goesDown = scenario !== 'drain' && (outage.blocked.size === 0 || policy?.spec.drain?.onTimeout === 'force')
    const servers = goesDown ? [checkServers(names)] : []
    if (goesDown) await outage.lose(names, !servers.some(isOutage))
    const findings = [...findEffects(fleet, outage, names, !servers.some(isOutage)), ...data, ...servers]
    results.push({ machines: names, ok: !findings.some(isOutage), findings })
    return outage.end(names, policy === undefined)
  })
  return results
}

/** Reboots every machine of each policy, as many at a time as its limits allow. */
function* planUpdate(fleet: SimulatedFleet): Generator<Step> {
  const stored = fleet.list(UpdatePolicy)
  const policies = stored.length > 0 ? stored : [DEFAULT_POLICY]
  const findServers = () => serversOf([], fleet.list(Machine), new Set(serverAddresses(fleet)))
  for (const policy of policies.filter((each) => strategyOf(each) !== 'off')) {
    const { machines = [] } = assignMachines(policies, fleet.list(Machine)).get(policy.metadata.name) ?? {}
    const ready = machines.filter(isMachineReady).map((machine) => ({ machine, name: machine.metadata.name }))
    for (let left = sortForUpdate(ready, releaseOf(policy), findServers()); left.length > 0; ) {
      const { claim } = createDisruptionLimiter(policy, machines, findUnavailable(machines, []), findServers())
      const blockers = left.map(({ machine }) => claim(machine))
      const blocker = blockers.every(Boolean) ? `the update would wait: ${blockers[0]}` : undefined
      const names = left.flatMap(({ name }, at) => (blocker || !blockers[at] ? name : []))
      left = left.filter(({ name }) => !names.includes(name))
      yield { names, policy, blocker }
    }
  }
}

/** A server runs on the one machine that has its address, or else its name. A sole server announces no address. */
function createServerCheck(fleet: SimulatedFleet, etcd: readonly EtcdMember[]): (lost: readonly string[]) => Finding {
  const locate = (hosts: readonly string[], name?: string): string => {
    const found = fleet
      .list(Machine)
      .filter(({ status }) => status?.addresses?.some((it) => hosts.includes(it.address)))
    return (found.length === 1 ? found[0] : fleet.get(Machine, name?.toLowerCase()))?.metadata.name ?? ''
  }
  const own = Object.values(networkInterfaces()).flatMap((all = []) =>
    all.flatMap((it) => (it.internal ? [] : it.address)),
  )
  const announced = serverAddresses(fleet).map((host) => locate([host]))
  const voters = etcd.filter(({ role }) => role === 'leader' || role === 'member')
  const hostOf = (url: string) => new URL(url).hostname.replace(/^\[|\]$/g, '')
  const members = voters.flatMap(({ answers, peerUrls, name }) =>
    answers ? locate(peerUrls.map(hostOf), hostOfMemberName(name)) : [],
  )
  const servers = voters[0] ? members : announced.length > 0 ? announced : [locate(own, hostname())]
  return (lost) => {
    const left = servers.filter((name) => !lost.includes(name)).length
    const isUp = left > voters.length / 2
    const quorum = `etcd ${isUp ? 'keeps' : 'loses'} its quorum, with ${left} of ${voters.length} members`
    const state = voters[0] ? quorum : `${left} of ${servers.length} API servers would be left`
    const message = isUp ? state : `${state}, so nothing would be rescheduled`
    return { effect: isUp ? 'controlPlane' : 'down', object: { kind: 'ControlPlane', name: 'store' }, message }
  }
}
