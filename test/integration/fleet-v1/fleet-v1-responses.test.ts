/** Tests the fleet v1 API on a real server: recorded responses, pagination, permissions and listeners. */
import { readFileSync, statSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { ClusterRoleBinding, Machine, Unit } from '../../../crds/index.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { loadEndpoint } from '../../support/api/idle-clients.ts'
import { type FleetV1RequestOptions, requestFleetV1 } from '../../support/clients/fleet-v1-client.ts'
import { runProcess } from '../../support/processes/process.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import { requestWithCertificate } from '../etcd-v2/tls-client.ts'
import { CASES } from './cases.ts'

const test = suite('the fleet v1 API')
const ID = 'a'.repeat(32)
const RUN = [{ section: 'Service', name: 'ExecStart', value: '/bin/true' }]
const socket = join(tempDir(), 'fleet.sock')

let server: TestServer
let admin: ApiClient

test.before(async () => {
  const fleetListen = `127.0.0.1:0,unix://${socket}`
  server = await startTestServer({ fleetListen })
  admin = server.admin
})
test.after(async () => {
  await server[Symbol.asyncDispose]()
})

const request = (method: string, path: string, given?: FleetV1RequestOptions) =>
  requestFleetV1(server.fleetV1Url ?? '', method, path, given)

for (const [group, cases] of CASES)
  test(`${group}: ${cases.length} calls are answered as fleet answers them`, async () => {
    for (const [call, sent, status, reported, type] of cases) {
      const [method = '', ...path] = call.split(' ')
      const response = await request(method, path.join('%20'), { body: sent, ...(type !== undefined && { type }) })
      const expected = typeof reported === 'string' ? { error: { code: status, message: reported } } : reported
      assert.equal(response.body, expected, `${call} ${JSON.stringify(sent)}`)
      assert.is(response.status, status, call)
      assert.is(response.type, reported === undefined ? undefined : 'application/json', call)
    }
  })

test('there are over 150 recorded fleet calls', () => assert.ok(CASES.flatMap(([, cases]) => cases).length > 150))

test('a body that is not JSON or not a unit is rejected', async () => {
  for (const body of ['{', '[]', '{"name":1}', '{"options":{}}', '{"options":[{"value":1}]}']) {
    const response = await request('PUT', '/fleet/v1/units/a.service', { body, type: 'application/json' })
    assert.is(response.status, 400, body)
    assert.match(JSON.stringify(response.body), /"message":"unable to decode body: /)
  }
})

test('a list of 130 units is returned in two pages, in order', async () => {
  const names = Array.from({ length: 130 }, (_, at) => `p${String(at).padStart(3, '0')}.service`)
  await Promise.all(names.map((name) => request('PUT', `/fleet/v1/units/${name}`, { body: { name, options: RUN } })))
  const seen: unknown[] = []
  for (let token: unknown = ''; token !== undefined; ) {
    const { body } = await request('GET', `/fleet/v1/units?nextPageToken=${token}`)
    const page = body as { units: { name: string }[]; nextPageToken?: string }
    seen.push(...page.units.map(({ name }) => name))
    token = page.nextPageToken
  }
  assert.equal(seen, names)
  await Promise.all(names.map((name) => request('DELETE', `/fleet/v1/units/${name}`)))
})

test('machine labels and fleet metadata map in both directions', async () => {
  const labels = { region: 'a', 'example.org/own': 'x' }
  await admin.create(Machine, { metadata: { name: 'm1', labels } })
  const addresses = [{ type: 'InternalIP' as const, address: '192.0.2.7' }]
  await admin.patch(Machine, 'm1', {
    type: 'merge',
    subresource: 'status',
    body: { status: { machineID: ID, addresses } },
  })
  const listed = async () => (await request('GET', '/fleet/v1/machines')).body
  const machine = { id: ID, metadata: { region: 'a' }, primaryIP: '192.0.2.7' }
  assert.equal(await listed(), { machines: [machine] })
  const body = [
    { op: 'add', path: `/${ID}/metadata/disk.x_y-1`, value: { value: 'ssd' } },
    { op: 'replace', path: `/${ID}/metadata/region`, value: { value: 'b' } },
  ]
  assert.is((await request('PATCH', '/fleet/v1/machines', { body })).status, 204)
  assert.equal(await listed(), { machines: [{ ...machine, metadata: { 'disk.x_y-1': 'ssd', region: 'b' } }] })
  const remove = ['disk.x_y-1', 'region', 'never'].map((key) => ({ op: 'remove', path: `/${ID}/metadata/${key}` }))
  assert.is((await request('PATCH', '/fleet/v1/machines', { body: remove })).status, 204)
  assert.equal(await listed(), { machines: [{ id: ID, primaryIP: '192.0.2.7' }] })
  assert.equal((await admin.get(Machine, 'm1')).metadata.labels, { 'example.org/own': 'x' })
  const bad = [{ op: 'add', path: `/${ID}/metadata/a`, value: { value: 'no label' } }]
  assert.is((await request('PATCH', '/fleet/v1/machines', { body: bad })).status, 400)
})

test("a unit created with kubectl appears in fleet's format and keeps its other fields", async () => {
  const content = '# why\n[Service]\nExecStart = /bin/sleep \\\n  9\n'
  await admin.create(Unit, {
    metadata: { name: 'k.service', labels: { mine: '1' } },
    spec: { content, failover: 'none' },
  })
  const { body } = await request('GET', '/fleet/v1/units/k.service')
  const options = [{ name: 'ExecStart', section: 'Service', value: '/bin/sleep \\\n  9' }]
  assert.equal(body, { currentState: 'inactive', desiredState: 'launched', name: 'k.service', options })
  const same = { name: 'k.service', desiredState: 'loaded', options }
  assert.is((await request('PUT', '/fleet/v1/units/k.service', { body: same })).status, 204, 'the same text')
  const { spec, metadata } = await admin.get(Unit, 'k.service')
  assert.equal([spec.content, spec.desiredState, spec.failover], [content, 'loaded', 'none'])
  assert.equal(metadata.labels, { mine: '1' })
  assert.ok(metadata.managedFields?.some((entry) => (entry as { manager?: string }).manager === 'fleet-v1'))
  await admin.delete(Unit, 'k.service')
})

test('a unit that reads a Secret can be started and stopped, but its content cannot be replaced', async () => {
  const credentials = [{ name: 'key', secretKeyRef: { name: 'db', key: 'password' } }]
  const content = '[Service]\nExecStart=/bin/true\n'
  await admin.create(Unit, { metadata: { name: 's.service' }, spec: { content, credentials } })
  const write = (body: object) => request('PUT', '/fleet/v1/units/s.service', { body })
  assert.is((await write({ desiredState: 'loaded' })).status, 204)
  const options = [{ section: 'Service', name: 'ExecStart', value: '/bin/cat %d/key' }]
  const { status, body } = await write({ options, desiredState: 'launched' })
  assert.is(status, 403)
  assert.match(JSON.stringify(body), /only Secrets that its writer may read: secrets \\"db\\" is forbidden/)
  await admin.delete(Unit, 's.service')
})

test('the discovery document is served, also on the group-restricted Unix socket', async () => {
  const [here, there] = await Promise.all([
    request('GET', '/fleet/v1/discovery'),
    requestFleetV1(`unix://${socket}`, 'GET', '/fleet/v1/discovery'),
  ])
  assert.equal(here, there)
  const { id, basePath, rootUrl } = here.body as Record<string, string>
  assert.equal([id, basePath, rootUrl], ['fleet:v1', '/fleet/v1/', '$ENDPOINT/'])
  assert.is(statSync(socket).mode & 0o777, 0o660)
})

test('the TLS port serves the API with the permissions of the certificate', async () => {
  const api = loadEndpoint(server.kubeconfigPath)
  const { status, body } = await requestWithCertificate(api, 'GET', '/fleet/v1/units')
  assert.equal([status, body], [200, '{}'])
  assert.is((await requestWithCertificate(api, 'GET', '/fleet/v1/nothing')).status, 404)
})

test('an endless body is cut off', async () => {
  const body = { name: 'a.service', options: [{ section: 'S', name: 'A', value: 'x'.repeat(3_000_000) }] }
  const response = await request('PUT', '/fleet/v1/units/a.service', { body }).catch(() => undefined)
  assert.ok(response === undefined || response.status === 413)
  const large = { name: 'a.service', options: [{ section: 'S', name: 'A', value: 'x'.repeat(300_000) }] }
  assert.is((await request('PUT', '/fleet/v1/units/a.service', { body: large })).status, 400)
})

test('an address in use is reported, and is an error if it was set explicitly', async () => {
  const other = createServer().listen(0, '127.0.0.1')
  await new Promise((resolve) => other.once('listening', resolve))
  const address = other.address()
  const listen = `127.0.0.1:${typeof address === 'object' ? address?.port : 0}`
  const options = { dataDir: tempDir() }
  const without = await startTestServer({ ...options, fleetListen: { listen, isDefault: true } })
  assert.is(without.fleetV1Url, undefined)
  assert.match(
    without.notices.join(),
    /the fleet v1 API is not listening on 127\.0\.0\.1:\d+ because the address is in use; choose another with --fleet-listen/,
  )
  await without.close()
  const withAgent = await startTestServer({
    ...options,
    legacyListen: { listen, isDefault: true },
    hasLocalAgent: true,
  })
  await withAgent.close()
  assert.equal(withAgent.notices, [], 'the agent serves the default etcd v2 address')
  const refused = await startTestServer({ ...options, fleetListen: listen }).catch((error: Error) => error.message)
  assert.match(
    String(refused),
    /the fleet v1 API cannot listen on .*: the address is already in use .*; choose another --fleet-listen/,
  )
  other.close()
})

test('a stale socket is replaced, but a file or a live socket is not', async () => {
  const dir = tempDir()
  const options = { dataDir: dir }
  const refused = (path: string) =>
    startTestServer({ ...options, fleetListen: `unix://${path}` }).catch((error: Error) => error.message)
  const file = join(dir, 'precious')
  writeFileSync(file, 'kept')
  assert.match(String(await refused(file)), /the address is already in use/)
  assert.is(readFileSync(file, 'utf8'), 'kept')
  assert.match(String(await refused(socket)), /the address is already in use/)
  const left = join(dir, 'left.sock')
  const leave = `require('net').createServer().listen('${left}', () => process.kill(process.pid, 'SIGKILL'))`
  await runProcess([process.execPath, '-e', leave])
  assert.ok(statSync(left).isSocket())
  const after = await startTestServer({ ...options, fleetListen: `unix://${left}` })
  assert.is((await requestFleetV1(`unix://${left}`, 'GET', '/fleet/v1/units')).status, 200)
  await after.close()
})

test('a global unit has a state on each machine, under its one name', async () => {
  const content = '[Service]\nExecStart=/bin/true\n\n[X-Fleet]\nGlobal=true\n'
  const systemd = { loadState: 'loaded', activeState: 'active', subState: 'running' }
  const { uid = '' } = (await admin.create(Unit, { metadata: { name: 'g.service' }, spec: { content } })).metadata
  const owner = { apiVersion: 'flotilla.dev/v1', kind: 'Unit', name: 'g.service', uid, controller: true }
  const ids = ['n2', 'n1'].map((name) => name.padEnd(32, '0'))
  for (const machineID of ids) {
    const machineName = machineID.slice(0, 2)
    const name = `g.${machineName}.service`
    await admin.create(Machine, { metadata: { name: machineName } })
    await admin.patch(Machine, machineName, { type: 'merge', subresource: 'status', body: { status: { machineID } } })
    const spec = { content, unitName: 'g.service', machineName }
    await admin.create(Unit, { metadata: { name, ownerReferences: [owner] }, spec })
    const status = { machineName, currentState: 'launched', systemd }
    await admin.patch(Unit, name, { type: 'merge', subresource: 'status', body: { status } })
  }
  const names = (body: unknown, list: string) =>
    ((body as Record<string, { name: string; machineID?: string }[]>)[list] ?? []).map(
      ({ name, machineID }) => `${name} ${machineID}`,
    )
  assert.equal(names((await request('GET', '/fleet/v1/units')).body, 'units'), ['g.service undefined'])
  const each = ids.toReversed().map((id) => `g.service ${id}`)
  assert.equal(names((await request('GET', '/fleet/v1/state')).body, 'states'), each)
  const one = await request('GET', `/fleet/v1/state?machineID=${ids[0]}&unitName=g.service`)
  assert.equal(names(one.body, 'states'), [`g.service ${ids[0]}`])
  assert.is(((await request('GET', '/fleet/v1/state/g.service')).body as { machineID: string }).machineID, ids[1])
  assert.is((await request('GET', '/fleet/v1/units/g.n1.service')).status, 404)
  assert.is((await request('DELETE', '/fleet/v1/units/g.n1.service')).status, 404)
})

test('storing a unit that fails over without its state returns a Warning header', async () => {
  const put = async (...added: object[]): Promise<string | null> => {
    const options = [...RUN, { section: 'Service', name: 'StateDirectory', value: 'db' }, ...added]
    const response = await fetch(`${server.fleetV1Url}/fleet/v1/units/stateful.service`, {
      method: 'PUT',
      headers: { 'content-type': 'application/json', connection: 'close' },
      body: JSON.stringify({ options }),
    })
    assert.is(response.status, 201)
    return response.headers.get('warning')
  }
  assert.match(String(await put()), 'Failover=none')
  assert.is(await put({ section: 'X-Fleet', name: 'Failover', value: 'none' }), null)
  await request('DELETE', '/fleet/v1/units/stateful.service')
})

test('all requests are denied without the binding of flotilla:legacy-fleet', async () => {
  await admin.delete(ClusterRoleBinding, 'flotilla:legacy-fleet')
  await until(async () => (await request('GET', '/fleet/v1/units')).status === 403, { what: 'units to be refused' })
  const body = { name: 'z.service', options: RUN }
  for (const [method, path, sent] of [
    ['GET', '/fleet/v1/machines', undefined],
    ['GET', '/fleet/v1/state', undefined],
    ['GET', '/fleet/v1/units/z.service', undefined],
    ['DELETE', '/fleet/v1/units/z.service', undefined],
    ['PUT', '/fleet/v1/units/z.service', body],
    ['PATCH', '/fleet/v1/machines', [{ op: 'remove', path: `/${ID}/metadata/a` }]],
  ] as const) {
    const response = await request(method, path, { body: sent })
    assert.is(response.status, 403, `${method} ${path}`)
    assert.match(JSON.stringify(response.body), /User \\"flotilla:legacy-fleet\\" cannot /)
  }
})

test.run()
