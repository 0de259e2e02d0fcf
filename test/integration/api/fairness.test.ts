// deadline: 60 s
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { MACHINE_LEASES } from '../../../crds/group.ts'
import { ConfigMap } from '../../../crds/index.ts'
import type { Kind } from '../../../crds/kind/kind.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { type Caller, LEASES, MERGE } from '../../support/api/raw-api.ts'
import { within } from '../../support/within.ts'

const test = suite('priority and fairness')

const OBJECTS = 10_000
const LOOPS = 200
const FLOOD_MS = 6_000
/** A machine that is silent for longer loses its units. */
const LEASE_MS = 8_000
/** Requests of one connection, and connections: more than the queue of one user holds. */
const AT_ONCE = 130
const CONNECTIONS = 7
const CONFIG_MAPS = '/api/v1/namespaces/default/configmaps'

let api: TestServer

async function fill(): Promise<void> {
  const { registry } = api
  const data = { filler: 'x'.repeat(500) }
  for (let at = 0; at < OBJECTS; at += 500) {
    const names = Array.from({ length: 500 }, (_, i) => `c${at + i}`)
    const object = (name: string) => ({
      apiVersion: 'v1',
      kind: 'ConfigMap',
      metadata: { name, namespace: 'default' },
      data,
    })
    await Promise.all(names.map((name) => registry.create(ConfigMap as Kind, 'default', object(name))))
  }
}

/** Simulates a joining machine: its Machine records the key, and it creates its own Lease. */
async function join(name: string): Promise<Caller> {
  const pair = await api.pki.issueClient({ commonName: `machine:${name}`, organizations: ['flotilla:machines'] })
  const created = await api.request('POST', '/apis/flotilla.dev/v1/machines', {
    body: { metadata: { name }, spec: {} },
  })
  assert.is(created.code, 201)
  const status = { status: { keyHashes: [pair.keyHash] } }
  await api.request('PATCH', `/apis/flotilla.dev/v1/machines/${name}/status`, { body: status, type: MERGE })
  const machine = api.caller(pair)
  const lease = { metadata: { name }, spec: { holderIdentity: name, leaseDurationSeconds: 8 } }
  const { code } = await api.request('POST', LEASES.replace('default', MACHINE_LEASES), { body: lease, as: machine })
  assert.is(code, 201)
  return machine
}

interface Flood {
  lists: number
  refused: number
  stop(): Promise<void>
}

function flood(as: Caller): Flood {
  let going = true
  const state = { lists: 0, refused: 0, stop: async () => {} }
  const loop = async (): Promise<void> => {
    while (going) {
      const response = await api.open(CONFIG_MAPS, { as })
      for await (const _ of response) if (!going) response.destroy()
      if (response.statusCode === 200) state.lists++
      else state.refused++
    }
  }
  const loops = Array.from({ length: LOOPS }, () => loop().catch(() => undefined))
  state.stop = async () => {
    going = false
    void as.agent.destroy()
    await Promise.all(loops)
  }
  return state
}

async function renewals(machine: Caller, name: string, isGoing: () => boolean): Promise<number[]> {
  const took: number[] = []
  while (isGoing()) {
    const startMs = performance.now()
    const body = { spec: { renewTime: new Date().toISOString().replace('Z', '000Z') } }
    const path = `${LEASES.replace('default', MACHINE_LEASES)}/${name}`
    const { code } = await api.request('PATCH', path, { body, type: MERGE, as: machine })
    assert.is(code, 200)
    took.push(performance.now() - startMs)
  }
  return took.sort((a, b) => a - b)
}

test.before(async () => {
  api = await startTestServer()
  await fill()
})
test.after(async () => api[Symbol.asyncDispose]())

test('Leases are renewed in time and other users are served while 200 clients list 10,000 objects', async () => {
  const machine = await join('m1')
  const flooder = api.caller(await api.pki.issueClient({ commonName: 'flooder', organizations: ['system:masters'] }))
  const storm = flood(flooder)
  const quiet: number[] = []
  const until = performance.now() + FLOOD_MS
  const isGoing = () => performance.now() < until || storm.lists === 0
  const other = (async () => {
    while (isGoing()) {
      const startMs = performance.now()
      assert.is((await api.request('GET', '/api/v1/namespaces/default')).code, 200)
      quiet.push(performance.now() - startMs)
    }
  })()
  const took = await renewals(machine, 'm1', isGoing)
  await other
  const metrics = (await api.request('GET', '/metrics')).text
  await storm.stop()
  const p99 = (sorted: readonly number[]) => Math.round(sorted[Math.floor(sorted.length * 0.99)] ?? 0)
  quiet.sort((a, b) => a - b)
  const waiting = /apiserver_current_inqueue_requests\{request_kind="others"\} (\d+)/.exec(metrics)?.[1]
  console.log(
    `${took.length} renewals p99 ${p99(took)} ms; ${quiet.length} gets of another user p99 ${p99(quiet)} ms; ${storm.lists} lists, ${storm.refused} refused, ${waiting} waiting`,
  )
  assert.ok(Number(waiting) > 0)
  assert.ok(p99(took) < LEASE_MS, 'no machine would be taken for lost')
})

/** Returns the responses to pipelined requests on one connection. */
async function allAtOnce(): Promise<string> {
  const socket = await api.connect()
  let received = ''
  socket.setEncoding('latin1').on('data', (text: string) => {
    received += text
  })
  const request = `GET ${CONFIG_MAPS}?labelSelector=none%3Dx HTTP/1.1\r\nhost: x\r\n`
  socket.write(`${`${request}\r\n`.repeat(AT_ONCE - 1)}${request}connection: close\r\n\r\n`)
  await within(20_000, new Promise((resolve) => socket.on('close', resolve)), 'all answers')
  return received
}

test('a user with a full queue gets 429 with Retry-After, and other users are served', async () => {
  const received = await Promise.all(Array.from({ length: CONNECTIONS }, allAtOnce))
  const codes = received.map((text) => [...text.matchAll(/HTTP\/1\.1 (\d{3}) /g)].map(([, code]) => Number(code)))
  assert.equal(
    codes.map(({ length }) => length),
    Array.from({ length: CONNECTIONS }, () => AT_ONCE),
  )
  assert.equal([...new Set(codes.flat())].sort(), [200, 429])
  assert.is(received.join('').match(/retry-after: 1\r\n/gi)?.length, codes.flat().filter((code) => code === 429).length)
  assert.is((await api.request('GET', '/api/v1/namespaces/default')).code, 200)
})

test.run()
