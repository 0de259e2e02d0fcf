// extended, deadline: 90 s
/** Endpoints that drop all packets while the API still lists them as ready, with a real HAProxy. */
import { Agent, createServer } from 'node:http'
import * as assert from 'uvu/assert'
import { runOrThrow } from '../../../lib/os/command.ts'
import { sendCommand } from '../../../node-agent/ingress/admin-socket.ts'
import { listStalledConnections } from '../../../node-agent/ingress/stalled-connections.ts'
import { driveStage, outcome } from '../../support/ingress/drive.ts'
import { echo, listen } from '../../support/ingress/echo.ts'
import { pathTo, ruleOf, send } from '../../support/ingress/objects.ts'
import { ADDRESS, STAGE_REQUIREMENTS, type Stage, startStage } from '../../support/ingress/stage.ts'
import { moveToOwnNetwork } from '../../support/lab/own-namespaces.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'

moveToOwnNetwork()
const test = suiteOf('unreachable ingress endpoints', { needs: [...STAGE_REQUIREMENTS, 'nftables'] })
const ENDPOINTS = ['10.77.0.11', '10.77.0.12', '10.77.0.13'] as const
const [A, B, C] = ENDPOINTS
const OWN = 'ingress.flotilla.dev'
let stage: Stage
const { create, eventually } = driveStage(() => stage)
const posted: string[] = []

const nft = (command: string) => runOrThrow('nft', [command])
const cut = (...addresses: string[]) => nft(`add rule ip cut input ip daddr { ${addresses.join()} } drop`)
const heal = () => nft('flush chain ip cut input')

/** Each site has a port of its own, so its endpoints are distinct from those of earlier tests. */
async function serve(name: string, addresses: readonly string[], annotations: Record<string, string> = {}) {
  const server = createServer({ keepAliveTimeout: 0 }, (request, response) => {
    if (request.method === 'POST') posted.push(name)
    echo(request, response)
  })
  // An endpoint that is cut off never learns that the proxy has closed a connection.
  server.on('connection', (socket) => socket.unref())
  await stage.expose(name, await listen(server), addresses)
  await create(name, { rules: [ruleOf(`${name}.test`, pathTo(name))] }, annotations)
  await eventually(() => listEnabled(name), addresses)
  await eventually(async () => (await send(ADDRESS, `http://${name}.test/`)).status, 200)
}

async function listEnabled(name: string): Promise<string[]> {
  const state = await sendCommand(`${stage.directory}/admin.sock`, 'show servers state')
  const addresses = state.split('\n').flatMap((line) => {
    const [, backend, , , address = '', , adminState] = line.split(' ')
    return backend?.startsWith(`default:${name}:`) && adminState === '0' ? address : []
  })
  return addresses.sort()
}

/** Returns the options of a client whose next request reuses an idle connection to its endpoint. */
async function openSession(url: string) {
  const agent = new Agent({ keepAlive: true, maxSockets: 1 })
  const { body, headers } = await send(ADDRESS, url, { agent })
  const cookie = headers['set-cookie']?.[0]?.split(';')[0] ?? ''
  return { endpoint: body.split(' ')[0] ?? '', options: { agent, headers: { cookie } } }
}

test.before(async () => {
  stage = await startStage()
  await nft('add table ip cut; add chain ip cut input { type filter hook input priority 0; }')
})
test.after.each(async () => void (await heal()))
test.after(async () => await stage?.[Symbol.asyncDispose]())

for (const [name, annotations] of Object.entries({
  plain: {},
  hashed: { [`${OWN}/upstream-hash-by`]: '$request_uri' },
}))
  test(`${name}: no request fails with two of three endpoints dead, and they are used again when they return`, async () => {
    await serve(name, ENDPOINTS, annotations)
    await cut(A, B)
    const paths = Array.from({ length: 60 }, (_, index) => `/${index}`)
    const outcomes = await Promise.all(paths.map((path) => outcome(`http://${name}.test${path}`)))
    assert.equal(
      outcomes,
      paths.map((path) => `${C} ${path}`),
    )
    await eventually(() => listEnabled(name), [C])
    await heal()
    await eventually(() => listEnabled(name), ENDPOINTS)
  })

test('on an idle connection to a dead endpoint, a sticky GET moves to another one, and a POST is not repeated', async () => {
  await serve('sticky', ENDPOINTS, { [`${OWN}/affinity`]: 'cookie' })
  const url = 'http://sticky.test/'
  const reader = await openSession(url)
  const writer = await openSession(url)
  await cut(reader.endpoint, writer.endpoint)
  const [read, written] = await Promise.all([
    send(ADDRESS, url, reader.options),
    outcome(url, { ...writer.options, method: 'POST', body: 'order' }).catch(String),
  ])
  assert.is(read.status, 200)
  assert.ok(read.headers['set-cookie'])
  assert.match(String(written), /^502$|socket hang up/)
  assert.equal(posted, [])
  for (const { options } of [reader, writer]) options.agent.destroy()
})

for (const [name, addresses] of Object.entries({ only: [A], all: [A, B] }))
  test(`${name}: without an alternative, endpoints stay in use and a request outlasts the interruption`, async () => {
    await serve(name, addresses, { [`${OWN}/affinity`]: 'cookie' })
    const url = `http://${name}.test/`
    const sessions = []
    for (const _ of addresses) sessions.push(await openSession(url))
    await cut(...addresses)
    const pending = Promise.all(
      sessions.map(({ options }) => outcome(url, { ...options, method: 'PATCH' }).catch(String)),
    )
    const isPastAbortLimit = async () =>
      (await listStalledConnections()).some(({ retransmissions }) => retransmissions >= 5)
    await until(isPastAbortLimit, { what: 'five retransmissions', timeoutMs: 20_000 })
    assert.equal(await listEnabled(name), addresses)
    await heal()
    assert.equal(
      await pending,
      sessions.map(({ endpoint }) => `${endpoint} /`),
    )
    for (const { options } of sessions) options.agent.destroy()
  })

test.run()
