/** Knot DNS: a primary that accepts signed updates, or a secondary that transfers only on request. */
import { execFile } from 'node:child_process'
import { createSocket } from 'node:dgram'
import { Resolver } from 'node:dns/promises'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import * as dnsPacket from 'dns-packet'
import { freePorts } from '../../support/network/free-ports.ts'
import { startProcess } from '../../support/processes/process.ts'
import { commandPath } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

export const TSIG_SECRET = Buffer.from('the secret of the test key').toString('base64')
/** The content of a key file. */
export const TSIG_KEY = `hmac-sha256:flotilla:${TSIG_SECRET}`

export interface KnotOptions {
  /** The local address to listen on. Defaults to loopback. */
  readonly host?: string
  readonly port?: number
  /** The address of the server whose secondary this one is. */
  readonly primary?: string
  /** The record types that the key may update. */
  readonly updateTypes?: readonly string[]
}

export type Knot = Awaited<ReturnType<typeof startKnot>>

/** `zones` maps each zone to its records. */
export async function startKnot(zones: Record<string, readonly string[]>, options: KnotOptions = {}) {
  const { host = '127.0.0.1', primary, updateTypes = ['A', 'TXT'] } = options
  const directory = tempDir()
  const port = options.port ?? (await freePorts(1))[0]
  const socket = join(directory, 'knot.sock')
  const head = ['$TTL 60', '@ SOA ns admin 1 3600 3600 86400 60', '@ NS ns', 'ns A 127.0.0.1']
  if (primary === undefined)
    for (const [name, records] of Object.entries(zones))
      writeFileSync(join(directory, `${name}.zone`), [...head, ...records, ''].join('\n'))
  const config = `
server:
  rundir: ${directory}
  listen: ${host}@${port}
  udp-workers: 1
  tcp-workers: 1
  background-workers: 1
database:
  storage: ${directory}
key:
  - id: flotilla
    algorithm: hmac-sha256
    secret: ${TSIG_SECRET}
remote:
  - id: primary
    address: ${(primary ?? `127.0.0.1:${port}`).replace(':', '@')}
acl:
  - id: update
    key: flotilla
    action: update
    update-type: [${updateTypes.join(', ')}]
  - id: transfer
    address: 127.0.0.1
    action: transfer
template:
  - id: default
    storage: ${directory}
    ${primary ? 'master: primary' : 'acl: [update, transfer]'}
zone:
${Object.keys(zones)
  .map((name) => `  - domain: ${name}\n`)
  .join('')}`
  writeFileSync(join(directory, 'knot.conf'), config)
  const knotd = await startProcess([commandPath('knotd') ?? '', '-c', join(directory, 'knot.conf')])
  const address = `${host}:${port}`
  const resolver = new Resolver({ timeout: 1_000 })
  resolver.setServers([address])
  await until(() => Promise.all(Object.keys(zones).map((name) => resolver.resolveSoa(name))), { what: 'Knot' }).catch(
    (cause) => Promise.reject(new Error(knotd.lines.join('\n'), { cause })),
  )
  return {
    address,
    control: (...args: string[]) => promisify(execFile)(commandPath('knotc') ?? '', ['-s', socket, ...args]),
    txt: async (name: string): Promise<string[]> => (await resolver.resolveTxt(name).catch(emptyIfAbsent)).flat(),
    /** Sorted. */
    a: async (name: string): Promise<string[]> => (await resolver.resolve4(name).catch(emptyIfAbsent)).toSorted(),
    /** Increases with every change of the zone. */
    serial: async (zone: string): Promise<number> => (await resolver.resolveSoa(zone)).serial,
    cname: async (name: string) => (await resolver.resolveCname(name).catch(() => []))[0],
    stop: () => knotd.stop(),
  }
}

function emptyIfAbsent(error: NodeJS.ErrnoException): never[] {
  if (error.code !== 'ENOTFOUND' && error.code !== 'ENODATA') throw error
  return []
}

/** The CA's resolver. Pebble expects it to follow CNAME records, which Knot does only within a zone. */
export async function startResolver(knot: Knot) {
  const socket = createSocket('udp4', async (message, { address, port }) => {
    const { id, questions = [] } = dnsPacket.decode(message)
    const name = questions[0]?.name ?? ''
    const values = await knot.txt((await knot.cname(name)) ?? name).catch(() => [])
    const responses = values.map((data) => ({ type: 'TXT' as const, name, data }))
    socket.send(dnsPacket.encode({ type: 'response', id, questions, answers: responses }), port, address)
  })
  await once(socket.bind(0, '127.0.0.1'), 'listening')
  return { address: `127.0.0.1:${socket.address().port}`, stop: () => void socket.close() }
}
