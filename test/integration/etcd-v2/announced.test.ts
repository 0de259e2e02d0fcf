/** Ready, annotated Pods and Units appear as keys to the real etcdctl. */

import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { parseAllDocuments } from 'yaml'
import { Event, Namespace, Pod } from '../../../crds/kubernetes/index.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { Unit } from '../../../crds/unit/unit.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { expandVariables } from '../../../node-agent/units/process/command-line.ts'
import { parseService } from '../../../node-agent/units/process/service-spec.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { etcdV2Client } from '../../support/etcd-v2/json-client.ts'
import { freePorts } from '../../support/network/free-ports.ts'
import { runProcess, startProcess } from '../../support/processes/process.ts'
import { commandPath, suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('announced as etcd v2 keys', { needs: ['etcd'] })
const NAMESPACE = { namespace: 'default' }
const ANNOTATIONS = { 'flotilla.dev/announce': 'web' }
const ENVIRONMENT = { ETCDCTL_API: '2', ETCDCTL_ENDPOINTS: undefined }
const dataDir = tempDir()

let server: TestServer
let admin: ApiClient
const start = async () => {
  server = await startTestServer({ dataDir, legacyListen: '127.0.0.1:0', store: 'embedded' })
  admin = server.admin
}
const stop = async () => {
  await server[Symbol.asyncDispose]()
}
test.before(start)
test.after(stop)

const keys = () => etcdV2Client(server.etcdV2Url ?? '')
const command = (line: string) => [
  ...[commandPath('etcdctl') ?? 'etcdctl', '--endpoints', server.etcdV2Url ?? ''],
  ...line.split(' '),
]
const etcdctl = async (line: string) => (await runProcess(command(line), { env: ENVIRONMENT })).stdout.trim()
const waitForValue = (key: string, value: string | undefined) =>
  until(async () => (await keys().get(key)).node?.value === value, { what: `${key} is ${value}` })

async function createPod(name: string, podIP: string, ports: object[] = [{ containerPort: 80 }]): Promise<void> {
  const spec = { containers: [{ name: 'main', image: 'web:1', ports }] } as unknown as Pod['spec']
  await admin.create(Pod, { metadata: { name, annotations: ANNOTATIONS }, spec }, NAMESPACE)
  await setReady(name, 'True', podIP)
}

async function setReady(name: string, status: string, podIP: string): Promise<void> {
  const conditions = [{ type: 'Ready', status }]
  const body = { status: { phase: 'Running', podIP, podIPs: [{ ip: podIP }], conditions } }
  await admin.patch(Pod, name, { ...NAMESPACE, type: 'merge', subresource: 'status', body })
}

test('a Pod has a key only while it is ready', async () => {
  // etcdctl may start to watch only after the key was written.
  const line = `watch -f -r --after-index ${await keys().index()} /services`
  await using watch = await startProcess(command(line), { env: ENVIRONMENT })
  await createPod('one', '10.244.1.2')
  await watch.waitForLine(/10\.244\.1\.2:80/)
  assert.is(await etcdctl('ls -r /services'), '/services/web\n/services/web/one')
  await setReady('one', 'False', '10.244.1.2')
  await waitForValue('/services/web/one', undefined)
  await setReady('one', 'True', '10.244.1.3')
  await waitForValue('/services/web/one', '10.244.1.3:80')
  await admin.delete(Pod, 'one', { ...NAMESPACE, graceSeconds: 0 })
  await waitForValue('/services/web/one', undefined)
})

test('the key of a running Unit has the address of its machine', async () => {
  await admin.create(Machine, { metadata: { name: 'm1' } })
  const addresses = [{ type: 'InternalIP', address: '192.0.2.7' }]
  await admin.patch(Machine, 'm1', { type: 'merge', subresource: 'status', body: { status: { addresses } } })
  const spec = { content: '[Service]\nExecStart=/bin/true\n', ports: [{ port: 8_080 }] } as unknown as Unit['spec']
  await admin.create(Unit, { metadata: { name: 'db@1.service', annotations: ANNOTATIONS }, spec })
  const active = { type: 'Active', status: 'True', reason: 'Running', message: '' }
  const conditions = [{ ...active, lastTransitionTime: '2026-01-01T00:00:00Z' }]
  const body = { status: { machineName: 'm1', currentState: 'launched', conditions } }
  await admin.patch(Unit, 'db@1.service', { type: 'merge', subresource: 'status', body })
  await waitForValue('/services/web/db@1.service', '192.0.2.7:8080')
  const moved = { status: { addresses: [{ type: 'InternalIP', address: '192.0.2.8' }] } }
  await admin.patch(Machine, 'm1', { type: 'merge', subresource: 'status', body: moved })
  await waitForValue('/services/web/db@1.service', '192.0.2.8:8080')
})

test('client keys are preserved, and taken over once they are deleted', async () => {
  await etcdctl('set /services/web/two 10.0.0.1:1')
  await createPod('two', '10.244.1.4')
  await createPod('three', '10.244.1.5')
  await waitForValue('/services/web/three', '10.244.1.5:80')
  assert.is(await etcdctl('get /services/web/two'), '10.0.0.1:1')
  await etcdctl('set /services/web/three 10.0.0.2:1')
  await admin.delete(Pod, 'three', { ...NAMESPACE, graceSeconds: 0 })
  await etcdctl('rm /services/web/two')
  await waitForValue('/services/web/two', '10.244.1.4:80')
  assert.is(await etcdctl('get /services/web/three'), '10.0.0.2:1')
})

test('a restarted server rewrites no keys and removes stale ones', async () => {
  const before = await keys().index()
  await stop()
  await start()
  assert.is(await keys().index(), before)
  await admin.delete(Pod, 'two', { ...NAMESPACE, graceSeconds: 0 })
  await waitForValue('/services/web/two', undefined)
})

test('an object that cannot be announced gets an Event', async () => {
  await createPod('portless', '10.244.1.6', [])
  const findEvent = async () => {
    const { items } = await admin.list(Event, NAMESPACE)
    const isWarning = ({ type }: (typeof items)[number]) => type === 'Warning'
    return items.find((event) => isWarning(event) && event.involvedObject.name === 'portless')?.message
  }
  const message = await until(findEvent, { what: 'an Event' })
  assert.match(message ?? '', /the object must declare a port/)
})

async function announceFrom(namespace: string, name: string, service: string): Promise<void> {
  const spec = { containers: [{ name: 'main', image: 'web:1', ports: [{ containerPort: 80 }] }] } as Pod['spec']
  await admin.create(
    Pod,
    { metadata: { name, annotations: { 'flotilla.dev/announce': service } }, spec },
    { namespace },
  )
  const status = { phase: 'Running', podIP: '10.244.2.2', conditions: [{ type: 'Ready', status: 'True' }] }
  await admin.patch(Pod, name, { namespace, type: 'merge', subresource: 'status', body: { status } })
}

async function refusalOf(namespace: string, name: string): Promise<string> {
  const find = async () =>
    (await admin.list(Event, { namespace })).items.find(
      ({ type, involvedObject }) => type === 'Warning' && involvedObject.name === name,
    )?.message
  return (await until(find, { what: `a Warning about ${name}` })) ?? ''
}

test('a namespace announces only the names that an administrator lists for it', async () => {
  const allow = (names: string | null) =>
    admin.patch(Namespace, 'guests', {
      type: 'merge',
      body: { metadata: { annotations: { 'flotilla.dev/announce-names': names } } },
    })
  await admin.create(Namespace, { metadata: { name: 'guests' } })
  await announceFrom('guests', 'guest', 'shop')
  assert.match(await refusalOf('guests', 'guest'), 'the namespace "guests" may not announce "shop"')
  assert.is((await keys().get('/services/shop/guest')).node, undefined)
  await allow('blog, shop')
  await waitForValue('/services/shop/guest', '10.244.2.2:80')
  await announceFrom('default', 'intruder', 'shop')
  assert.match(await refusalOf('default', 'intruder'), 'the namespace "default" may not announce "shop"')
  assert.is((await keys().get('/services/shop/intruder')).node, undefined)
  await allow(null)
  await waitForValue('/services/shop/guest', undefined)
})

test('the example runs a proxy from the keys', async () => {
  const backend = createServer((_, response) => response.end('hello')).listen(0, '127.0.0.1')
  await once(backend, 'listening')
  const { port } = backend.address() as AddressInfo
  const spec = { containers: [{ name: 'main', image: 'web:1', ports: [{ containerPort: port }] }] } as Pod['spec']
  const annotations = { 'flotilla.dev/announce': 'hello' }
  await admin.create(Pod, { metadata: { name: 'hello', annotations }, spec }, NAMESPACE)
  await setReady('hello', 'True', '127.0.0.1')
  await waitForValue('/services/hello/hello', `127.0.0.1:${port}`)
  const text = readFileSync(join(import.meta.dirname, '../../../manifests/examples/announced.yaml'), 'utf8')
  const units = parseAllDocuments(text).map((document) => document.toJS() as Unit)
  const proxy = units.find(({ metadata }) => metadata.name === 'proxy.service')
  const unit = { name: 'proxy.service', content: proxy?.spec.content ?? '' }
  const [command] = parseService(unit, (word) => word.replaceAll('%%', '%')).start
  const [free] = await freePorts(1)
  const environment = { PORT: String(free), ETCD: new URL(server.etcdV2Url ?? '').host }
  const args = expandVariables(command?.args ?? [], new Map(Object.entries(environment)))
  await using _running = await startProcess([command?.path ?? '', ...args], { env: environment })
  const request = () => fetch(`http://127.0.0.1:${free}/`).then((response) => response.text())
  assert.is(await until(() => request().catch(() => undefined), { what: 'an answer by way of the proxy' }), 'hello')
  backend.closeAllConnections()
  backend.close()
})

test.run()
