/** Lists and aborts the IPv4 TCP sockets of the machine and of its containers. */
import { retry } from '../../lib/async/retry.ts'
import { runOrThrow } from '../../lib/os/command.ts'
import { BRIDGE, isDockerBridge } from './names.ts'

export interface NetworkNamespace {
  /** A process in the namespace. Absent for the machine's own. */
  readonly pid?: string
  readonly isPod: boolean
}

/** Both are `ADDRESS:PORT`. */
export interface SocketPair {
  readonly local: string
  readonly remote: string
}

export interface TcpSocket extends SocketPair {
  readonly isConnecting: boolean
  /** Consecutive ones, of a packet that is still unacknowledged. */
  readonly retransmissions: number
  /** The time since its last packet arrived; 0 while it is connecting, or if it was not read. */
  readonly silentMs: number
  /** A process that holds it. Read only where it is needed, which is expensive. */
  readonly pid: string | undefined
}

interface Link {
  readonly master?: string
  readonly link_netnsid?: number
}

export const HOST_NAMESPACE: NetworkNamespace = { isPod: false }
export const LARGE_OUTPUT = { maxOutputBytes: 256 * 1024 * 1024 }

/** The states in which a program can be waiting for the peer. */
const STATES = ['established', 'syn-sent', 'fin-wait-1', 'fin-wait-2', 'close-wait'].flatMap((name) => ['state', name])
/** The kernel limits the size of a filter. */
const SOCKETS_PER_FILTER = 100
const SCAN_ATTEMPTS = 10

export function formatPair({ local, remote }: SocketPair): string {
  return `${local} ${remote}`
}

/** The namespaces behind the bridges of pods and of Docker. This works while Docker is down. */
export async function listContainerNamespaces(): Promise<NetworkNamespace[]> {
  const links: Link[] = JSON.parse(await runOrThrow('ip', ['-json', 'link', 'show', 'type', 'veth']))
  const bridges = new Map(links.map((link) => [String(link.link_netnsid), link.master]))
  const listing = await scanNamespaces()
  return listing.split('\n').flatMap((line) => {
    const [id = '', pid] = line.split(' ')
    const bridge = bridges.get(id) ?? ''
    const isPod = bridge === BRIDGE
    return pid && (isPod || isDockerBridge(bridge)) ? [{ pid, isPod }] : []
  })
}

/** Before util-linux 2.41, lsns can exit with status 1 if any process exits during its scan. */
function scanNamespaces(): Promise<string> {
  const scan = () => runOrThrow('lsns', ['--type', 'net', '--noheadings', '--raw', '--output', 'NETNSID,PID'])
  return retry(scan, { attempts: SCAN_ATTEMPTS, isRetryable: (error) => String(error).includes(' failed (1): ') })
}

export async function listSockets(namespace: NetworkNamespace): Promise<TcpSocket[]> {
  return parseSockets(await runSs(namespace, ['--info', ...(namespace.isPod ? [] : ['--processes']), ...STATES]))
}

/** The machine's own connection attempts that have been unanswered for at least a second. */
export async function listUnansweredSockets(): Promise<TcpSocket[]> {
  // With a single state, ss would omit that column.
  const listing = await runSs(HOST_NAMESPACE, ['--options', '--processes', 'state', 'syn-sent', 'state', 'closing'])
  return parseSockets(listing).filter(({ isConnecting, retransmissions }) => isConnecting && retransmissions > 0)
}

/** A user's sockets that are connecting or retransmitting. The kernel of a slow program still acknowledges packets. */
export async function listStalledSockets(uid: number, filter: string): Promise<TcpSocket[]> {
  const states = ['state', 'syn-sent', 'state', 'established']
  const listing = await runSs(HOST_NAMESPACE, ['--ipv4', '--options', '--extended', ...states, filter])
  const waiting = listing.split('\n').filter((line) => line.includes(' timer:(on,') && line.includes(` uid:${uid} `))
  return parseSockets(waiting.join('\n')).filter(
    ({ isConnecting, retransmissions }) => isConnecting || retransmissions > 0,
  )
}

/** Their programs get ECONNABORTED. Resolves with false if the kernel lacks CONFIG_INET_DIAG_DESTROY. */
export async function abortSockets(namespace: NetworkNamespace, sockets: readonly SocketPair[]): Promise<boolean> {
  for (let start = 0; start < sockets.length; start += SOCKETS_PER_FILTER) {
    const batch = sockets.slice(start, start + SOCKETS_PER_FILTER)
    const filter = batch.map(({ local, remote }) => `( src ${local} and dst ${remote} )`).join(' or ')
    const selection = [...STATES, ...filter.split(' ')]
    // ss prints the sockets that it has aborted, and skips the others silently.
    const aborted = await runSs(namespace, ['--kill', ...selection])
    if (aborted === '' && (await runSs(namespace, selection)) !== '') return false
  }
  return true
}

function runSs({ pid }: NetworkNamespace, args: readonly string[]): Promise<string> {
  const all = ['--tcp', '--numeric', '--no-header', '--oneline', ...args]
  if (pid === undefined) return runOrThrow('ss', all, LARGE_OUTPUT)
  return runOrThrow('nsenter', ['--target', pid, '--net', '--', 'ss', ...all], LARGE_OUTPUT)
}

function parseSockets(listing: string): TcpSocket[] {
  return listing.split('\n').flatMap((line) => {
    const [state, , , localText = '', remoteText = ''] = line.split(/ +/, 5)
    const local = parseEndpoint(localText)
    const remote = parseEndpoint(remoteText)
    if (local === undefined || remote === undefined) return []
    // ss omits a time of 0.
    const sinceDataMs = Number(/ lastrcv:(\d+)/.exec(line)?.[1] ?? 0)
    const sinceAckMs = Number(/ lastack:(\d+)/.exec(line)?.[1] ?? 0)
    const isConnecting = state === 'SYN-SENT'
    const retransmissions = Number(/ timer:\(on,[^,]{0,20},(\d+)/.exec(line)?.[1] ?? 0)
    const silentMs = isConnecting ? 0 : Math.min(sinceDataMs, sinceAckMs)
    return [{ local, remote, isConnecting, retransmissions, silentMs, pid: /,pid=(\d+),fd=/.exec(line)?.[1] }]
  })
}

/** A dual-stack socket has a mapped address, and one that is bound to a device names it. */
function parseEndpoint(text: string): string | undefined {
  const [, address, port] = /^(?:\[::ffff:)?([\d.]+)\]?(?:%[^:]+)?:(\d+)$/.exec(text) ?? []
  return address && `${address}:${port}`
}
