/** Writes through the fleet v1, etcd v2 and FleetLock APIs appear in the audit log. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import type { Json } from '../../support/api/raw-api.ts'
import { until } from '../../support/until.ts'

const test = suite('auditing the legacy APIs')
const LISTEN = { legacyListen: '127.0.0.1:0', fleetListen: '127.0.0.1:0' }
const FLOTILLA = '/apis/flotilla.dev/v1'
const UNIT = { desiredState: 'loaded', options: [{ section: 'Service', name: 'ExecStart', value: '/bin/hunter2' }] }
let api: TestServer

test.before(async () => {
  api = await startTestServer(LISTEN)
})
test.after(async () => api[Symbol.asyncDispose]())

async function send(url: string, method: string, body?: object, headers = {}): Promise<void> {
  const all = { 'content-type': 'application/json', connection: 'close', ...headers }
  await (await fetch(url, { method, headers: all, body: body ? JSON.stringify(body) : null })).text()
}

const putKey = (key: string, value: unknown, server = api) =>
  send(`${server.etcdV2Url}/v2/keys${key}?value=${encodeURIComponent(JSON.stringify(value))}`, 'PUT')

const readLog = ({ dataDir }: TestServer) => readFileSync(join(dataDir, 'audit.log'), 'utf8')

/** Waits for `count` lines whose path matches. */
function lines(path: RegExp, count: number, of = api): Promise<Json[]> {
  const read = () => {
    const all = readLog(of).split('\n').slice(0, -1)
    const found = all.map((line) => JSON.parse(line)).filter((line) => path.test(line.path))
    return found.length >= count && found
  }
  return until(read, { what: `${count} audit lines for ${path}` })
}

const summary = ({ api, user, verb, resource, name, code }: Json) => [api, user, verb, resource, name, code].join(' ')

test('unit writes on the fleet listener are logged, without reads or content', async () => {
  const url = `${api.fleetV1Url}/fleet/v1/units/local.service`
  await send(url, 'PUT', UNIT)
  await send(url, 'GET')
  await send(url, 'PUT', { desiredState: 'launched' })
  await send(url, 'DELETE')
  await send(url, 'DELETE')
  const found = await lines(/local\.service/, 4)
  assert.equal(found.map(summary), [
    'fleet-v1 flotilla:legacy-fleet create units local.service 201',
    'fleet-v1 flotilla:legacy-fleet update units local.service 204',
    'fleet-v1 flotilla:legacy-fleet delete units local.service 204',
    'fleet-v1 flotilla:legacy-fleet delete units local.service 404',
  ])
  assert.is(found[0].source, '127.0.0.1')
  assert.not.match(readLog(api), 'hunter2')
})

test('a write on the TLS port is logged once, with its user and impersonator', async () => {
  const path = '/fleet/v1/units/remote.service'
  await api.request('PUT', path, { body: UNIT, headers: { 'impersonate-user': 'eve' } })
  await api.request('PUT', path, { body: UNIT })
  const found = await lines(/remote\.service/, 2)
  assert.equal(found.map(summary), [
    'fleet-v1 eve create units remote.service 403',
    'fleet-v1 admin create units remote.service 201',
  ])
  assert.is(found[0].impersonatedBy, 'admin')
})

test('a metadata patch has a line for each machine', async () => {
  const machines = { m1: 'a'.repeat(32), m2: 'b'.repeat(32) }
  for (const [name, machineID] of Object.entries(machines)) {
    await api.request('POST', `${FLOTILLA}/machines`, { body: { metadata: { name }, spec: {} } })
    const patch = { type: 'application/merge-patch+json', body: { status: { machineID } } }
    await api.request('PATCH', `${FLOTILLA}/machines/${name}/status`, patch)
  }
  const patch = Object.values(machines).map((id) => ({ op: 'add', path: `/${id}/metadata/a`, value: { value: 'b' } }))
  await send(`${api.fleetV1Url}/fleet/v1/machines`, 'PATCH', patch)
  assert.equal((await lines(/v1\/machines/, 2)).map(summary), [
    'fleet-v1 flotilla:legacy-fleet patch machines m1 204',
    'fleet-v1 flotilla:legacy-fleet patch machines m2 204',
  ])
})

test('reboot locks are logged, through FleetLock and locksmith', async () => {
  await api.request('POST', `${FLOTILLA}/updatepolicies`, {
    body: { metadata: { name: 'web' }, spec: { maxUnavailable: 5 } },
  })
  const body = { client_params: { id: 'host-1', group: 'web' } }
  await send(`${api.etcdV2Url}/fleetlock/v1/pre-reboot`, 'POST', body, { 'fleet-lock-protocol': 'true' })
  await putKey('/coreos.com/updateengine/rebootlock/groups/web/semaphore', { semaphore: 2, max: 2, holders: [] })
  const found = await lines(/lock/, 2)
  assert.equal(found.map(summary), [
    'fleetlock flotilla:legacy-v2 update updatepolicies web 200',
    'etcd-v2 flotilla:legacy-v2 update updatepolicies web 200',
  ])
  assert.equal(found[0].annotations, { 'flotilla.dev/lock-client': 'host-1' })
})

test("flannel's keys and etcd users are logged, but ordinary keys are not", async () => {
  await putKey('/ordinary', 'hunter2')
  await putKey('/coreos%2Ecom/network/config', { Network: '10.9.0.0/16' })
  await send(`${api.etcdV2Url}/v2/keys/coreos.com/network?recursive=true`, 'DELETE')
  await send(`${api.etcdV2Url}/v2/auth/users/root`, 'PUT', { user: 'root', password: 'hunter2' })
  assert.equal((await lines(/ordinary|network|auth/, 3)).map(summary), [
    'etcd-v2 flotilla:legacy-v2 create subnets flannel 201',
    'etcd-v2 flotilla:legacy-v2 delete subnets  200',
    'etcd-v2 flotilla:legacy-v2 create   201',
  ])
  assert.not.match(readLog(api), 'hunter2')
})

test('ordinary keys are logged on request, without their values', async () => {
  await using other = await startTestServer({ ...LISTEN, audit: { withEtcdKeys: true } })
  await putKey('/ordinary', 'hunter2', other)
  const [line] = await lines(/ordinary/, 1, other)
  assert.equal([line.path, line.code], ['/v2/keys/ordinary', 201])
})

test('an encryption key rotation is audited', async () => {
  await api.request('GET', '/flotilla.dev/secret-keys')
  await api.request('POST', '/flotilla.dev/secret-keys')
  assert.equal((await lines(/secret-keys/, 1)).map(summary), [' admin post   200'])
})

test('a pipelined write is logged although its client disconnects', async () => {
  const socket = await api.connect()
  const head = (line: string) => `${line} HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n`
  await api.request('PUT', '/v2/keys/coreos.com/updateengine/pipelined?value=1')
  socket.write(head('GET /v2/keys/never?wait=true') + head('DELETE /v2/keys/coreos.com/updateengine?recursive=true'))
  const isDeleted = async () => (await api.request('GET', '/v2/keys/coreos.com/updateengine/pipelined')).code === 404
  await until(isDeleted, { what: 'the pipelined delete' })
  socket.destroy()
  assert.is((await lines(/updateengine$/, 1))[0].verb, 'delete')
})

test.run()
