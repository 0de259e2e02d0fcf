/**
 * The etcd v2 listener for containers. etcd v2 has no authentication by default, so it accepts only this host, its
 * `docker run` containers, and its pods in namespaces that an administrator has annotated.
 */
import { type NetworkInterfaceInfo, networkInterfaces } from 'node:os'
import type { Logger } from 'pino'
import { ETCD_V2_ANNOTATION } from '../../crds/keys/access.ts'
import { Namespace } from '../../crds/kubernetes/index.ts'
import { contains, parseEnclosingRange, parseRange } from '../../crds/subnet/ipv4-range.ts'
import type { ApiReader } from '../../lib/client/client.ts'
import { createInformer } from '../../lib/client/informer.ts'
import { runOrThrow } from '../../lib/os/command.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { BRIDGE, DOCKER_BRIDGE, isDockerBridge } from '../network/names.ts'
import type { ObservedPod } from '../pods/observed-pod.ts'
import type { Guard } from './forward.ts'
import { type Address, ETCD_CLIENT_PORT } from './server-settings.ts'

const SYNC_TIMEOUT_MS = 10_000

export interface BridgeOptions {
  readonly client: ApiReader
  /** The machine's address; empty until it is known. */
  readonly address: () => string
  readonly pods: () => readonly ObservedPod[]
  readonly log: Logger
}

interface Link {
  readonly ifname?: string
  readonly addr_info?: readonly { readonly local?: string }[]
}

/** Uses `ip`, because Node.js omits a bridge that has no container yet. */
export async function bridgeAddresses(ports: readonly number[], machineAddress: string): Promise<Address[]> {
  const links = JSON.parse(await runOrThrow('ip', ['-4', '-json', 'address', 'show'])) as readonly Link[]
  const hosts = (link: Link) => link.addr_info?.flatMap(({ local }) => local ?? []) ?? []
  const bridges = links.filter(({ ifname }) => ifname === DOCKER_BRIDGE || ifname === BRIDGE).flatMap(hosts)
  // The advertised address may be translated, and then belongs to no link.
  const own = links
    .filter(({ ifname }) => ifname !== 'lo')
    .flatMap(hosts)
    .filter((host) => host === machineAddress)
  // A host can become a server at any time, and its etcd then listens on the machine's address.
  return ports.flatMap((port) =>
    [...bridges, ...(port === ETCD_CLIENT_PORT ? [] : own)].map((host) => ({ host, port })),
  )
}

type Interfaces = Readonly<Record<string, readonly Pick<NetworkInterfaceInfo, 'address' | 'cidr'>[] | undefined>>

/** Where a TCP connection from `address` comes from. Replies follow the same routes, so it cannot be spoofed. Pure. */
export function originOf(address: string, interfaces: Interfaces): 'host' | 'docker' | 'pod' | undefined {
  const source = parseRange(`${address}/32`)
  const all = Object.entries(interfaces).flatMap(([link, entries = []]) => entries.map((entry) => ({ ...entry, link })))
  if (all.some((entry) => entry.address === address)) return 'host'
  const links = all.flatMap(({ cidr, link }) => {
    const range = parseEnclosingRange(cidr ?? '')
    return range && source && contains(range, source) ? [link] : []
  })
  if (links.includes(BRIDGE)) return 'pod'
  return links.length > 0 && links.every(isDockerBridge) ? 'docker' : undefined
}

export function createBridgeGuard({ client, pods, log }: BridgeOptions, signal: AbortSignal): Guard {
  const namespaces = createInformer({ client, kind: Namespace, log })
  let isWatching = false
  const isAllowed = async (name: string): Promise<boolean> => {
    if (!isWatching) void namespaces.start(signal) // most machines never see a request from a pod
    isWatching = true
    await withDeadline(signal, SYNC_TIMEOUT_MS, () => namespaces.ready)
    return namespaces.get(name)?.metadata.annotations?.[ETCD_V2_ANNOTATION] === 'true'
  }
  return (address) => {
    const origin = originOf(address, networkInterfaces())
    if (origin === undefined) return undefined
    return async () => {
      const pod = pods().find(({ sandboxes }) => sandboxes.some((sandbox) => sandbox.address === address))
      if (pod === undefined)
        return origin === 'pod' ? `${address} is not the address of a pod on this machine` : undefined
      if (await isAllowed(pod.namespace)) return undefined
      const command = `kubectl annotate namespace ${pod.namespace} ${ETCD_V2_ANNOTATION}=true`
      return `pods of the namespace ${pod.namespace} may not use etcd v2; an administrator can allow it: ${command}`
    }
  }
}
