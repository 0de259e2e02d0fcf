// deadline: 90 s
/** What `flotilla expose` leaves behind when its check fails. The server is real, and the proxy's check is simulated. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Api, openApi } from '../../../bin/cli/client/api.ts'
import type { Session } from '../../../bin/cli/client/session.ts'
import { expose } from '../../../bin/cli/ingress/expose.ts'
import { INGRESS_CONTROLLER } from '../../../crds/keys/ingress.ts'
import { Deployment, Service } from '../../../crds/kubernetes/index.ts'
import { Ingress, IngressClass } from '../../../crds/kubernetes/network.ts'
import { Unit } from '../../../crds/unit/unit.ts'
import { CLASS_NAME } from '../../../lib/domain/ingress/class.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'

const test = suite('a failed check of expose')
const IN_DEFAULT = { namespace: 'default' }
const OPEN_PORT = 8080
let server: TestServer
let api: Api

test.before(async () => {
  server = await startTestServer()
  api = openApi({ kubeconfig: server.kubeconfig }, {}, () => undefined)
  await server.admin.create(IngressClass, { metadata: { name: CLASS_NAME }, spec: { controller: INGRESS_CONTROLLER } })
  const labels = { app: 'web' }
  const template = { metadata: { labels }, spec: { containers: [{ name: 'web', image: 'web' }] } }
  const spec = { selector: { matchLabels: labels }, template }
  await server.admin.create(Deployment, { metadata: { name: 'web' }, spec }, IN_DEFAULT)
})
test.after(async () => {
  await api.close()
  await server[Symbol.asyncDispose]()
})

const readPort = async (name: string) => (await server.admin.get(Service, name, IN_DEFAULT)).spec.ports?.[0]?.targetPort

interface Scene {
  readonly object?: string
  readonly otherHosts?: readonly string[]
  /** Runs when the check finds a closed port. */
  readonly onRefusal?: () => Promise<unknown>
}

/** Returns the notes and the error, if the command fails. */
async function run(name: string, port: number, { object = 'deployment/web', otherHosts = [], onRefusal }: Scene = {}) {
  const request: Api['request'] = async (method, path, call) => {
    const response = await api.request(method, path, call)
    if (!path.endsWith('/check')) return response
    const target = await readPort(name)
    if (target !== OPEN_PORT) await onRefusal?.()
    const endpoint = target === OPEN_PORT ? { port: OPEN_PORT, answer: 'open' } : { port, answer: 'refused' }
    const endpoints = [{ address: '10.0.0.1', ...endpoint }]
    return { ...response, value: { proxies: [{ machine: 'm1', state: 'Checked', endpoints }] } }
  }
  const notes: string[] = []
  const out = { note: (text: string) => notes.push(text), warn: () => undefined, line: async () => undefined }
  const session = { api: { ...api, request }, out, signal: new AbortController().signal } as unknown as Session
  const host = [`${name}.example`, ...otherHosts]
  const options = { name, host, port: String(port), path: '/', tls: false, wait: true, timeout: '1s' }
  return await expose(session, object, options).catch((error: unknown) => [...notes, errorMessage(error)].join('\n'))
}

test('the changes to a site that was served are reverted', async () => {
  assert.is(await run('shop', OPEN_PORT), undefined)
  const { spec } = await server.admin.get(Ingress, 'shop', IN_DEFAULT)
  const failure = await run('shop', 9090, { otherHosts: ['www.shop.example'] })
  assert.match(failure ?? '', /:9090 is refused[\s\S]*service\/default\/shop restored[\s\S]*the changes were reverted/)
  assert.is(await readPort('shop'), OPEN_PORT)
  assert.equal((await server.admin.get(Ingress, 'shop', IN_DEFAULT)).spec, spec)
})

test('a unit loses the wrong port again', async () => {
  const content = '[Service]\nExecStart=/bin/sleep infinity\n'
  await server.admin.create(Unit, { metadata: { name: 'app.service' }, spec: { content } })
  await run('app', OPEN_PORT, { object: 'unit/app.service' })
  const { spec } = await server.admin.get(Unit, 'app.service')
  assert.match((await run('app', 9090, { object: 'unit/app.service' })) ?? '', 'the changes were reverted')
  assert.equal((await server.admin.get(Unit, 'app.service')).spec, spec)
})

test("another client's later change is not overwritten", async () => {
  await run('blog', OPEN_PORT)
  const body = [{ op: 'replace', path: '/spec/ports/0/targetPort', value: 7070 }]
  const onRefusal = () => server.admin.patch(Service, 'blog', { ...IN_DEFAULT, type: 'json', body })
  const failure = await run('blog', 9090, { onRefusal })
  assert.match(failure ?? '', /another client has since changed spec\.ports[\s\S]*some changes were not reverted/)
  assert.is(await readPort('blog'), 7070)
})

test('new objects, and changes to a site that was not served, remain', async () => {
  assert.match((await run('wiki', 9090)) ?? '', 'the new objects now exist')
  assert.match((await run('wiki', 9090)) ?? '', 'nothing was changed')
  assert.match((await run('wiki', 9091)) ?? '', 'the changes remain in effect')
  assert.is(await readPort('wiki'), 9091)
})

test.run()
