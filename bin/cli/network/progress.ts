/** Determines from the machines' own reports whether they use the network's backend. Pure. */

import { APPLIED_BACKEND } from '../../../crds/keys/network.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import type { Subnet } from '../../../crds/subnet/subnet.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { NETWORK_READY } from '../../../lib/domain/machines/network-isolation.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import { type Backend, formatBackend, tunnelPort } from '../../../lib/domain/network/backend.ts'
import { type Network, readSubnets } from '../../../lib/domain/network/subnet-network.ts'
import {
  findRelay,
  holderOf,
  isDirect,
  readWireguard,
  type WireguardPeer,
} from '../../../lib/domain/network/wireguard.ts'
import type { Fleet } from '../../../lib/domain/network/wireguard-switch.ts'

export interface MachineProgress {
  readonly name: string
  readonly range: string | undefined
  /** Undefined if the machine uses the backend and reports no fault. */
  readonly problem: string | undefined
}

export function readProgress(network: Network, { subnets, machines }: Fleet): MachineProgress[] {
  const { backend } = network
  const { leases } = readSubnets(subnets)
  const ready = new Set(machines.filter(isMachineReady).map(({ metadata }) => metadata.name))
  const peers = readWireguard(network, leases).peers.filter(({ subnet }) => ready.has(holderOf(subnet)))
  return machines.map((machine) => {
    const { name } = machine.metadata
    const own = leases.map(({ subnet }) => subnet).filter(({ spec }) => spec.machineName === name)
    const lease = own.find((each) => hasApplied(each, backend)) ?? own[0]
    const problem = findSetupProblem(machine, lease, backend) ?? findSessionProblem(lease, peers, backend)
    return { name, range: lease?.spec.cidr, problem }
  })
}

function findSetupProblem(
  machine: Readonly<Machine>,
  lease: Readonly<Subnet> | undefined,
  backend: Backend,
): string | undefined {
  if (!isMachineReady(machine)) return 'it is not ready'
  const condition = findCondition(machine.status?.conditions, NETWORK_READY)
  if (condition?.status === 'False') return condition.message
  if (lease === undefined || condition === undefined) return 'it has not joined the pod network yet'
  return hasApplied(lease, backend) ? undefined : 'it has not switched yet'
}

function hasApplied({ metadata, spec }: Readonly<Subnet>, backend: Backend): boolean {
  const applied = metadata.annotations?.[APPLIED_BACKEND]
  if (applied !== undefined) return applied === formatBackend(backend)
  const endpoints = spec.wireguard?.endpoints ?? []
  return spec.backend?.type === backend.type && endpoints.every((each) => each.endsWith(`:${tunnelPort(backend)}`))
}

function findSessionProblem(
  lease: Readonly<Subnet> | undefined,
  peers: readonly WireguardPeer[],
  backend: Backend,
): string | undefined {
  if (backend.type !== 'wireguard') return undefined
  const own = peers.find(({ subnet }) => subnet === lease)
  if (own?.disconnected === undefined) return 'it is connecting to its peers'
  const unreachable = peers.filter((peer) => !isDirect(own, peer) && !findRelay(own, peer, peers))
  if (unreachable.length === 0) return undefined
  const names = unreachable.map(({ subnet }) => holderOf(subnet)).join(', ')
  return `it has no session with ${names}; check that the machines are up, and allow UDP port ${tunnelPort(backend)} between them`
}
