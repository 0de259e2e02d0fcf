/** The `wireguard` backend's part of a round. */

import { ROTATE_KEY_ANNOTATION } from '../../../crds/keys/network.ts'
import { addressText } from '../../../crds/subnet/ipv4-range.ts'
import type { Subnet } from '../../../crds/subnet/subnet.ts'
import type { Lease, Network, SubnetAnalysis } from '../../../lib/domain/network/subnet-network.ts'
import {
  isValidEndpoint,
  readWireguard,
  sessionsOf,
  type WireguardPeer,
} from '../../../lib/domain/network/wireguard.ts'
import { bracketed } from '../../../lib/http/host.ts'
import { tunnelOf, type Uplink } from '../mesh.ts'
import type { TunnelHosts } from '../names.ts'
import { ensureDevice } from './device.ts'
import { ensureKey } from './key.ts'
import type { WireguardMonitor } from './monitor.ts'
import { buildPeers } from './plan.ts'

export interface WireguardDeps {
  readonly machineName: string
  readonly machineID: string
  readonly dataDir: string
  /** The advertised address. */
  readonly address?: string | undefined
  readonly wireguard: WireguardMonitor
}

interface WireguardInput {
  readonly network: Network
  readonly localLease: Lease
  readonly leases: readonly Lease[]
  readonly uplink: Uplink
}

export interface WireguardResult {
  readonly peers: readonly WireguardPeer[]
  /** For the machine's lease. */
  readonly published: Subnet['spec']['wireguard']
  /** Set if the machine cannot encrypt. */
  readonly error?: Error
}

/** Runs `program` even if WireGuard cannot be set up, to remove the unencrypted paths. Rejects only if that fails. */
export async function setUpWireguard(
  { machineName, machineID, dataDir, address, wireguard }: WireguardDeps,
  { network, localLease: { subnet }, leases, uplink }: WireguardInput,
  program: (hasDevice: boolean) => Promise<void>,
): Promise<WireguardResult> {
  const { port } = tunnelOf(network)
  const peers = readWireguard(network, leases).peers.filter((peer) => peer.subnet.spec.machineName !== machineName)
  let published = subnet.spec.wireguard
  let programming: Promise<void> | undefined
  try {
    const rotations = [network.root, subnet].map(({ metadata }) => metadata.annotations?.[ROTATE_KEY_ANNOTATION])
    const key = await ensureKey(dataDir, [machineName, machineID, subnet.metadata.name, ...rotations])
    const endpoints = [...new Set([address ?? '', uplink.address, uplink.ipv6 ?? ''])]
      .map((host) => `${bracketed(host)}:${port}`)
      .filter((endpoint) => isValidEndpoint(endpoint, network))
    published = { publicKey: key.publicKey, endpoints }
    const isNew = await ensureDevice()
    // The device must be up before it gets its port, or wireguard-go does not report that the port is in use.
    programming = program(true)
    await programming.catch(() => undefined)
    const isUsable = (endpoint: string) => Boolean(endpoint.startsWith('[') ? uplink.ipv6 : uplink.address)
    const wanted = buildPeers(sessionsOf(subnet), peers, isUsable, wireguard.peers())
    await wireguard.configure({ ...key, port, peers: wanted }, isNew)
    await programming
    return { peers, published }
  } catch (cause) {
    await (programming ?? program(false))
    const message = `cannot set up WireGuard, so traffic to other machines is blocked: ${(cause as Error).message}`
    return { peers, published, error: new Error(message) }
  }
}

export function tunnelHostsOf({ network, leases }: SubnetAnalysis, localMachine: string): TunnelHosts | undefined {
  if (network?.backend.type !== 'wireguard') return undefined
  const addresses = new Map<string, string>()
  for (const { subnet, range } of leases)
    if (subnet.spec.machineName) addresses.set(subnet.spec.machineName, addressText(range.first))
  return { localMachine, ranges: network.ranges, addresses }
}
