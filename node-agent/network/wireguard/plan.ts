/** Plans the arguments of `wg set`. Only peers that differ are named, because `wg syncconf` drops packets. Pure. */
import {
  findRelay,
  isDirect,
  type Sessions,
  type WireguardPeer,
  ZERO_KEY,
} from '../../../lib/domain/network/wireguard.ts'
import type { Key } from './key.ts'

export interface PeerConfig {
  /** The name of its lease. */
  readonly name: string
  /** The address of its device. */
  readonly address: string
  /** Tried in turn until one answers. */
  readonly endpoints: readonly string[]
  /** Its own range and those that it relays. Empty for a relayed peer, which stays configured to retry the direct path. */
  readonly allowedIPs: readonly string[]
  /** This machine's lease lists it as disconnected. */
  readonly isDisconnected: boolean
}

export interface DeviceConfig extends Key {
  readonly port: number
  /** By public key. */
  readonly peers: ReadonlyMap<string, PeerConfig>
}

export interface ObservedPeer {
  readonly endpoint: string | undefined
  readonly allowedIPs: readonly string[]
  /** In seconds since the epoch; 0 if there has been none. */
  readonly handshakeAtS: number
  readonly receivedBytes: number
}

export interface ObservedDevice {
  readonly publicKey: string
  readonly port: number
  readonly peers: ReadonlyMap<string, ObservedPeer>
}

/** Keeps NAT mappings open, also while the agent is down. */
const KEEPALIVE_S = '5'

/** `isUsable` tests whether this machine has an endpoint's address family. */
export function buildPeers(
  own: Sessions,
  others: readonly WireguardPeer[],
  isUsable: (endpoint: string) => boolean,
  previous?: DeviceConfig['peers'],
): DeviceConfig['peers'] {
  const allowed = new Map(others.map((peer) => [peer, [] as string[]]))
  for (const peer of others) {
    const nextHop = isDirect(own, peer)
      ? peer
      : (findRelay(own, peer, others) ?? findLastHop(own, peer, others, previous))
    allowed.get(nextHop ?? peer)?.push(peer.subnet.spec.cidr)
  }
  const peers = new Map<string, PeerConfig>()
  allowed.forEach((allowedIPs, { name, publicKey, address, endpoints }) => {
    const isDisconnected = own.disconnected?.has(name) ?? false
    peers.set(publicKey, { name, address, endpoints: endpoints.filter(isUsable), allowedIPs, isDisconnected })
  })
  return peers
}

/**
 * A peer without any path keeps its next hop, so that traffic resumes with the next handshake and does not wait for
 * the leases. After this machine has restarted, only its own last report shows which hop that was.
 */
function findLastHop(
  own: Sessions,
  peer: WireguardPeer,
  others: readonly WireguardPeer[],
  previous: DeviceConfig['peers'] | undefined,
): WireguardPeer | undefined {
  const { cidr } = peer.subnet.spec
  if (previous) return others.find(({ publicKey }) => previous.get(publicKey)?.allowedIPs.includes(cidr))
  if (!own.disconnected?.has(peer.name)) return peer
  return others.find((relay) => !own.disconnected?.has(relay.name) && isDirect(relay, peer))
}

/** `current` is the device as it was read, or as it was last written. The private key is read from standard input. */
export function planDevice(
  wanted: DeviceConfig,
  current: ObservedDevice | DeviceConfig,
  activity?: ReadonlyMap<string, Activity>,
): string[] {
  const args = [
    ...(current.publicKey === wanted.publicKey ? [] : ['private-key', '/dev/stdin']),
    ...(current.port === wanted.port ? [] : ['listen-port', String(wanted.port)]),
  ]
  const routed = new Set<string>()
  for (const [key, peer] of wanted.peers) {
    for (const range of peer.allowedIPs) routed.add(range)
    const before = current.peers.get(key)
    args.push(...(before ? updatePeer(key, peer, before, activity?.get(key)) : addPeer(key, peer, peer.endpoints[0])))
  }
  const unused: string[] = []
  for (const [key, { allowedIPs }] of current.peers)
    if (wanted.peers.has(key)) unused.push(...allowedIPs.filter((range) => !routed.has(range)))
    else args.push('peer', key, 'remove')
  // Rewriting a relay's list would interrupt its other ranges, but a range that is assigned elsewhere just leaves it.
  if (unused.length > 0) args.push('peer', ZERO_KEY, 'allowed-ips', unused.join(), 'peer', ZERO_KEY, 'remove')
  return args
}

function addPeer(key: string, { allowedIPs }: PeerConfig, endpoint: string | undefined): string[] {
  const settings = ['allowed-ips', allowedIPs.join(), 'persistent-keepalive', KEEPALIVE_S]
  return ['peer', key, ...(endpoint ? ['endpoint', endpoint] : []), ...settings]
}

/** Keeps the endpoint that WireGuard has learned from the peer's packets, unless the peer has moved. */
function updatePeer(key: string, peer: PeerConfig, before: ObservedPeer | PeerConfig, activity?: Activity): string[] {
  const { allowedIPs, endpoints } = peer
  const hasMoved = 'endpoints' in before && before.endpoints.some((endpoint) => !endpoints.includes(endpoint))
  // Without a session, WireGuard would try the new endpoint only with its next retry.
  if (hasMoved && activity?.receivedBytes === 0) return ['peer', key, 'remove', ...addPeer(key, peer, endpoints[0])]
  const changes = [
    ...(hasMoved && endpoints[0] ? ['endpoint', endpoints[0]] : []),
    ...(allowedIPs.every((range) => before.allowedIPs.includes(range)) ? [] : ['allowed-ips', allowedIPs.join()]),
  ]
  return changes.length > 0 ? ['peer', key, ...changes] : changes
}

export interface Activity {
  readonly receivedBytes: number
  /** Consecutive polls in which nothing arrived from the peer. */
  readonly silentPolls: number
  /** Its last session used a published endpoint, so this machine can initiate the next one. */
  readonly wasReachable?: boolean
}

const RESET_AFTER_POLLS = 3
/** Leaves time for a second handshake, which WireGuard sends after 5 s. */
export const DISCONNECTED_AFTER_POLLS = 4
const POLLS_PER_ENDPOINT = 2
/** For this long, a reachable peer gets a handshake with every poll instead of WireGuard's own, every 5 s. */
const FAST_RETRY_POLLS = 30
/** WireGuard's REJECT_AFTER_TIME. */
const SESSION_LIFETIME_S = 180

/**
 * Recreates silent peers, which starts a handshake at once. WireGuard alone keeps using a session that a restarted peer
 * has forgotten for up to two minutes, and never tries a second endpoint.
 */
export function planRecovery(
  wanted: DeviceConfig,
  seen: ObservedDevice,
  before: ReadonlyMap<string, Activity>,
  nowS: number,
): { readonly args: readonly string[]; readonly activity: ReadonlyMap<string, Activity> } {
  const args: string[] = []
  const activity = new Map<string, Activity>()
  for (const [key, peer] of wanted.peers) {
    const { endpoint, handshakeAtS = 0, receivedBytes = 0 } = seen.peers.get(key) ?? {}
    const hasSession = handshakeAtS > 0
    const silentPolls = countSilence(peer, { handshakeAtS, receivedBytes }, before.get(key), nowS)
    const next = peer.endpoints[(peer.endpoints.indexOf(endpoint ?? '') + 1) % peer.endpoints.length] ?? endpoint
    const wasReachable = hasSession ? peer.endpoints.includes(endpoint ?? '') : before.get(key)?.wasReachable === true
    const triesNext = !hasSession && next !== endpoint && silentPolls % POLLS_PER_ENDPOINT === 0
    const isReset = hasSession
      ? silentPolls >= RESET_AFTER_POLLS
      : triesNext || (wasReachable && silentPolls <= FAST_RETRY_POLLS)
    if (isReset) args.push('peer', key, 'remove', ...addPeer(key, peer, triesNext ? next : endpoint))
    activity.set(key, { receivedBytes: isReset ? 0 : receivedBytes, silentPolls, wasReachable })
  }
  return { args, activity }
}

function countSilence(
  { allowedIPs, isDisconnected }: PeerConfig,
  { handshakeAtS, receivedBytes }: Pick<ObservedPeer, 'handshakeAtS' | 'receivedBytes'>,
  before: Activity | undefined,
  nowS: number,
): number {
  const last = before ?? { receivedBytes: 0, silentPolls: isDisconnected ? DISCONNECTED_AFTER_POLLS : 0 }
  // A relayed peer cannot be pinged directly, so only its handshakes show that the direct path works.
  const isFresh = allowedIPs.length === 0 && nowS - handshakeAtS < SESSION_LIFETIME_S
  return handshakeAtS > 0 && (isFresh || receivedBytes !== last.receivedBytes) ? 0 : last.silentPolls + 1
}
