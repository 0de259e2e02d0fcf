/**
 * The cluster DNS server of this machine. It serves the records that the agent last wrote, so it keeps working without
 * the agent or an API server.
 */

import { randomInt } from 'node:crypto'
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { watch } from 'node:fs'
import { mkdir } from 'node:fs/promises'
import { createServer, type Socket } from 'node:net'
import { join } from 'node:path'
import * as dnsPacket from 'dns-packet'
import type { Logger } from 'pino'
import { DEFAULT_SERVICE_RANGE } from '../../crds/subnet/service-range.ts'
import { childController } from '../../lib/async/abort.ts'
import { DONE, type Result } from '../../lib/controller/controller.ts'
import { createLoop } from '../../lib/controller/loop.ts'
import { systemClock } from '../../lib/time/clock.ts'
import { createCheckpoint } from '../last-known.ts'
import { isExpectedListenError } from '../listen-errors.ts'
import { setDamageLog } from '../records/store.ts'
import { createWarnOnce } from '../warn-once.ts'
import { ensureDnsAddress } from './address.ts'
import { followClientNamespaces } from './client-namespaces.ts'
import { framed } from './exchange.ts'
import { createForwarder, type Forwarder } from './forward.ts'
import { buildZone, type DnsZone, type LookupResult, lookUp, lookUpInNamespace, RCODE } from './lookup.ts'
import { readMemoryRecords, type StoredRecords, watchMemoryRecords } from './memory-records.ts'
import { type Query, readQuery, type Transport, writeReply } from './message.ts'
import type { DnsState } from './name-servers.ts'

export interface DnsServerOptions {
  /** The agent's data directory. */
  readonly dataDir: string
  /** Lists the upstream servers. Default: /etc/resolv.conf. */
  readonly resolvConf?: string | undefined
  readonly log: Logger
}

export const RECORDS_FILE = 'names'
/** Where the agent wants this server to listen: nowhere, if another host has the cluster DNS address. */
export interface StoredAddress {
  readonly address?: string | undefined
}
export const ADDRESS_FILE = 'names-address'
/** Applies without the file, which agents up to 0.2.0 do not write. */
export const DEFAULT_ADDRESS: StoredAddress = { address: DEFAULT_SERVICE_RANGE.dnsAddress }
/** Written by this server and read by the agent; exists only while there is a problem to report. */
export const STATE_FILE = 'names-state'

const PORT = 53
const RETRY_MS = 1_000
/** A fallback for missed file system events. */
const READ_EVERY_MS = 600_000
const MAX_CLIENTS = 256
const IDLE_TIMEOUT_MS = 10_000
const LENGTH_BYTES = 2

/** Runs until `signal` fires. Retries while another process holds the address. */
export async function serveDns(
  { dataDir, resolvConf = '/etc/resolv.conf', log }: DnsServerOptions,
  signal: AbortSignal,
): Promise<void> {
  setDamageLog(log)
  let names = buildZone(new Map())
  let address: string | undefined
  let listening: AbortController | undefined
  const loop = createLoop()
  const onState = createStateWriter(dataDir, log)
  const clientNamespaces = new Map<string, string>()
  const warnOnce = createWarnOnce(log)
  const onClientsError = (error: unknown): void => warnOnce('cannot read the namespaces of pods; retrying', error)
  const followingClients = followClientNamespaces(dataDir, clientNamespaces, onClientsError, signal)
  const following = followFiles(dataDir, signal, (zone, next) => {
    names = zone ?? names
    if (next === address) return
    address = next
    listening?.abort()
    loop.wake()
  })
  const sync = async (): Promise<Result> => {
    if (address === undefined) return DONE
    const forwarder = createForwarder({ resolvConf, ownAddress: address, onState, log })
    const resolve = createResolver(() => names, clientNamespaces, forwarder)
    listening = childController(signal)
    try {
      await listen(address, resolve, forwarder.prepare, listening.signal)
    } finally {
      listening.abort()
    }
    return DONE
  }
  const onError = (error: unknown): void => warnOnce('the DNS server cannot listen; retrying', error)
  const health = { name: 'DNS server', isLongRunning: true, isHandled: isExpectedListenError }
  await loop.run({ ...health, sync, resyncMs: RETRY_MS, retry: { delayMs: RETRY_MS, onError } }, signal)
  await Promise.all([following, followingClients])
}

function createStateWriter(dataDir: string, log: Logger): (state: DnsState | undefined) => void {
  const stateFile = createCheckpoint<DnsState>(dataDir, STATE_FILE, systemClock.monotonicMs)
  return (state) => {
    const saving = state ? stateFile.save(state, true) : stateFile.remove()
    saving.catch((error: unknown) => log.warn({ err: error }, 'failed to write the DNS state for the agent'))
  }
}

async function followFiles(
  dataDir: string,
  signal: AbortSignal,
  onRead: (zone: DnsZone | undefined, address: string | undefined) => void,
): Promise<void> {
  const recordsFile = createCheckpoint<StoredRecords>(dataDir, RECORDS_FILE, systemClock.monotonicMs)
  const addressFile = createCheckpoint<StoredAddress>(dataDir, ADDRESS_FILE, systemClock.monotonicMs)
  const directory = join(dataDir, 'agent')
  const loop = createLoop()
  await mkdir(directory, { recursive: true, mode: 0o700 })
  const watcher = watch(directory, (_, name) => {
    if (name === `${RECORDS_FILE}.json` || name === `${ADDRESS_FILE}.json`) loop.wake()
  })
  watcher.on('error', loop.wake)
  const memoryWatcher = watchMemoryRecords(dataDir, loop.wake)
  let stored = DEFAULT_ADDRESS
  const sync = async (): Promise<Result> => {
    const records = readMemoryRecords(dataDir) ?? (await recordsFile.read(isComplete))
    stored = (await addressFile.read()) ?? (addressFile.isDamaged() ? stored : DEFAULT_ADDRESS)
    onRead(records && buildZone(new Map(records)), stored.address)
    return DONE
  }
  await loop.run({ sync, resyncMs: READ_EVERY_MS }, signal)
  watcher.close()
  memoryWatcher.close()
}

function isComplete(records: StoredRecords): boolean {
  return records.every(([name, answers]) => typeof name === 'string' && answers.every(({ type, data }) => type && data))
}

/** Runs until `signal` fires; rejects if a listener fails. */
async function listen(
  ownAddress: string,
  resolve: Resolve,
  onListening: () => void,
  signal: AbortSignal,
): Promise<void> {
  await ensureDnsAddress(ownAddress)
  const clients = new Set<Socket>()
  let isOpen = true
  const tcp = createServer({ allowHalfOpen: true }, (client) => {
    clients.add(client)
    client.setTimeout(IDLE_TIMEOUT_MS, () => client.destroy()).once('close', () => clients.delete(client))
    serveTcpClient(client, resolve).catch(() => client.destroy())
  })
  tcp.maxConnections = MAX_CLIENTS
  const udp = createSocket('udp4', (packet, { address, port }) => {
    // Send errors are ignored, and no reply is sent after the socket has closed.
    const reply = (answer: Buffer) => isOpen && udp.send(answer, port, address, () => undefined)
    const answer = resolve(packet, 'udp', address)
    if (answer instanceof Promise) void answer.then(reply)
    else if (answer !== undefined) reply(answer)
  })
  try {
    await Promise.all([
      once(udp.bind(PORT, ownAddress), 'listening', { signal }),
      once(tcp.listen(PORT, ownAddress), 'listening', { signal }),
    ])
    onListening()
    await Promise.race([once(udp, 'close', { signal }), once(tcp, 'close', { signal })])
  } catch (error) {
    if (!signal.aborted) throw error
  } finally {
    isOpen = false
    udp.on('error', () => undefined).close()
    tcp.on('error', () => undefined).close()
    for (const client of clients) client.destroy()
  }
}

async function serveTcpClient(client: Socket, resolve: Resolve): Promise<void> {
  let text = Buffer.alloc(0)
  for await (const chunk of client) {
    text = Buffer.concat([text, chunk])
    while (text.length >= LENGTH_BYTES && text.length >= LENGTH_BYTES + text.readUInt16BE(0)) {
      const end = LENGTH_BYTES + text.readUInt16BE(0)
      const answer = await resolve(text.subarray(LENGTH_BYTES, end), 'tcp', client.remoteAddress ?? '')
      if (answer) client.write(framed(answer))
      text = text.subarray(end)
    }
  }
  client.end()
}

/** Local names are answered synchronously. Undefined means that no response is sent. */
type Resolve = (packet: Buffer, transport: Transport, clientAddress: string) => Buffer | Promise<Buffer> | undefined

const ROTATION_RANGE = 2 ** 32

/** Answers DNS queries from local records or by forwarding them. */
function createResolver(
  names: () => DnsZone,
  clientNamespaces: ReadonlyMap<string, string>,
  forwarder: Forwarder,
): Resolve {
  return (packet, transport, clientAddress) => {
    const query = readQuery(packet, transport)
    if (query === undefined) return undefined
    const { rcode, name, type } = query
    if (rcode !== RCODE.NOERROR) return writeReply(query, { rcode, answers: [] })
    if (forwarder.isProbe(name)) return writeReply(query, { rcode: RCODE.NXDOMAIN, answers: [] })
    const rotation = randomInt(ROTATION_RANGE)
    const namespace = clientNamespaces.get(clientAddress)
    const inNamespace = namespace === undefined ? undefined : lookUpInNamespace(names(), namespace, query, rotation)
    const found = inNamespace ?? lookUp(names(), name, type, rotation)
    if (found === undefined) return forward(query, packet, transport, forwarder)
    if (found.next === undefined) return writeReply(query, found)
    return resolveExternalCname(found, found.next, query, forwarder)
  }
}

async function forward(query: Query, packet: Buffer, transport: Transport, forwarder: Forwarder): Promise<Buffer> {
  const answer = await forwarder.forward(packet, transport).catch(() => undefined)
  return answer ?? writeReply(query, { rcode: RCODE.SERVFAIL, answers: [] })
}

/** Resolves an external CNAME target, because stub resolvers do not follow it themselves. */
async function resolveExternalCname(
  { answers }: LookupResult,
  name: string,
  query: Query,
  { forward }: Forwarder,
): Promise<Buffer> {
  const questions = [{ name, type: query.type as dnsPacket.RecordType }]
  const question = dnsPacket.encode({ type: 'query', flags: dnsPacket.RECURSION_DESIRED, questions })
  const queryOver = async (transport: Transport): Promise<dnsPacket.DecodedPacket & { readonly rcode: number }> => {
    const answer = (await forward(question, transport)) ?? Buffer.alloc(0)
    return { ...dnsPacket.decode(answer), rcode: answer.readUInt8(3) & 0xf }
  }
  try {
    const first = await queryOver('udp')
    const { rcode, answers: more = [], authorities = [] } = first.flag_tc ? await queryOver('tcp') : first
    return writeReply(query, { rcode, answers: [...answers, ...more], authorities })
  } catch {
    return writeReply(query, { rcode: RCODE.SERVFAIL, answers })
  }
}
