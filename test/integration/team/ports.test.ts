/** The ports of the machines, as tenants and administrators request them with kubectl. */
import * as assert from 'uvu/assert'
import { Machine, Service } from '../../../crds/index.ts'
import { ALLOWED_PORTS, PORT_CLAIMS } from '../../../crds/keys/network.ts'
import type { FleetReport } from '../../../lib/domain/diagnosis/report.ts'
import { readPrivilegedClaims } from '../../../lib/domain/ports/claims.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { createTenant, createUser, type TestUser } from '../../support/auth/team.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { type Kubectl, kubectls } from '../../support/clients/kubectl.ts'
import { suiteOf } from '../../support/requirements.ts'
import { editStored } from '../admission/support.ts'

type User = Pick<TestUser, 'kubeconfig'>

const test = suiteOf('the ports of the machines', { needs: ['kubectl'] })
const ADDRESS = '192.0.2.1'
let server: TestServer
let kubectl: Kubectl
let tenant: TestUser

test.before(async () => {
  server = await startTestServer()
  kubectl = (await kubectls()).at(-1) as Kubectl
  tenant = await createTenant(server, 'shop')
  await server.admin.create(Machine, { metadata: { name: 'm1' } })
})
test.after(async () => server[Symbol.asyncDispose]())

/** Returns standard error. */
async function run(user: User, code: number, command: string, items: readonly object[] = []): Promise<string> {
  const input = JSON.stringify({ apiVersion: 'v1', kind: 'List', items })
  const result = await kubectl.run(command.split(' '), { kubeconfig: user.kubeconfig, ...(items[0] && { input }) })
  assert.is(result.code, code, result.stderr)
  return result.stderr
}

function apply(user: User, code: number, ...items: readonly object[]): Promise<string> {
  return run(user, code, 'apply --validate=false -f -', items)
}

function service(name: string, port: number, spec: object = {}, metadata: object = {}): object {
  const defaults = { type: 'LoadBalancer', ports: [{ port }] }
  return { apiVersion: 'v1', kind: 'Service', metadata: { name, ...metadata }, spec: { ...defaults, ...spec } }
}

async function reportSockets(unitsByPort: Readonly<Record<number, string>>): Promise<void> {
  const listens = Object.entries(unitsByPort).map(([port, unit]) => {
    return { port: Number(port), protocol: 'TCP', address: '0.0.0.0', unit }
  })
  const status = { addresses: [{ type: 'InternalIP', address: ADDRESS }], listens }
  await server.admin.patch(Machine, 'm1', { type: 'merge', subresource: 'status', body: { status } })
}

async function readNotice(name: string, user: User = server): Promise<string | undefined> {
  const report: FleetReport = JSON.parse((await runCommand(['status', '-o', 'json'], user)).stdout)
  return report.notices.find(({ object }) => object.name === name)?.message
}

test('a tenant gets no reserved port through a Service', async () => {
  await reportSockets({ 30022: 'ssh.service' })
  await apply(tenant, 0, service('changed', 443, { type: 'ClusterIP' }))
  const refused: [object, string][] = [
    [service('web', 80), '80/TCP is reserved for the Ingress proxy'],
    [service('changed', 443), '443/TCP is reserved'],
    [service('tunnel', 1, { ports: [{ port: 51_820, protocol: 'UDP' }] }), '51820/UDP is reserved'],
    [service('node', 1, { type: 'NodePort', ports: [{ port: 1, nodePort: 30_022 }] }), '30022/TCP is reserved'],
    [service('api', 6443, { type: 'ClusterIP', externalIPs: [ADDRESS] }), '6443/TCP is reserved'],
    [service('foreign', 5432, { type: 'ClusterIP', externalIPs: ['192.0.2.9'] }), 'not the address of a machine'],
  ]
  const errors = await apply(tenant, 1, ...refused.map(([object]) => object))
  for (const [, message] of refused) assert.match(errors, message)
  assert.not.match(errors, /Warning|ssh\.service/)
  assert.is(await apply(tenant, 0, service('free', 8000, { externalIPs: [ADDRESS] })), '')
})

test('host ports are checked without Pod Security, in pods and in templates', async () => {
  const user = await createUser(server, 'developer', { role: 'edit', namespace: 'default' })
  const podSpec = (port: object) => ({ restartPolicy: 'Never', containers: [{ name: 'c', image: 'i', ports: [port] }] })
  const metadata = { name: 'host' }
  const pod = { apiVersion: 'v1', kind: 'Pod', metadata, spec: podSpec({ containerPort: 1, hostPort: 22 }) }
  const template = { spec: { ...podSpec({ containerPort: 2379 }), hostNetwork: true } }
  const job = { apiVersion: 'batch/v1', kind: 'Job', metadata, spec: { template } }
  assert.match(await apply(user, 1, pod, job), /reserved for SSH.*reserved for etcd/s)
  await apply(server, 0, pod, job)
  assert.match(String(await readNotice('host')), `${ALLOWED_PORTS}=22/TCP`)
})

test("a stopped host service keeps its port, but a login session and a pod's relay do not", async () => {
  await reportSockets({ 2222: 'ssh.service', 2223: 'session-1.scope', 2224: 'flotilla-agent.service' })
  await reportSockets({ 2224: 'flotilla-agent.service' })
  assert.match(await apply(tenant, 1, service('ssh', 2222)), 'reserved for a service of the machines')
  await apply(tenant, 0, service('session', 2223), service('relay', 2224))
  await editStored(server, Machine, 'm1', ({ status }) => {
    for (const socket of status.closedSockets) socket.reservedUntil = '2020-01-01T00:00:00Z'
  })
  await apply(tenant, 0, service('ssh', 2222))
})

test('a high port stays reserved unless its service has moved to another ephemeral port', async () => {
  await reportSockets({ 40001: 'rpc-statd.service', 40022: 'ssh.service' })
  await reportSockets({ 40002: 'rpc-statd.service' })
  const errors = await apply(tenant, 1, service('ephemeral', 40_001), service('fixed', 40_022))
  assert.match(errors, '40022/TCP is reserved')
  assert.not.match(errors, '40001')

  const before = await server.admin.get(Machine, 'm1')
  await reportSockets({ 40002: 'rpc-statd.service' })
  assert.is((await server.admin.get(Machine, 'm1')).metadata.resourceVersion, before.metadata.resourceVersion)
})

test("only an administrator's Service may wait for the port of another namespace", async () => {
  await apply(server, 0, service('first', 8100))
  const error = await apply(tenant, 1, service('second', 8100))
  assert.match(error, '8100/TCP is in use outside this namespace')
  assert.not.match(error, /first|default/)
  assert.match(await apply(server, 0, service('second', 8100)), /Warning: .* in use by service\/default\/first/)
})

test('the printed command allows a port, but not when the owner of the namespace runs it', async () => {
  await run(server, 0, 'create namespace git')
  const owner = await createUser(server, 'owner', { role: 'cluster-admin', namespace: 'git' })
  const command = /kubectl (annotate .*)/.exec(await apply(owner, 1, service('git', 22)))?.[1] ?? ''
  assert.match(await run(owner, 1, command), 'only an administrator')
  assert.match(await run(server, 1, `${command},ssh`), 'must list ports')
  await run(server, 0, command)
  await apply(owner, 0, service('git', 22))
  await apply(owner, 1, service('git', 53))
})

test("a tenant can update an administrator's Service, but cannot forge an administrator's claim", async () => {
  assert.match(await apply(server, 0, service('edge', 80, {}, { namespace: 'shop' })), 'serves no Ingress')
  const ports = [80, 8200].map((port) => ({ name: `p${port}`, port }))
  const annotations = { [PORT_CLAIMS]: '{"privileged":["8200/TCP"]}' }
  await apply(tenant, 0, service('edge', 80, { ports }, { annotations }))
  assert.equal(readPrivilegedClaims(await server.admin.get(Service, 'edge', { namespace: 'shop' })), ['80/TCP'])
  assert.is(await readNotice('edge'), undefined)
})

test('a holder that 0.4.0 stored stays updatable, and is reported until its port is allowed', async () => {
  await apply(server, 0, service('stored', 53, {}, { namespace: 'shop' }))
  await editStored(server, Service, 'shop/stored', ({ metadata }) => {
    metadata.annotations[PORT_CLAIMS] = '{"53/TCP":"2026-01-01T00:00:00.000Z"}'
  })
  await apply(tenant, 0, service('stored', 53, { sessionAffinity: 'ClientIP' }))
  assert.match(String(await readNotice('stored', tenant)), '53/TCP is reserved for DNS')
  const neighbor = await createTenant(server, 'neighbor')
  await apply(neighbor, 0, service('unreserved', 8953))
  assert.is(await readNotice('stored', neighbor), undefined)
  await run(server, 0, /kubectl (annotate .*)/.exec(String(await readNotice('stored')))?.[1] ?? 'no-notice')
  assert.is(await readNotice('stored'), undefined)
  assert.is(await readNotice('stored', tenant), undefined)
})

test.run()
