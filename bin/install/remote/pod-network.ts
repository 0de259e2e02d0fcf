/**
 * Checks that machines have joined the pod network. NetworkReady is not enough: it is also true for a machine that has
 * seen no peer yet, or reaches only some. Each machine therefore sends a packet to the probe of every other.
 */
import { setTimeout as delay } from 'node:timers/promises'
import type { Machine } from '../../../crds/machine/machine.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { NETWORK_READY, PEERS_REACHABLE, PEERS_UNREACHABLE } from '../../../lib/domain/machines/network-isolation.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import { tunnelPort } from '../../../lib/domain/network/backend.ts'
import type { Network, SubnetAnalysis } from '../../../lib/domain/network/subnet-network.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { abbreviateList } from '../../../lib/util/text.ts'
import { PROBE_PORT, probeAddressOf } from '../../../node-agent/network/names.ts'
import { OUTSIDE_REQUEST } from '../../../node-agent/network/probe/exchange.ts'
import type { RunFlotilla } from './fleet.ts'
import { listMachines, readPodNetwork } from './objects.ts'
import { loadScript } from './scripts.ts'

export interface Member {
  readonly name: string
  /** Runs a script on the machine, and resolves with stdout. */
  run(script: string): Promise<string>
}

interface Observed extends SubnetAnalysis {
  readonly machines: readonly Machine[]
  /** The machines that are being checked. */
  readonly added: ReadonlySet<string>
}

interface Fault {
  readonly message: string
  /** The machine's agent has diagnosed it, so waiting is unlikely to help. */
  readonly isConfirmed?: true
}

/** Longer than the agent's probe takes to fail with a lease of a minute. */
const TIMING = { timeoutMs: 150_000, intervalMs: 2_000 }
/** A single slow request must not use up the whole time. */
const MIN_ATTEMPTS = 5
/** Lets the agent notice a repair that the user has made just before. */
const CONFIRMED_ATTEMPTS = 5
const MAX_NAMED_PEERS = 5

/** Resolves with the fault and its remedy for each member that has one, or with undefined if there is no pod network. */
export async function findNetworkFaults(
  flotilla: RunFlotilla,
  members: readonly Member[],
  signal: AbortSignal,
  { timeoutMs, intervalMs } = TIMING,
): Promise<Map<string, string> | undefined> {
  const added = new Set(members.map(({ name }) => name))
  const faults = new Map<string, Fault>(members.map(({ name }) => [name, pending(name)]))
  let confirmations = 0
  const deadlineMs = performance.now() + timeoutMs
  for (let attempt = 0; faults.size > 0 && confirmations < CONFIRMED_ATTEMPTS; attempt++) {
    if (attempt >= MIN_ATTEMPTS && performance.now() >= deadlineMs) break
    if (attempt > 0) await delay(intervalMs, undefined, { signal })
    // The API is briefly unavailable after a host has joined as a server.
    const observed = await observe(flotilla, added).catch((error: unknown) => {
      for (const name of faults.keys()) faults.set(name, notChecked(error))
    })
    if (!observed) continue
    if (observed.root === undefined) return undefined
    const check = async (member: Member): Promise<void> => {
      const fault = await findFault(member, observed).catch(notChecked)
      if (fault) faults.set(member.name, fault)
      else faults.delete(member.name)
    }
    await Promise.all(members.filter(({ name }) => faults.has(name)).map(check))
    confirmations = [...faults.values()].every(({ isConfirmed }) => isConfirmed) ? confirmations + 1 : 0
  }
  return new Map([...faults].map(([name, { message }]) => [name, message]))
}

async function observe(flotilla: RunFlotilla, added: ReadonlySet<string>): Promise<Observed> {
  const machines = await listMachines(flotilla)
  return { ...(await readPodNetwork(flotilla)), machines, added }
}

async function findFault(member: Member, observed: Observed): Promise<Fault | undefined> {
  const { network, machines } = observed
  if (network === undefined)
    return {
      message: `the root Subnet is invalid; run "flotilla why subnet/${observed.root?.metadata.name}"`,
      isConfirmed: true,
    }
  const conditions = machines.find(({ metadata }) => metadata.name === member.name)?.status?.conditions
  const own = findCondition(conditions, NETWORK_READY)
  if (own === undefined || findCondition(conditions, PEERS_REACHABLE)) return pending(member.name)
  if (own.status !== 'True') {
    const hint = own.reason === PEERS_UNREACHABLE ? `; ${adviseOnNat(network)}` : ''
    return { message: `${own.message}${hint}`, isConfirmed: true }
  }
  // With alloc, the routes between machines are the administrator's.
  return network.backend.type === 'alloc' ? undefined : probePeers(member, network, observed)
}

async function probePeers(member: Member, network: Network, observed: Observed): Promise<Fault | undefined> {
  const others = observed.machines.filter((machine) => machine.metadata.name !== member.name && isMachineReady(machine))
  if (others.length === 0) return undefined
  const starting = others.find(
    ({ metadata, status }) => observed.added.has(metadata.name) && !findCondition(status?.conditions, NETWORK_READY),
  )
  if (starting) return pending(starting.metadata.name)

  const answering = new Set(others.filter(answersProbes).map(({ metadata }) => metadata.name))
  const peers = observed.leases
    .map(({ subnet, range }) => ({ name: subnet.spec.machineName ?? '', address: probeAddressOf(range) }))
    .filter(({ name }) => answering.has(name))
  if (peers.length === 0)
    return { message: 'no other machine has a working pod network; run "flotilla status"', isConfirmed: true }

  const request = [PROBE_PORT, OUTSIDE_REQUEST.sourcePort, OUTSIDE_REQUEST.packet.toString('hex')].map(String)
  const output = await member.run(loadScript('probe-pod-network', [...request, ...peers.map(({ address }) => address)]))
  const replied = new Set(output.split('\n'))
  const silent = peers.filter(({ address }) => !replied.has(address)).map(({ name }) => name)
  if (silent.length === 0) return undefined
  const remedy = `allow ${describeTransport(network)} between the machines, in both directions; ${adviseOnNat(network)}`
  return { message: `no reply from the pod network of ${abbreviateList(silent, MAX_NAMED_PEERS)}; ${remedy}` }
}

/** A peer's own fault is not held against the others. Agents of version 0.1 have no probe. */
function answersProbes({ status }: Machine): boolean {
  const condition = findCondition(status?.conditions, NETWORK_READY)
  return condition?.status === 'True' && condition.reason !== 'NotProbed' && !status?.agentVersion?.startsWith('0.1.')
}

function describeTransport({ backend, root }: Network): string {
  if (backend.type === 'host-gw') return `packets for ${root.spec.cidr}`
  return `UDP port ${tunnelPort(backend)}`
}

function adviseOnNat({ backend }: Network): string {
  return backend.type === 'wireguard'
    ? 'list a host behind 1:1 NAT as HOST,address=PUBLIC-IP'
    : 'a machine behind NAT needs WireGuard: run "flotilla network set wireguard"'
}

function pending(name: string): Fault {
  return { message: `the probe of ${name} has no result yet; run "flotilla why machine/${name}"` }
}

function notChecked(error: unknown): Fault {
  return { message: `it could not be checked: ${errorMessage(error)}` }
}
