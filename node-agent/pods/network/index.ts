/**
 * Connects pods to the pod network. Docker starts a sandbox without a network, and the agent gives it its address and
 * interface. The address is a label of the sandbox, so Docker's list is the only record of the addresses in use.
 */
import { isDeepStrictEqual } from 'node:util'
import type { Logger } from 'pino'
import { LABEL } from '../../../crds/keys/containers.ts'
import { isComposeObject } from '../../../crds/kubernetes/compose-labels.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { type Ipv4Range, parseEnclosingRange } from '../../../crds/subnet/ipv4-range.ts'
import { limiter } from '../../../lib/async/limiter.ts'
import { isTerminal } from '../../../lib/domain/workloads/pod-state.ts'
import { uidOf } from '../../bound-objects.ts'
import type { MachineNetwork, OwnRange } from '../../network/index.ts'
import type { HostPort, Protocol } from '../../services/endpoints.ts'
import type { MachineServices } from '../../services/index.ts'
import { createWarnOnce } from '../../warn-once.ts'
import type { Engine, EngineContainer } from '../engine.ts'
import { hostPortsOf } from '../host-ports.ts'
import { isRunning, type ObservedPod } from '../observed-pod.ts'
import { nextAddress, podSubnet } from './addresses.ts'
import {
  attach,
  bridgeIdentity,
  bridgePorts,
  bridgeSubnet,
  ensureBridge,
  hasLink,
  linkOf,
  removeDockerNetwork,
  setMtu,
} from './links.ts'
import { listenOnHostPort } from './port-listeners.ts'

export interface PodNetworkOptions {
  readonly engine: Pick<Engine, 'docker'>
  readonly network: Pick<MachineNetwork, 'localRange'> & Partial<Pick<MachineNetwork, 'dockerSettled'>>
  readonly services: Partial<Pick<MachineServices, 'forwardHostPorts'>>
  readonly log: Logger
  /** Releases the sockets of host ports. Forwarding by the kernel continues. */
  readonly signal: AbortSignal
}

export interface PodNetwork {
  /**
   * Reserves the host ports and an address for the pod's next sandbox, and resolves with the address in CIDR notation.
   * Undefined if the machine is not in a pod network.
   */
  allocate(pod: Readonly<Pod>): Promise<string | undefined>
  /** Resolves when the running sandbox has its interface. */
  connect(sandbox: EngineContainer): Promise<void>
  /**
   * Call with every listing. Releases what stopped pods held, and reconnects running ones in the background.
   * `isComplete` is false while `pods` lacks some that the agent has not received again since it started.
   */
  sync(pods: readonly Readonly<Pod>[], observed: ReadonlyMap<string, ObservedPod>, isComplete: boolean): void
}

/** For a pod that is reconnected while the machine's range is unknown. Any backend carries this much. */
const FALLBACK_MTU = 1_280

const cidrOf = (sandbox: EngineContainer): string | undefined => sandbox.labels[LABEL.address]
const withoutPrefix = (cidr: string): string => cidr.split('/')[0] ?? ''

export function createPodNetwork(options: PodNetworkOptions): PodNetwork {
  const { network, services, log } = options
  const warnOnce = createWarnOnce(log)
  /** By pod UID, until a listing shows that the sandbox has run. */
  const reserved = new Map<string, string>()
  const listeners = createListeners(options.signal)
  /** The sandboxes that run or may be starting. */
  let live: readonly EngineContainer[] = []
  let latest: string | undefined
  const inUse = () => [...live.filter(isRunning).flatMap((one) => cidrOf(one) ?? []), ...reserved.values()][0]
  const prepareBridge = createBridgeKeeper(options)
  const { connect, retainOnly } = createConnector(network, prepareBridge)
  return {
    connect,
    async allocate(pod) {
      await network.dockerSettled?.()
      const own = network.localRange()
      if (own === undefined) return undefined
      reserved.delete(uidOf(pod))
      const subnet = await prepareBridge(own, inUse)
      const taken = [...live.flatMap((one) => cidrOf(one) ?? one.address ?? []), ...reserved.values()]
      latest = nextAddress(subnet, new Set(taken.map(withoutPrefix)), latest)
      const cidr = `${latest}/${subnet.length}`
      reserved.set(uidOf(pod), cidr)
      await listeners.hold(uidOf(pod), hostPortsAt(pod, cidr))
      return cidr
    },
    sync(pods, observed, isComplete) {
      live = [...observed.values()].flatMap(({ sandboxes }) =>
        sandboxes.filter((one) => isRunning(one) || one.state === 'created'),
      )
      const active = new Set(pods.filter((pod) => !isTerminal(pod)).map(uidOf))
      for (const [uid, cidr] of reserved)
        if (!active.has(uid) || observed.get(uid)?.sandboxes.some((one) => one.startedAt && cidrOf(one) === cidr))
          reserved.delete(uid)
      retainOnly(new Set(live.map(({ id }) => id)))
      for (const sandbox of live.filter(isRunning))
        connect(sandbox).catch((error: unknown) => log.debug({ err: error, id: sandbox.id }, 'sandbox not connected'))
      const published = new Map<string, HostPort[]>()
      for (const pod of pods) {
        const sandbox = observed.get(uidOf(pod))?.sandboxes.find(isRunning)
        const wanted = hostPortsAt(pod, sandbox && cidrOf(sandbox))
        if (wanted.length > 0) published.set(uidOf(pod), wanted)
      }
      listeners.retainOnly((uid) => published.has(uid) || reserved.has(uid))
      for (const [uid, wanted] of published)
        listeners.hold(uid, wanted).catch((error: unknown) => warnOnce('cannot hold the host ports of a pod', error))
      if (isComplete) services.forwardHostPorts?.([...published.values()].flat())
    },
  }
}

function hostPortsAt(pod: Readonly<Pod>, cidr: string | undefined): HostPort[] {
  if (cidr === undefined) return []
  return hostPortsOf(pod).map(({ hostPort = 0, hostIP, containerPort, protocol }) => ({
    protocol: protocol.toLowerCase() as Protocol,
    port: hostPort,
    ...(hostIP && { hostIP }),
    podAddress: withoutPrefix(cidr),
    containerPort,
    ...(isComposeObject(pod) && { isPublished: true as const }),
  }))
}

/**
 * The returned function resolves with the subnet of the bridge once that is ready. `inUse` gives the address of any pod
 * on it. Without `own`, that address decides. It runs no program while the bridge and the range stay the same.
 */
function createBridgeKeeper({ engine }: PodNetworkOptions) {
  const serialize = limiter(1)
  let ready: { readonly identity: number | undefined; readonly subnet: Ipv4Range } | undefined
  return (own: OwnRange | undefined, inUse: () => string | undefined): Promise<Ipv4Range> =>
    serialize(async () => {
      const known = ready?.identity === bridgeIdentity() ? ready?.subnet : undefined
      // The pods of an older agent have no address label.
      const ofPorts = async () => ((await bridgePorts()).size > 0 ? (known ?? (await bridgeSubnet())) : undefined)
      const current = parseEnclosingRange(inUse() ?? '') ?? (await ofPorts())
      const subnet = own ? podSubnet(own, current) : current
      if (subnet === undefined) throw new Error('the pod sandbox has an invalid address')
      if (isDeepStrictEqual(subnet, known)) return subnet
      if (current === undefined) await removeDockerNetwork(engine.docker)
      await ensureBridge(subnet)
      ready = { identity: bridgeIdentity(), subnet }
      return subnet
    })
}

interface Connection {
  /** That of the bridge. */
  readonly identity: number | undefined
  readonly mtu: number | undefined
  readonly done: Promise<void>
  isPending: boolean
}

/** Connects each sandbox once, and checks it again when the MTU changes or the bridge may have been recreated. */
function createConnector(network: PodNetworkOptions['network'], prepareBridge: ReturnType<typeof createBridgeKeeper>) {
  const connections = new Map<string, Connection>()
  let ports: Promise<ReadonlySet<string>> | undefined
  const ensureAttached = async (sandbox: EngineContainer, cidr: string): Promise<void> => {
    await prepareBridge(undefined, () => cidr)
    if (hasLink(linkOf(sandbox))) {
      ports ??= bridgePorts().finally(() => {
        ports = undefined
      })
      if ((await ports).has(linkOf(sandbox))) return
    }
    await attach(sandbox, cidr, network.localRange()?.mtu ?? FALLBACK_MTU)
  }
  const configure = async (sandbox: EngineContainer, mtu: number | undefined): Promise<void> => {
    const cidr = cidrOf(sandbox)
    if (cidr !== undefined) await ensureAttached(sandbox, cidr)
    if (sandbox.address && mtu) await setMtu(sandbox, mtu)
  }
  return {
    async connect(sandbox: EngineContainer): Promise<void> {
      const [mtu, last, identity] = [network.localRange()?.mtu, connections.get(sandbox.id), bridgeIdentity()]
      if (last?.isPending || (identity !== undefined && last?.identity === identity && last.mtu === mtu))
        return last.done
      const connection = { identity, mtu, isPending: true, done: configure(sandbox, mtu) }
      connections.set(sandbox.id, connection)
      try {
        await connection.done
        connection.isPending = false
      } catch (error) {
        connections.delete(sandbox.id)
        throw error
      }
    },
    retainOnly(ids: ReadonlySet<string>): void {
      for (const id of connections.keys()) if (!ids.has(id)) connections.delete(id)
    },
  }
}

/** The sockets of each pod's host ports. A pod holds all of them or none. */
function createListeners(signal: AbortSignal) {
  const held = new Map<string, { readonly key: string; readonly done: Promise<void>; release(): void }>()
  const retainOnly = (isWanted: (uid: string) => boolean): void => {
    for (const [uid, { release }] of held) if (!isWanted(uid)) release()
  }
  signal.addEventListener('abort', () => retainOnly(() => false), { once: true })
  const hold = async (uid: string, ports: readonly HostPort[]): Promise<void> => {
    const key = JSON.stringify(ports)
    if (held.get(uid)?.key === key) return held.get(uid)?.done
    held.get(uid)?.release()
    if (ports.length === 0 || signal.aborted) return
    const closers: (() => void)[] = []
    const release = (): void => {
      if (held.get(uid)?.release === release) held.delete(uid)
      for (const close of closers.splice(0)) close()
    }
    const listen = async (): Promise<void> => {
      try {
        for (const port of ports) closers.push(await listenOnHostPort(port))
      } finally {
        if (closers.length < ports.length || held.get(uid)?.release !== release) release()
      }
    }
    const done = listen()
    held.set(uid, { key, done, release })
    return done
  }
  return { hold, retainOnly }
}
