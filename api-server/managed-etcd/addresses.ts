/** Chooses where the local member listens and what it advertises, and checks those addresses against this host. */

import { lookup } from 'node:dns/promises'
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, isIPv6, type Server } from 'node:net'
import { bracketed } from '../../lib/http/host.ts'
import { findExternalAddress, findSourceAddress } from '../../lib/os/external-address.ts'
import { formatRejoinCommand } from '../../lib/os/server-service.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import type { MemberFile } from './member.ts'

export interface ListenFlags {
  /** `HOST:PORT`. Port 0 selects a free port, which is then persisted. */
  readonly client?: string | undefined
  readonly peer?: string | undefined
  /** The name or address at which other servers reach this one. Behind NAT, it is not an address of this host. */
  readonly advertise?: string | undefined
  /** The host on which the API server listens. */
  readonly apiHost?: string | undefined
}

export type Addresses = Pick<MemberFile, 'clientListen' | 'peerListen' | 'clientUrl' | 'peerUrl' | 'advertiseHost'>

interface Endpoint {
  readonly listen: string
  readonly url: string
}

interface HostChoice {
  /** The host to advertise. */
  readonly host: string
  /** False if `host` is only a default, which may be wrong while the network is still starting. */
  readonly isRequested: boolean
  readonly previous: string | undefined
  readonly apiHost: string | undefined
}

const CLIENT_PORT = 2379
const PEER_PORT = 2380

export const isWildcard = (host: string): boolean => host === '0.0.0.0' || host === '::'
export const isLoopback = (host: string): boolean => /^(?:127\.[\d.]+|::1|localhost)$/.test(host)
/** Keeps the spelling, which `URL` would normalize. */
export const hostOf = (url: string): string => hostAndPort(url.replace('https://', '')).host

/** The listen host or, for a wildcard, this host's external address. */
export function advertisedHost(listenHost: string): string {
  return isWildcard(listenHost) ? (findExternalAddress() ?? '127.0.0.1') : listenHost
}

/**
 * Keeps the `stored` addresses unless the flags request others. `members` are the client URLs of the cluster to join.
 * Throws if this host cannot listen on the result.
 */
export async function chooseAddresses(
  flags: ListenFlags,
  stored?: Addresses,
  members: readonly string[] = [],
): Promise<Addresses> {
  const choice = await chooseHost(flags, stored?.advertiseHost, members)
  const storedClient = stored && { listen: stored.clientListen, url: stored.clientUrl }
  const storedPeer = stored && { listen: stored.peerListen, url: stored.peerUrl }
  const client = await chooseEndpoint(flags.client, storedClient, CLIENT_PORT, choice)
  const peer = await chooseEndpoint(flags.peer, storedPeer, PEER_PORT, choice)
  return {
    clientListen: client.listen,
    peerListen: peer.listen,
    clientUrl: client.url,
    peerUrl: peer.url,
    advertiseHost: choice.host,
  }
}

async function chooseHost(
  { advertise, apiHost }: ListenFlags,
  previous: string | undefined,
  members: readonly string[],
): Promise<HostChoice> {
  const isOnAllAddresses = apiHost !== undefined && isWildcard(apiHost)
  const requested =
    advertise ?? (apiHost === undefined || isOnAllAddresses || isLoopback(apiHost) ? undefined : apiHost)
  if (requested !== undefined) return { host: requested, isRequested: true, previous, apiHost }
  // A loopback address, the default of `restore`, is replaced once the server is open to other hosts.
  const kept = previous !== undefined && isOnAllAddresses && isLoopback(previous) ? undefined : previous
  const routed = isOnAllAddresses && members[0] ? await findSourceAddress(hostOf(members[0])) : undefined
  return { host: kept ?? routed ?? advertisedHost(apiHost ?? '127.0.0.1'), isRequested: false, previous, apiHost }
}

async function chooseEndpoint(
  flag: string | undefined,
  stored: Endpoint | undefined,
  defaultPort: number,
  choice: HostChoice,
): Promise<Endpoint> {
  const [given, kept] = [flag, stored?.listen].map((text) => (text === undefined ? undefined : hostAndPort(text)))
  const isSameListener = !given || (boundHost(given.host) === kept?.host && [0, kept.port].includes(given.port))
  const isPinned = given !== undefined && !isWildcard(given.host)
  if (stored && isSameListener && !(await mustMove(stored, isPinned, choice))) return stored
  const wildcard = kept !== undefined && isWildcard(kept.host) ? kept.host : undefined
  const host = given ? boundHost(given.host) : (wildcard ?? (await chooseListenHost(choice, stored === undefined)))
  const wanted = hostPort(host, given?.port || (kept?.port ?? given?.port ?? defaultPort))
  const { port } = await tryListening(wanted)
  return { listen: hostPort(host, port), url: `https://${hostPort(isPinned ? host : boundHost(choice.host), port)}` }
}

/** etcd binds addresses, not names. */
const boundHost = (host: string): string => (host === 'localhost' ? '127.0.0.1' : host)

/** Throws if the stored address is gone and the flags name no other. */
async function mustMove({ listen, url }: Endpoint, isPinned: boolean, choice: HostChoice): Promise<boolean> {
  const { host, isRequested, previous } = choice
  const [bound, advertised] = [hostAndPort(listen).host, hostOf(url)]
  const isOtherHost = !isPinned && boundHost(host) !== advertised
  if (isWildcard(bound) && previous === undefined) return isOtherHost && isRequested && !(await isLocal(advertised))
  if (await isLocal(bound)) return isOtherHost && boundHost(previous ?? '') === advertised
  // Behind NAT or a name, the other members do not depend on the local address.
  if (!isPinned && bound !== advertised) return true
  if (isOtherHost && isRequested && (host !== previous || (await isLocal(host)))) return true
  const remedy = isPinned
    ? 'correct --etcd-listen-client and --etcd-listen-peer'
    : `pass --advertise-host NEW-ADDRESS; for an installed server, run ${formatRejoinCommand()}, or "flotilla install server --advertise-host NEW-ADDRESS" on its host`
  throw new Error(
    `this server's etcd uses ${bound}, which is not an address of this host. If the address has changed, ${remedy}`,
  )
}

/** Avoids the wildcard, which would conflict with the etcd that Debian's package starts on loopback. */
async function chooseListenHost({ host, apiHost = '0.0.0.0' }: HostChoice, mustResolve: boolean): Promise<string> {
  if (isLoopback(host)) return boundHost(host)
  const resolved = await lookup(host, { all: true }).catch((cause: unknown) => {
    if (mustResolve) throw new Error(`${host} does not resolve: correct --advertise-host, or use an address`, { cause })
    return []
  })
  // Debian resolves a host's own name to a loopback address.
  for (const candidate of [...resolved.map(({ address }) => address), apiHost, findExternalAddress()])
    if (candidate && !isLoopback(candidate) && !isWildcard(candidate) && (await isLocal(candidate))) return candidate
  return isIPv6(host) ? '::' : '0.0.0.0'
}

/** The advertised host, unless it is loopback or etcd was given a network of its own. */
export function sharedHost({ peerUrl, advertiseHost }: Addresses): string | undefined {
  return hostOf(peerUrl) === advertiseHost && !isLoopback(advertiseHost) ? advertiseHost : undefined
}

/** The URL at which this host reaches its own member. NAT may not route the advertised one back. */
export function localClientUrl({ clientListen }: Addresses): string {
  const { host, port } = hostAndPort(clientListen)
  return `https://${hostPort(host === '::' ? '::1' : host === '0.0.0.0' ? '127.0.0.1' : host, port)}`
}

function isLocal(host: string): Promise<boolean> {
  return tryListening(hostPort(host, 0)).then(
    () => true,
    () => false,
  )
}

async function tryListening(listen: string): Promise<AddressInfo> {
  const server = await listenOn(listen)
  const address = server.address() as AddressInfo
  await once(server.close(), 'close')
  return address
}

const LISTEN_ERRORS: Readonly<Record<string, string>> = {
  EADDRINUSE: `the port is in use. Stop the other program (for Debian's own etcd: systemctl disable --now etcd), or choose other ports with --etcd-listen-client and --etcd-listen-peer`,
  EADDRNOTAVAIL: 'this host does not have that address. Correct --etcd-listen-client and --etcd-listen-peer',
}

async function listenOn(listen: string): Promise<Server> {
  const server = createServer((socket) => socket.destroy()).listen(hostAndPort(listen))
  await once(server, 'listening').catch((cause: NodeJS.ErrnoException) => {
    throw new Error(`etcd cannot listen on ${listen}: ${LISTEN_ERRORS[cause.code ?? ''] ?? cause.message}`, { cause })
  })
  return server
}

/** Listens until a client connects. Returns false on timeout or abort, and throws if it cannot listen. */
export async function waitForConnection(listen: string, timeoutMs: number, abort: AbortSignal): Promise<boolean> {
  const server = await listenOn(listen)
  const connection = await withDeadline(abort, timeoutMs, (signal) => once(server, 'connection', { signal })).catch(
    () => undefined,
  )
  await once(server.close(), 'close')
  return connection !== undefined
}

export async function acceptsConnections(url: string, timeoutMs: number): Promise<boolean> {
  const socket = connect(hostAndPort(url.replace('https://', '')))
  const connection = await once(socket, 'connect', { signal: AbortSignal.timeout(timeoutMs) }).catch(() => undefined)
  socket.destroy()
  return connection !== undefined
}

function hostAndPort(listen: string): { readonly host: string; readonly port: number } {
  const match = /^(?:\[([0-9a-fA-F:]+)\]|([^:[\]\s]+)):(\d{1,5})$/.exec(listen)
  const host = match?.[1] ?? match?.[2]
  const port = Number(match?.[3])
  if (host === undefined || port > 65_535)
    throw new Error(`etcd cannot listen on "${listen}": give HOST:PORT, for example 10.0.0.1:2379`)
  return { host, port }
}

function hostPort(host: string, port: number): string {
  return `${bracketed(host)}:${port}`
}
