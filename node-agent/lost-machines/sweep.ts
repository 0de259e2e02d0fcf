/** Finds the sockets that lead to given machines, directly or through NAT, and aborts them. */
import { forEachConcurrently } from '../../lib/async/concurrently.ts'
import { run, runOrThrow } from '../../lib/os/command.ts'
import { systemClock } from '../../lib/time/clock.ts'
import {
  abortSockets,
  formatPair,
  HOST_NAMESPACE,
  LARGE_OUTPUT,
  listSockets,
  listUnansweredSockets,
  type NetworkNamespace,
  type TcpSocket,
} from '../network/sockets.ts'
import type { WarnOnce } from '../warn-once.ts'
import { hasAddress, isInRange, type Peer } from './peers.ts'

export interface SweepOptions {
  /** Whether the process belongs to a Unit or a pod. */
  readonly isWorkload: (pid: string) => boolean
  readonly warnOnce: WarnOnce
}

/** The real remote address of each socket that sees another one, by `formatPair`. */
type Translations = ReadonlyMap<string, string>

export const NAMESPACES_AT_ONCE = 4

/** Calls `onFound` for each socket that is to be aborted. A failure in one namespace does not stop the others. */
export async function sweep<P extends Peer>(
  peers: readonly P[],
  namespaces: readonly NetworkNamespace[],
  { isWorkload, warnOnce }: SweepOptions,
  onFound?: (peer: P) => void,
): Promise<void> {
  const translations = await readTranslations(warnOnce)
  await forEachConcurrently(namespaces, NAMESPACES_AT_ONCE, async (namespace) => {
    const sockets = await listSockets(namespace)
    const nowMs = systemClock.now().getTime()
    const dead: TcpSocket[] = []
    for (const socket of sockets) {
      const translated = translations.get(formatPair(socket))
      const address = translated ?? remoteAddressOf(socket)
      const peer = peers.find((each) => hasAddress(each, address) && predatesReset(socket, each, nowMs))
      if (peer === undefined) continue
      // Other connections between the hosts, such as SSH or NFS, are left to survive the outage.
      const usesPodNetwork = namespace.isPod || translated !== undefined || isInRange(peer, address)
      if (!usesPodNetwork && !(socket.pid && isWorkload(socket.pid))) continue
      dead.push(socket)
      onFound?.(peer)
    }
    if (!(await abortSockets(namespace, dead)))
      warnOnce('connections to a lost machine are left to TCP keepalive', 'the kernel lacks CONFIG_INET_DIAG_DESTROY')
  })
  const unreachable = peers.filter(({ resetAtMs }) => resetAtMs === undefined)
  await deleteTranslations(unreachable, translations)
}

/** Aborts the attempts of Units and `hostNetwork` pods to reach the peers' own addresses, which no rule can select. */
export async function abortConnectionAttempts(peers: readonly Peer[], { isWorkload }: SweepOptions): Promise<void> {
  const hosts = new Set(peers.flatMap(({ hostAddresses }) => hostAddresses))
  if (hosts.size === 0) return
  const attempts = (await listUnansweredSockets()).filter((socket) => hosts.has(remoteAddressOf(socket)))
  const ofWorkloads = attempts.filter(({ pid }) => pid !== undefined && isWorkload(pid))
  await abortSockets(HOST_NAMESPACE, ofWorkloads)
}

function remoteAddressOf({ remote }: TcpSocket): string {
  return remote.split(':')[0] ?? ''
}

function predatesReset({ silentMs }: TcpSocket, { resetAtMs }: Peer, nowMs: number): boolean {
  return resetAtMs === undefined || nowMs - silentMs < resetAtMs
}

/** The client of a node port has no socket here. Its next packet then reaches another endpoint, which resets it. */
async function deleteTranslations(peers: readonly Peer[], translations: Translations): Promise<void> {
  for (const address of new Set(translations.values()))
    if (peers.some((peer) => hasAddress(peer, address)))
      await run('conntrack', ['-D', '-p', 'tcp', '--dst-nat', '--reply-src', address], LARGE_OUTPUT)
}

async function readTranslations(warnOnce: WarnOnce): Promise<Translations> {
  const listing = await runOrThrow('conntrack', ['-L', '-p', 'tcp'], LARGE_OUTPUT).catch((error: unknown) => {
    warnOnce('cannot find the connections to a lost machine through Services; check that conntrack is installed', error)
    return ''
  })
  const translations = new Map<string, string>()
  for (const line of listing.split('\n')) {
    // bounded input: one line of conntrack output
    const [original, reply] = line.matchAll(/src=(\S+) dst=(\S+) sport=(\d+) dport=(\d+)/g)
    if (original === undefined || reply === undefined) continue
    addTranslation(translations, original, reply)
    addTranslation(translations, reply, original)
  }
  return translations
}

/** A tuple is the connection as one end sees it. The source of the opposite tuple is the real other end. */
function addTranslation(
  translations: Map<string, string>,
  tuple: readonly string[],
  opposite: readonly string[],
): void {
  const [, source, destination, sourcePort, destinationPort] = tuple
  const [, realAddress = ''] = opposite
  const pair = { local: `${source}:${sourcePort}`, remote: `${destination}:${destinationPort}` }
  if (realAddress !== destination) translations.set(formatPair(pair), realAddress)
}
