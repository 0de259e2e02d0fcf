/** A machine's DNS server, over UDP and TCP and with upstream servers. */

import { createSocket } from 'node:dgram'
import { Resolver } from 'node:dns/promises'
import { once } from 'node:events'
import { mkdir, rm, writeFile } from 'node:fs/promises'
import { connect, createServer } from 'node:net'
import { join } from 'node:path'
import * as dnsPacket from 'dns-packet'
import pino from 'pino'
import * as assert from 'uvu/assert'
import type { Service } from '../../../crds/kubernetes/index.ts'
import { createDnsManager, type DnsManager } from '../../../node-agent/dns/index.ts'
import { readMemoryRecords } from '../../../node-agent/dns/memory-records.ts'
import type { DnsState } from '../../../node-agent/dns/name-servers.ts'
import { serveDns } from '../../../node-agent/dns/server.ts'
import { moveToOwnNetwork, NAMESPACE_REQUIREMENTS } from '../../support/lab/own-namespaces.ts'
import { SERVICE_NETWORK } from '../../support/network/service-network.ts'
import { runProcess } from '../../support/processes/process.ts'
import { commandPath, suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

moveToOwnNetwork()

const test = suiteOf('the DNS server of a machine', { needs: [...NAMESPACE_REQUIREMENTS, 'kubectl'] })
const ADDRESS = '10.96.0.53'
const WEB = 'web.default.svc.cluster.local'
/** A working server, an address without a server, and a server that forwards back to the machine. */
const [GOOD, ABSENT, LOOPING] = ['127.0.0.2', '127.0.0.3', '127.0.0.4']
const log = pino({ level: process.env.TEST_LOG ?? 'silent' })
const dataDir = tempDir()
const resolvConf = join(dataDir, 'resolv.conf')
const stopping = new AbortController()
const resolver = new Resolver({ timeout: 4_000, tries: 1 })
/** The queries that the working server received, as `PROTOCOL NAME`. */
const received: string[] = []
/** The number of queries that the looping server received. */
let rounds = 0
let agent: { readonly names: DnsManager; readonly stopping: AbortController }
let serving: Promise<void>
/** The name server state that the agent reported. */
let state: DnsState | undefined

function answerOf(packet: Buffer, protocol: string): Buffer {
  const { id = 0, questions = [] } = dnsPacket.decode(packet)
  const [{ name, type } = { name: '', type: 'A' as const }] = questions
  received.push(`${protocol} ${name}`)
  const flags = dnsPacket.RECURSION_DESIRED | dnsPacket.RECURSION_AVAILABLE
  const known = name.endsWith('example.com') && type === 'A'
  const answers = known ? [{ name, type: 'A' as const, ttl: 60, data: '192.0.2.7' }] : []
  return dnsPacket.encode({ type: 'response', id, flags: flags | (known ? 0 : 3), questions, answers })
}

async function startOthers(): Promise<void> {
  const good = createSocket('udp4')
  good.on('message', (packet, { port, address }) => good.send(answerOf(packet, 'udp'), port, address)).unref()
  const overTcp = createServer((client) =>
    client.once('data', (bytes) => client.end(framed(answerOf(bytes.subarray(2), 'tcp')))),
  ).unref()
  const looping = createSocket('udp4')
  looping.on('message', (packet, { port, address }) => {
    rounds += 1
    const on = createSocket('udp4')
    on.on('message', (answer) => looping.send(answer, port, address, () => on.close())).send(packet, 53, ADDRESS)
  })
  await Promise.all([
    once(good.bind(53, GOOD), 'listening'),
    once(overTcp.listen(53, GOOD), 'listening'),
    once(looping.unref().bind(53, LOOPING), 'listening'),
  ])
}

function framed(packet: Buffer): Buffer {
  return Buffer.concat([Buffer.from([packet.length >> 8, packet.length & 255]), packet])
}

function startAgent(): typeof agent {
  const stopping = new AbortController()
  const network = { machines: () => new Map([['m1', '192.0.2.1']]) }
  const onState = (reported: DnsState | undefined) => {
    state = reported
  }
  const options = {
    dataDir,
    network: { ...network, services: () => SERVICE_NETWORK },
    hasDnsService: false,
    resolvConf,
    onState,
    log,
  }
  return { stopping, names: createDnsManager(options, stopping.signal) }
}

const services = (...names: readonly string[]) => ({
  slices: [],
  services: names.map((name, at) => {
    const spec = { clusterIP: `10.96.1.${at + 1}`, ports: [{ port: 80, protocol: 'TCP' }] }
    return { apiVersion: 'v1', kind: 'Service', metadata: { name, namespace: 'default' }, spec } as Service
  }),
})

/** Sends all at once from one port; resolves with `ID CODE addresses` of each, in the order of the ids. */
async function udp(...queries: readonly dnsPacket.Packet[]): Promise<string[]> {
  const socket = createSocket('udp4')
  const answers: string[] = []
  const all = new Promise<void>((resolve) => {
    socket.on('message', (packet) => answers.push(shown(packet)) === queries.length && resolve())
  })
  for (const query of queries) socket.send(dnsPacket.encode({ type: 'query', ...query }), 53, ADDRESS)
  await Promise.race([all, until(() => answers.length === queries.length, { what: 'all answers', timeoutMs: 10_000 })])
  socket.close()
  return answers.toSorted()
}

function shown(packet: Buffer): string {
  const { id, answers = [] } = dnsPacket.decode(packet)
  const data = answers.map((answer) => ('data' in answer ? String(answer.data) : ''))
  return [id, packet.readUInt8(3) & 0xf, ...data].join(' ')
}

test.before(async () => {
  await startOthers()
  await writeFile(resolvConf, `nameserver ${ABSENT}\nnameserver ${GOOD}\n`)
  resolver.setServers([ADDRESS])
  serving = serveDns({ dataDir, resolvConf, log }, stopping.signal)
  const isKnown = () => resolver.resolve4('db').catch(({ code }) => code === 'ENOTFOUND')
  await until(isKnown, { what: 'it listens', timeoutMs: 10_000 })
  agent = startAgent()
  await agent.names.sync(services('web'))
  await until(() => resolver.resolve4(WEB), { what: 'names are resolved', timeoutMs: 10_000 })
})
test.after(async () => {
  agent.stopping.abort()
  stopping.abort()
  await Promise.all([serving, agent.names.stop(false)])
})

const EDNS = { type: 'OPT', name: '.', udpPayloadSize: 1_232, flags: 0, options: [] } as unknown as dnsPacket.Answer
const flags = dnsPacket.RECURSION_DESIRED

test('the DNS server answers the queries of each C library and runtime', async () => {
  const both = (name: string, more: dnsPacket.Packet = {}) => [
    { id: 1, flags, questions: [{ name, type: 'A' as const }], ...more },
    { id: 2, flags, questions: [{ name, type: 'AAAA' as const }], ...more },
  ]
  // musl and glibc query both address families from one port.
  assert.equal(await udp(...both(WEB)), ['1 0 10.96.1.1', '2 0'])
  assert.equal(await udp(...both(`web.${WEB}`)), ['1 3', '2 3'])
  assert.equal(await udp(...both(WEB, { flags: flags | dnsPacket.AUTHENTIC_DATA })), ['1 0 10.96.1.1', '2 0'])
  // Go advertises its buffer size.
  assert.equal(await udp(...both(WEB, { additionals: [EDNS] })), ['1 0 10.96.1.1', '2 0'])
  assert.equal(await resolver.resolve4('m1.machines.flotilla'), ['192.0.2.1'])
  assert.equal(await resolver.reverse('10.96.1.1'), [WEB])
})

/** Resolves names as a program with a pod's resolv.conf would. */
async function found(argv: readonly string[], options: string): Promise<string> {
  const own = join(tempDir(), 'resolv.conf')
  const domains = ['default.svc.cluster.local', 'svc.cluster.local', 'cluster.local']
  await writeFile(own, `nameserver ${ADDRESS}\nsearch ${domains.join(' ')}\noptions ndots:5 ${options}\n`)
  const script = 'mount --bind "$0" /etc/resolv.conf && exec "$@"'
  const { stdout, stderr } = await runProcess(['unshare', '--mount', 'sh', '-c', script, own, ...argv], {
    env: { GODEBUG: 'netdns=go' },
  })
  const addresses = `${stdout}${stderr}`.match(/\b(?:10\.96\.1|192\.0\.2)\.\d+\b/g) ?? []
  return [...new Set(addresses)].join()
}

/** Resolver programs, and the query modes that each supports. */
const DNS_CLIENTS: Readonly<
  Record<string, readonly [argvFor: (name: string) => readonly string[], options: string[]]>
> = {
  glibc: [
    (name) => ['getent', 'ahosts', name],
    ['', 'single-request', 'single-request-reopen', 'use-vc', 'edns0 trust-ad'],
  ],
  Go: [(name) => [commandPath('kubectl') ?? '', '--server', `http://${name}:1`, 'get', '--raw', '/'], ['', 'use-vc']],
  Node: [(name) => [process.execPath, '-e', `require('dns').lookup('${name}', (_, it) => console.log(it))`], ['']],
}
const NAMES = { web: '10.96.1.1', 'web.default.svc': '10.96.1.1', 'mirror.example.com': '192.0.2.7', nobody: '' }

for (const [asker, [argvFor, paths]] of Object.entries(DNS_CLIENTS))
  test(`${asker} resolves names through its search list, in every query mode`, async () => {
    for (const options of paths) {
      const seen = Object.keys(NAMES).map(async (name) => [name, await found(argvFor(name), options)])
      assert.equal(Object.fromEntries(await Promise.all(seen)), NAMES, options)
    }
  })

test('one connection carries several queries', async () => {
  const client = connect(53, ADDRESS)
  const question = (id: number) =>
    framed(dnsPacket.encode({ type: 'query', id, flags, questions: [{ name: WEB, type: 'A' }] }))
  const sent = Buffer.concat([question(1), question(2)])
  client.write(sent.subarray(0, 9))
  client.end(sent.subarray(9))
  let bytes = Buffer.alloc(0)
  for await (const chunk of client) bytes = Buffer.concat([bytes, chunk])
  const length = 2 + bytes.readUInt16BE(0)
  const packets = [bytes.subarray(2, length), bytes.subarray(length + 2)]
  assert.equal(packets.map(shown), ['1 0 10.96.1.1', '2 0 10.96.1.1'])
})

test('unknown names are forwarded upstream once, and single-label names are never forwarded', async () => {
  received.length = 0
  assert.equal(await resolver.resolve4('www.example.com'), ['192.0.2.7'])
  assert.equal(await resolver.resolve4('www.example.com'), ['192.0.2.7'])
  const lacks = await Promise.allSettled([resolver.resolve4('nowhere.test'), resolver.resolve4('db')])
  assert.equal(
    lacks.map((each) => each.status === 'rejected' && each.reason.code),
    ['ENOTFOUND', 'ENOTFOUND'],
  )
  assert.equal(
    received.filter((line) => !line.endsWith('loop.flotilla')),
    ['udp www.example.com', 'udp nowhere.test'],
  )
})

test('the DNS server keeps running without the agent, and the next agent updates its records', async () => {
  agent.stopping.abort()
  await agent.names.stop(false)
  assert.equal(await resolver.resolve4(WEB), ['10.96.1.1'])
  agent = startAgent()
  await agent.names.sync(services('web', 'db'))
  const added = () => resolver.resolve4('db.default.svc.cluster.local')
  assert.equal(await until(added, { what: 'the new name', timeoutMs: 10_000 }), ['10.96.1.2'])
})

/** Waits until the agent's next check reports this for the machine. */
async function waitForState(isReady: boolean | undefined, message: RegExp): Promise<void> {
  const check = async () => {
    await resolver.resolve4(`n${count++}.example.com`).catch(() => undefined)
    await agent.names.sync(services('web'))
    return state?.isReady === isReady && message.test(state?.message ?? '')
  }
  await until(check, { what: `the agent says ${message}`, timeoutMs: 10_000 })
}
let count = 0

test('an upstream server that forwards back to this machine is skipped and reported', async () => {
  assert.is(state, undefined)
  await writeFile(resolvConf, `nameserver ${ADDRESS}\nnameserver ${LOOPING}\nnameserver ${GOOD}\n`)
  const isProbed = async () => (await resolver.resolve4(`n${count++}.example.com`)) && rounds > 0
  await until(isProbed, { what: 'it has read the file anew', timeoutMs: 10_000 })
  assert.equal(await resolver.resolve4('last.example.com'), ['192.0.2.7'])
  assert.is(rounds, 1)
  await waitForState(true, /^127\.0\.0\.4 in \S+ forwards back to this machine, and is skipped$/)
  await writeFile(resolvConf, `nameserver ${LOOPING}\n`)
  await waitForState(false, /^external names cannot be resolved: 127\.0\.0\.4 in /)
  await writeFile(resolvConf, `nameserver ${ADDRESS}\nnameserver ${GOOD}\n`)
  await waitForState(undefined, /^$/)
})

test('the records follow the fleet while they cannot be saved, and afterward', async () => {
  const serve = async (name: string): Promise<void> => {
    await agent.names.sync(services('web', name))
    await until(() => resolver.resolve4(`${name}.default.svc.cluster.local`), { what: name, timeoutMs: 10_000 })
  }
  const file = join(dataDir, 'agent', 'names.json')
  await serve('before')
  await rm(file, { force: true })
  await mkdir(join(file, 'obstacle'), { recursive: true })
  await serve('unsaved')
  await rm(file, { recursive: true })
  await serve('saved')
  await until(() => readMemoryRecords(dataDir) === undefined, { what: 'only the disk has them', timeoutMs: 10_000 })
})

test.run()
