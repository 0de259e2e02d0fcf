/** One round of the machine's network: observe the kernel, plan, apply. Running it twice changes nothing. */

import { isDeepStrictEqual } from 'node:util'
import type { Logger } from 'pino'
import { APPLIED_BACKEND, BOOT_ANNOTATION, HOST_ADDRESSES, WIREGUARD_SUPPORT } from '../../crds/keys/network.ts'
import { contains, type Ipv4Range, parseAddress, parseRange, rangeText } from '../../crds/subnet/ipv4-range.ts'
import type { Subnet } from '../../crds/subnet/subnet.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import { formatBackend } from '../../lib/domain/network/backend.ts'
import { formatBoot } from '../../lib/domain/network/boot.ts'
import {
  gatewayOf,
  type Lease,
  type Network,
  readSubnets,
  type SubnetAnalysis,
} from '../../lib/domain/network/subnet-network.ts'
import { hasCurrentAgent, SUPPORTED } from '../../lib/domain/network/wireguard.ts'
import { readBootID, readBootTimeMs, readInitStartTicks } from '../../lib/os/boot.ts'
import { type Lock, tryLock } from '../../lib/os/socket-lock.ts'
import { abbreviateList } from '../../lib/util/text.ts'
import type { Checkpoint } from '../last-known.ts'
import type { WarnOnce } from '../warn-once.ts'
import { createCheckpointSaver } from './checkpoint.ts'
import { splitRange } from './docker/settings.ts'
import { syncAcceptRules, syncIpv6Rules } from './firewall.ts'
import { syncFirewalld } from './firewalld.ts'
import { apply, type Kernel, observe, PeerRejectedError, watchKernel, withIpv6 } from './kernel.ts'
import { allowForwarding, enableMtuProbing } from './kernel-settings.ts'
import { acquireLease, type LeaseDeps, type LeaseReport, leaseOf, publishLease, releaseLeases } from './lease.ts'
import {
  buildMesh,
  dockerMtuOf,
  findRangeConflict,
  type Mesh,
  mtuOf,
  NO_MESH,
  tunnelOf,
  type Uplink,
  vtepMac,
} from './mesh.ts'
import { DOCKER_BRIDGE, isDockerBridge, probeAddressOf, type TunnelHosts } from './names.ts'
import { copyNftToMemory } from './nft.ts'
import { findDeviceConflict, plan } from './plan.ts'
import type { ProbeTarget } from './probe/peers.ts'
import type { NetworkState } from './probe/verdict.ts'
import type { ServiceNetwork } from './service-overlap.ts'
import { parseSubnetEnvRange, readSubnetEnv, subnetEnvText, writeSubnetEnv } from './subnet-env.ts'
import type { Table } from './table.ts'
import { tearDownNetwork } from './teardown.ts'
import { findMissingTool } from './wireguard/device.ts'
import { setUpWireguard, tunnelHostsOf, type WireguardDeps } from './wireguard/index.ts'

/** This machine's pod range. */
export interface LocalRange {
  /** 10.244.34.0/24 */
  readonly range: string
  /** 10.244.34.1 */
  readonly gateway: string
  readonly mtu: number
  readonly dnsAddress: string
  /** The part of the range that Docker's default bridge has, or is going to have. */
  readonly docker?: string
  /** The MTU for Docker's default bridge, if it differs from `mtu`. */
  readonly dockerMtu?: number
}

export interface ReconcilerDeps extends LeaseDeps, WireguardDeps {
  readonly client: LeaseDeps['client'] & Pick<ApiClient, 'reconnect'>
  readonly isTemporary?: boolean | undefined
  readonly dockerOverlay?: boolean | undefined
  readonly log: Logger
  readonly warnOnce: WarnOnce
  readonly checkpoint: Checkpoint<readonly Readonly<Subnet>[]>
  readonly table: Table
  readonly subnets: () => readonly Readonly<Subnet>[]
  readonly services: () => ServiceNetwork
  readonly onLocalRange: () => void
  readonly onTunnelHosts: () => void
  /** Called when the agent's kernel state may have changed. */
  readonly onKernelChange: () => void
}

export interface Reconciler {
  /** Resolves with undefined if the fleet has no pod network. Rejects if it cannot be set up on this machine. */
  reconcile(signal: AbortSignal): Promise<NetworkState | undefined>
  /** Throws if the last round had to leave out another machine. */
  throwIfPeerRejected(): void
  localRange(): LocalRange | undefined
  /** The ranges of the whole pod network. */
  ranges(): readonly Ipv4Range[]
  probeTarget(): ProbeTarget | undefined
  tunnelHosts(): TunnelHosts | undefined
  stop(): Promise<void>
}

const PUBLISH_RETRY_MS = 2_000
const NO_IPV4 = 'this machine has no IPv4 address; only the wireguard backend works over IPv6'

export function createReconciler(deps: ReconcilerDeps): Reconciler {
  const { table } = deps
  const membership = createMembership(deps)
  let own: LocalRange | undefined
  let state: NetworkState | undefined
  let probeTarget: ProbeTarget | undefined
  let ranges: readonly Ipv4Range[] = []
  let tunnelHosts: TunnelHosts | undefined
  const saveCheckpoint = createCheckpointSaver(deps, membership.isHeld)
  let peerError: PeerRejectedError | undefined
  let address: string | undefined
  let retry: NodeJS.Timeout | undefined
  /** The machine's last range, in which containers may still have addresses. */
  let before: string | undefined
  const setOwn = (next: LocalRange | undefined): void => {
    if (isDeepStrictEqual(own, next)) return
    own = next
    before = next?.range ?? before
    deps.onLocalRange()
  }
  const leave = async (signal: AbortSignal): Promise<void> => {
    // A leftover checkpoint means that the network was removed while the agent was down.
    if (!membership.isHeld() && (await deps.checkpoint.read()) === undefined) return
    probeTarget = undefined
    setOwn(undefined)
    state = undefined
    await membership.end()
    await deps.wireguard.configure(undefined)
    await tearDownNetwork(table, deps.services().dnsAddress, deps.dataDir)
    await releaseLeases(deps, deps.subnets(), signal)
    await deps.checkpoint.remove()
  }
  return {
    throwIfPeerRejected: () => {
      if (peerError) throw peerError
    },
    localRange: () => own,
    ranges: () => ranges,
    probeTarget: () => probeTarget,
    // The ingress proxy can be updated before the first round.
    tunnelHosts: () => (state ? tunnelHosts : tunnelHostsOf(readSubnets(deps.subnets()), deps.machineName)),
    reconcile: async (signal) => {
      peerError = undefined
      const analysis = readSubnets(deps.subnets())
      if (analysis.root === undefined) {
        await leave(signal)
        return undefined
      }
      const network = networkOf(analysis)
      ranges = network.ranges
      const formerHosts = tunnelHosts
      tunnelHosts = tunnelHostsOf(analysis, deps.machineName)
      if (!isDeepStrictEqual(tunnelHosts, formerHosts)) deps.onTunnelHosts()
      await membership.begin()
      const joined = await joinNetwork({ deps, analysis, network, before }, signal)
      if (joined === undefined) return state
      state = joined.state
      peerError = joined.peerError
      probeTarget = joined.probeTarget
      setOwn(joined.localRange)
      // Connections from the old address would hang until they time out, while peers wait for the new one.
      if (address !== undefined && address !== joined.address) deps.client.reconnect()
      address = joined.address
      await saveCheckpoint(network, analysis.leases.length, signal)
      clearTimeout(retry)
      if (!(await attempt(deps, publishLease(deps, joined.lease, joined.report, signal))))
        retry = setTimeout(deps.onKernelChange, PUBLISH_RETRY_MS).unref()
      if (joined.error) throw joined.error
      return state
    },
    stop: async () => {
      const wasHeld = membership.isHeld()
      await membership.end()
      if (wasHeld && own) await attempt(deps, deps.checkpoint.save(deps.subnets(), true))
      if (wasHeld && deps.isTemporary) await tearDownNetwork(table, deps.services().dnsAddress, deps.dataDir)
    },
  }
}

/** The network works even if this fails, and the next round retries. Resolves with whether it succeeded. */
async function attempt({ log }: ReconcilerDeps, work: Promise<unknown>): Promise<boolean> {
  try {
    await work
    return true
  } catch (error) {
    log.debug({ err: error }, 'failed to renew the subnet lease or to checkpoint Subnets')
    return false
  }
}

function networkOf({ root, network, faults }: SubnetAnalysis): Network {
  if (network) return network
  const name = root?.metadata.name ?? ''
  throw new Error(`Subnet ${name}: ${faults.get(name)?.message}`)
}

/** Holds the lock that lets only one agent manage the machine's network, and monitors the kernel meanwhile. */
function createMembership({ onKernelChange, table, warnOnce }: ReconcilerDeps) {
  let held: { readonly lock: Lock; readonly following: Promise<void>; readonly ending: AbortController } | undefined
  return {
    isHeld: () => held !== undefined,
    begin: async (): Promise<void> => {
      if (held) return
      if (process.getuid?.() !== 0) throw new Error('the agent must run as root to set up the pod network')
      const lock = await tryLock('network') // scoped to the network namespace
      if (lock === undefined) throw new Error('another agent already manages the pod network of this machine')
      const ending = new AbortController()
      held = { lock, ending, following: watchKernel(onKernelChange, table.onMonitorLine, ending.signal) }
      copyNftToMemory().catch((error: unknown) =>
        warnOnce('cannot copy nft to memory; Service rules will not be updated if the root disk fails', error),
      )
    },
    end: async (): Promise<void> => {
      const before = held
      held = undefined
      before?.ending.abort()
      await before?.following
      await before?.lock.release()
    },
  }
}

interface Round {
  readonly deps: ReconcilerDeps
  readonly analysis: SubnetAnalysis
  readonly network: Network
  readonly before: string | undefined
}

interface JoinedNetwork {
  readonly localRange: LocalRange
  readonly state: NetworkState
  readonly probeTarget: ProbeTarget
  /** That of the uplink. */
  readonly address: string | undefined
  readonly lease: Lease
  readonly report: LeaseReport
  /** Set if only the traffic within the machine works. */
  readonly error: Error | undefined
  readonly peerError: PeerRejectedError | undefined
}

/** Returns undefined while the machine has no range; the new Subnet triggers the next round. */
async function joinNetwork(
  { deps, analysis, network, ...round }: Round,
  signal: AbortSignal,
): Promise<JoinedNetwork | undefined> {
  const { machineName, machineID, address } = deps
  const kernel = await observe(tunnelOf(network).name, address)
  const before = round.before ?? parseSubnetEnvRange(await readSubnetEnv())
  const lease = leaseOf(analysis, machineName, before)
  const ownRange = lease?.range ?? parseRange(before ?? '')
  const bridge = kernel.usedRanges.find(
    ({ link, range }) => link === DOCKER_BRIDGE && ownRange && contains(ownRange, range),
  )
  // With the overlay, Docker's bridge is about to leave any other range.
  const usedRanges = kernel.usedRanges.filter(
    (each) => each !== bridge && !(deps.dockerOverlay && each.link === DOCKER_BRIDGE),
  )
  const isEncrypted = network.backend.type === 'wireguard'
  const found = isEncrypted ? await withIpv6(kernel.uplink, address) : kernel.uplink
  const uplink = uplinkOf(network, { ...kernel, uplink: found, usedRanges })
  const mac = vtepMac(machineName, machineID)
  const ends = { ...addressesOf(uplink, address), vtepMAC: mac }
  if (lease === undefined) {
    await acquireLease(deps, ends, before, signal)
    return undefined
  }
  const range = rangeText(lease.range)
  const shared = bridge?.range ?? (deps.dockerOverlay ? splitRange(range)?.docker : undefined)
  const docker = shared && rangeText(shared)
  const { cidr, dnsAddress, exempt, localHosts } = deps.services()
  const input = { network, localLease: lease, leases: analysis.leases, uplink, publicIP: ends.publicIP }
  const mesh = buildMesh({ ...input, mac, docker, services: { cidr, dnsAddress, exempt } })
  let peerError: PeerRejectedError | undefined
  const programMesh = async (hasDevice: boolean): Promise<void> => {
    peerError = await program(deps, hasDevice ? mesh : { ...NO_MESH, ranges: mesh.ranges }, kernel, uplink)
  }
  const wireguard = isEncrypted ? await setUpWireguard(deps, input, programMesh) : undefined
  if (!isEncrypted) await deps.wireguard.configure(undefined).then(() => programMesh(true))
  const [mtu, dockerMtu] = [mtuOf(network, uplink), dockerMtuOf(network, uplink)]
  const isMasqueraded = mesh.ranges?.isMasqueraded === true
  await writeSubnetEnv(subnetEnvText({ network: network.range, own: lease.range, mtu, isMasqueraded }))
  const peers = wireguard?.peers ?? analysis.leases.filter((other) => mesh.routes.has(rangeText(other.range)))
  const disconnected = deps.wireguard.disconnected()
  return {
    localRange: {
      range,
      gateway: gatewayOf(lease.range),
      mtu,
      dnsAddress,
      ...(docker && { docker }),
      ...(dockerMtu !== mtu && { dockerMtu }),
    },
    state: stateOf(range, mesh, isDockerBridge(uplink.link) && uplink.address !== address),
    probeTarget: { range, mtu, dnsAddress, isRouted: isMasqueraded, ...probedPeers(network, lease, peers, mesh) },
    address: uplink.address || uplink.ipv6,
    lease,
    report: {
      spec: { ...ends, backend: { type: network.backend.type }, wireguard: wireguard?.published },
      annotations: {
        [HOST_ADDRESSES]: localHosts.join(',') || undefined,
        [BOOT_ANNOTATION]: formatBoot(lease.subnet, `${readBootID()}/${readInitStartTicks()}`, readBootTimeMs()),
        [WIREGUARD_SUPPORT]: findMissingTool() ?? SUPPORTED,
        [APPLIED_BACKEND]: formatBackend(network.backend),
      },
      // A restarted agent leaves its last report in place until it has a new one.
      status: isEncrypted && !disconnected ? {} : { wireguard: disconnected && { disconnected: [...disconnected] } },
    },
    error: wireguard?.error,
    peerError,
  }
}

/** An advertised address that is on no interface is translated by 1:1 NAT. */
function addressesOf({ address }: Uplink, advertised = ''): Pick<Subnet['spec'], 'publicIP' | 'privateIP'> {
  const isTranslated = advertised !== address && parseAddress(advertised) !== undefined
  return {
    publicIP: isTranslated ? advertised : address || undefined,
    privateIP: (isTranslated && address) || undefined,
  }
}

/** The machines with a route, ordered by range and starting after this one. */
function probedPeers(
  network: Network,
  own: Lease,
  routed: readonly Lease[],
  { routes, ranges }: Mesh,
): Pick<ProbeTarget, 'peers' | 'transport'> {
  const distance = ({ range }: Lease) => (range.first - own.range.first) >>> 0
  const peers = routed
    .toSorted((one, other) => distance(one) - distance(other))
    .map(({ subnet, range }) => ({
      name: subnet.spec.machineName ?? '',
      address: probeAddressOf(range),
      answersLargePackets: hasCurrentAgent(subnet),
    }))
    .filter(({ name }) => name !== '')
  const isTunneled = ranges?.wireguard || [...routes.values()].some(({ onlink }) => onlink)
  const forwarded = `forwarded traffic of ${rangeText(network.range)}`
  return { peers, transport: isTunneled ? `UDP port ${tunnelOf(network).port} and ${forwarded}` : forwarded }
}

function uplinkOf(network: Network, kernel: Kernel): Uplink {
  const { uplink, usedRanges } = kernel
  if (uplink === undefined) throw new Error(NO_IPV4)
  const isTunnelled = network.backend.type === 'vxlan'
  const why =
    findRangeConflict(network, usedRanges) ?? (isTunnelled ? findDeviceConflict(tunnelOf(network), kernel) : undefined)
  if (why !== undefined) throw new Error(why)
  return uplink
}

async function program(
  { log, warnOnce, table }: ReconcilerDeps,
  mesh: Mesh,
  kernel: Kernel,
  { link }: Uplink,
): Promise<PeerRejectedError | undefined> {
  const steps = plan(mesh, kernel)
  const { all = [], isMasqueraded, wireguard, vxlan } = mesh.ranges ?? {}
  if (isMasqueraded) await allowForwarding()
  if (mesh.ranges) await enableMtuProbing().catch((error: unknown) => warnOnce('failed to enable MTU probing', error))
  const syncTable = () => table.syncRules(mesh.ranges, mesh.vteps, mesh.forwarders)
  // Plain text is blocked before the routes of another backend are removed, and VXLAN is filtered before its port opens.
  // An error here recurs below.
  const early = wireguard || vxlan ? await syncTable().catch(() => undefined) : undefined
  let peerError: PeerRejectedError | undefined
  const count = await apply(steps).catch((error: unknown) => {
    if (!(error instanceof PeerRejectedError)) throw error
    peerError = error
    return 0
  })
  const rules = [...(early ?? (await syncTable())), ...(await syncAcceptRules(mesh))]
  if (wireguard || kernel.wireguard) rules.push(...(await syncIpv6Rules(wireguard?.port)))
  // firewalld may be starting or reloading. If it keeps blocking pods, the probe reports that and asks for another round.
  await syncFirewalld(all, wireguard && { link, port: wireguard.port }).then(
    (changes) => rules.push(...changes),
    (error: unknown) => warnOnce('cannot add the pod network to firewalld', error),
  )
  if (count + rules.length === 0) return peerError
  const [first] = [...steps.prepare, ...steps.forward, ...steps.finish, ...rules]
  log.info({ changes: count + rules.length, first }, 'network set up')
  return peerError
}

const MAX_NAMED = 3

/** `isIsolated`: the machine's only IPv4 address is that of a Docker bridge, which suffices for its own pods. */
function stateOf(range: string, { unreachable, routes, device, wireguard }: Mesh, isIsolated: boolean): NetworkState {
  if (isIsolated && !wireguard && routes.size > 0) return { isReady: false, message: NO_IPV4 }
  if (unreachable.length === 0) return { isReady: true, message: `has ${range}` }
  const message = `cannot reach ${abbreviateList(unreachable, MAX_NAMED, '; ')}`
  // The default reason would turn pods and traffic away. With host-gw, a machine without any route may be the cause.
  const isInNetwork = device !== undefined || routes.size > 0
  return { isReady: false, message, ...(isInNetwork && { reason: 'PeerLeaseUnusable' }) }
}
