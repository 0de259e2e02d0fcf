/** `metrics.k8s.io` with one real agent and one unresponsive agent. */
import { once } from 'node:events'
import { type AddressInfo, createServer, type Server } from 'node:net'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Api, openApi } from '../../../bin/cli/client/api.ts'
import { TABLE_ACCEPT } from '../../../bin/cli/client/tables.ts'
import { ClusterRoleBinding, Machine, Unit } from '../../../crds/index.ts'
import { quantityNumber } from '../../../crds/kind/quantity.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import type { StatsSummary } from '../../../lib/domain/agent-api/stats-summary.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { until } from '../../support/until.ts'

const test = suite('metrics of machines and units')
const METRICS = '/apis/metrics.k8s.io/v1beta1'
let fleet: ControlPlane
let api: Api
let silent: Server
let callers = 0

test.before(async () => {
  fleet = await startControlPlane({ controllers: false })
  api = openApi({ kubeconfig: fleet.kubeconfig }, {})
  silent = createServer(() => {
    callers += 1
  }).listen(0, '127.0.0.1')
  await Promise.all([once(silent, 'listening'), fleet.startMachine('m1')])
  const { port } = silent.address() as AddressInfo
  const ready = { type: 'Ready', status: 'True', reason: 'AgentReady', message: '', lastTransitionTime: NOW }
  const status = { agent: { address: '127.0.0.1', port }, conditions: [ready] }
  await fleet.admin.create(Machine, { metadata: { name: 'mute' } })
  await fleet.admin.patch(Machine, 'mute', { type: 'merge', subresource: 'status', body: { status } })
  for (const [name, app] of Object.entries({ 'web.service': 'web', 'db.service': 'db' })) {
    const resources = { requests: { cpu: '250m', memory: '64Mi' } }
    const spec = { content: '[Service]\nExecStart=/bin/sleep infinity\n', machineName: 'm1' } as Unit['spec']
    await fleet.admin.create(Unit, { metadata: { name, labels: { app } }, spec: { ...spec, resources } })
  }
  await until(async () => (await namesIn('units')).length === 2, { what: 'both units', timeoutMs: 20_000 })
})
test.after(async () => {
  await api.close()
  await fleet[Symbol.asyncDispose]()
  silent.close()
})

const NOW = new Date().toISOString()
const GROUP = ['cpu', 'memory']
const DISK = ['diskUsed', 'diskRead', 'diskWritten']
const NETWORK = ['networkReceived', 'networkSent']

// biome-ignore lint/suspicious/noExplicitAny: an answer is looked at field by field
const get = async (path: string, accept?: string): Promise<any> =>
  (await api.request('GET', path, accept ? { accept } : {})).value
const namesIn = async (plural: string): Promise<string[]> =>
  (await get(`${METRICS}/${plural}`)).items.map(({ metadata }: Machine) => metadata.name)
const refusalOf = (method: 'GET' | 'DELETE', path: string) =>
  api.request(method, path).then(
    () => 'none',
    (error: unknown) => (isApiError(error) ? error.code : error),
  )

test('an unresponsive machine is omitted and not queried again immediately', async () => {
  assert.equal(await namesIn('nodes'), ['m1'])
  const requested = callers
  assert.equal(await namesIn('nodes'), ['m1'])
  assert.is(callers, requested)
  assert.is(await refusalOf('GET', `${METRICS}/nodes/mute`), 404)
})

test('machine metrics include capacity and requests', async () => {
  const { usage, capacity, requests } = await get(`${METRICS}/nodes/m1`)
  assert.equal(requests, { cpu: '500m', memory: '128Mi' })
  assert.ok(quantityNumber(capacity.cpu) >= 1 && quantityNumber(capacity.memory) > quantityNumber(usage.memory))
})

test('unit metrics support selectors and tables and are read-only', async () => {
  assert.equal(await namesIn('units?labelSelector=app%3Dweb'), ['web.service'])
  assert.equal(await namesIn('units?fieldSelector=metadata.name%3Ddb.service'), ['db.service'])
  const { columnDefinitions, rows } = await get(`${METRICS}/units/web.service`, TABLE_ACCEPT)
  assert.equal(
    columnDefinitions.map(({ name }: { name: string }) => name),
    ['Name', 'Machine', 'cpu', 'memory', 'Tasks', 'Window'],
  )
  assert.match(rows[0].cells.join(' '), /^web\.service m1 \d+[num]? \d+[KM]i 1 [\d.]+s$/)
  assert.is(await refusalOf('DELETE', `${METRICS}/units/web.service`), 405)
  assert.is(await refusalOf('GET', `${METRICS}/units?watch=true`), 405)
  assert.is(await refusalOf('GET', `${METRICS}/units/none.service`), 404)
})

test('the stats summary includes disk and network and the proxy serves no logs or actions', async () => {
  const proxy = '/api/v1/nodes/m1/proxy'
  const { node, units }: StatsSummary = await get(`${proxy}/stats/summary`)
  assert.is(node.nodeName, 'm1')
  assert.ok((node.fs?.capacityBytes ?? 0) > 0)
  assert.ok(node.network)
  assert.equal(units.map(({ name }) => name).sort(), ['db.service', 'web.service'])
  for (const path of ['', '/log', '/units/web.service/action']) assert.is(await refusalOf('GET', proxy + path), 404)
})

test('machines and units have 15 minutes of history, which can be filtered by time', async () => {
  const path = `${METRICS}/units/web.service/history`
  await until(async () => (await get(path)).series.cpu.length > 0, { what: 'a point', timeoutMs: 40_000 })
  const { kind, metadata, stepSeconds, end, series } = await get(path)
  assert.equal([kind, metadata.name, stepSeconds, Object.keys(series)], ['LoadHistory', 'web.service', 10, GROUP])
  assert.ok(series.memory.at(-1) > 0)
  assert.equal((await get(`${path}?since=${end}`)).series.cpu.length <= 1, true)
  const machine = await get(`${METRICS}/nodes/m1/history`)
  assert.equal(Object.keys(machine.series), [...GROUP, ...DISK, ...NETWORK])
  assert.ok(machine.capacity.memory > machine.series.memory.at(-1) && machine.capacity.disk > 0)
})

test('a request for unavailable history fails with the reason', async () => {
  assert.is(await refusalOf('GET', `${METRICS}/units/web.service/history?since=yesterday`), 400)
  assert.is(await refusalOf('GET', `${METRICS}/units/none.service/history`), 404)
  assert.is(await refusalOf('GET', `${METRICS}/nodes/mute/history`), 503)
  assert.is(await refusalOf('DELETE', `${METRICS}/nodes/m1/history`), 405)
})

test('viewers can read metrics but cannot reach an agent', async () => {
  const roleRef = { apiGroup: 'rbac.authorization.k8s.io', kind: 'ClusterRole', name: 'view' }
  const subjects = [{ apiGroup: roleRef.apiGroup, kind: 'User', name: 'vera' }]
  await fleet.admin.create(ClusterRoleBinding, { metadata: { name: 'vera' }, roleRef, subjects })
  const may = async (attributes: object) => {
    const spec = { user: 'vera', resourceAttributes: { verb: 'get', ...attributes } }
    const body = { apiVersion: 'authorization.k8s.io/v1', kind: 'SubjectAccessReview', spec }
    const { value } = await api.request('POST', '/apis/authorization.k8s.io/v1/subjectaccessreviews', { body })
    return (value as { status: { allowed: boolean } }).status.allowed
  }
  await until(() => may({ group: 'metrics.k8s.io', resource: 'nodes' }), { what: 'the right to metrics' })
  assert.is(await may({ group: 'metrics.k8s.io', resource: 'nodes', subresource: 'history' }), true)
  assert.is(await may({ resource: 'nodes', subresource: 'proxy' }), false)
})

test.run()
