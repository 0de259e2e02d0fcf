/** Connections from the API server to Services, through a real agent. */
import { createServer, get } from 'node:https'
import { text } from 'node:stream/consumers'
import pino from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { BackendDialer } from '../../../api-server/backends/dialer.ts'
import { createServiceAgent } from '../../../api-server/backends/service-agent.ts'
import { startBackends } from '../../../api-server/running-backends.ts'
import type { Cleanup } from '../../../api-server/running-registry.ts'
import { Namespace, Pod } from '../../../crds/index.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { createService, exposeUnit, IN_DEFAULT, listenOnLoopback } from './support.ts'

const test = suite('dialing Services through agents')
const cleanups: Cleanup[] = []
const { signal } = new AbortController()
let fleet: ControlPlane
let dialer: BackendDialer
let port: number
let connections = 0

test.before(async () => {
  fleet = await startControlPlane({ controllers: false })
  const { registry, pki } = fleet
  const { certificate: cert, key } = await pki.issueClient({ commonName: 'web', dnsNames: ['web.default.svc'] })
  const server = createServer({ cert, key }, (_, response) => response.end('hello'))
  server.on('connection', () => connections++)
  port = await listenOnLoopback(server)
  cleanups.push(async () => void server.close())
  await fleet.startMachine('m1')
  await exposeUnit(fleet.admin, 'web', port)
  dialer = (await startBackends(registry, pki, pino({ level: 'silent' }), cleanups)).dialer
})
test.after(async () => {
  for (const close of cleanups.toReversed()) await close()
  await fleet[Symbol.asyncDispose]()
})

const failureOf = (dialing: Promise<unknown>) => dialing.then(String, (error: Error) => error.message)

async function fetchFrom(name: string, times: number): Promise<string[]> {
  const agent = createServiceAgent(dialer, { ...IN_DEFAULT, name, port: 443 }, { ca: fleet.pki.caCertificate })
  cleanups.push(async () => agent.destroy())
  const bodies: string[] = []
  while (bodies.length < times)
    bodies.push(
      await new Promise((resolve, reject) => get({ agent }, (body) => resolve(text(body))).on('error', reject)),
    )
  return bodies
}

test('requests reach the declared port of a unit and share one connection', async () => {
  const before = connections
  assert.equal(await fetchFrom('web', 3), ['hello', 'hello', 'hello'])
  assert.is(connections - before, 1)
})

test("a certificate must contain the Service's name", async () => {
  await createService(fleet.admin, 'alias', port, { kind: 'Unit', name: 'web.service' })
  assert.match(await failureOf(fetchFrom('alias', 1)), /alias\.default\.svc\. is not in the cert's altnames/)
})

test('an endpoint that names no pod of the namespace and no declared port is not dialed', async () => {
  await fleet.admin.create(Namespace, { metadata: { name: 'team' } })
  const containers = [{ name: 'c', image: 'none', ports: [{ containerPort: 1 }] }]
  const spec = { nodeName: 'elsewhere', hostNetwork: true, containers } as Pod['spec']
  await fleet.admin.create(Pod, { metadata: { name: 'host' }, spec }, IN_DEFAULT)
  const unit = { kind: 'Unit', name: 'web.service' }
  const rows = [
    ['address', 'default', port, undefined],
    ['undeclared', 'default', port + 1, unit],
    ['foreign-unit', 'team', port, unit],
    ['foreign-pod', 'team', 1, { kind: 'Pod', name: 'host', namespace: 'default' }],
    ['host-port', 'default', port, { kind: 'Pod', name: 'host' }],
  ] as const
  for (const [name, namespace, target, ref] of rows) {
    await createService(fleet.admin, name, target, ref, { namespace })
    const failure = await failureOf(dialer.dialService({ namespace, name, port: 'main' }, signal))
    assert.match(failure, /^no endpoints available .* connects only to pods/, name)
  }
})

test("the address in a pod's status is not dialed", async () => {
  const spec = { nodeName: 'm1', containers: [{ name: 'c', image: 'none', imagePullPolicy: 'Never' }] } as Pod['spec']
  await fleet.admin.create(Pod, { metadata: { name: 'claims' }, spec }, IN_DEFAULT)
  const body = { status: { phase: 'Running', podIP: '127.0.0.1', podIPs: [{ ip: '127.0.0.1' }] } }
  await fleet.admin.patch(Pod, 'claims', { ...IN_DEFAULT, type: 'merge', subresource: 'status', body })
  const failure = await failureOf(dialer.dialPod({ ...IN_DEFAULT, name: 'claims', port }, signal))
  assert.match(failure, /pod "claims" is not running on its machine/)
})

test('a missing Service or port is named in the error', async () => {
  const dial = (name: string, port: number) => failureOf(dialer.dialService({ ...IN_DEFAULT, name, port }, signal))
  assert.is(await dial('absent', 443), 'services "absent" not found')
  assert.is(await dial('web', 80), 'no service port 80 found for service "web"; its TCP ports: main')
})

test.run()
