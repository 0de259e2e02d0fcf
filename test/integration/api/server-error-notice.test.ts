/** What `status` and `why` say about an Ingress whose objects are healthy, but whose requests fail. */
import { execFileSync } from 'node:child_process'
import { closeSync, constants, openSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { USAGE_DIRECTORY } from '../../../api-server/usage/index.ts'
import { EndpointSlice, Namespace, RoleBinding, Service } from '../../../crds/index.ts'
import { INGRESS_CONTROLLER } from '../../../crds/keys/ingress.ts'
import { Ingress, IngressClass } from '../../../crds/kubernetes/network.ts'
import { renderKubeconfig } from '../../../lib/client/kubeconfig.ts'
import type { FleetReport } from '../../../lib/domain/diagnosis/report.ts'
import { fileOfHour } from '../../../lib/domain/usage/files.ts'
import { HOUR_MS, hourOf, MINUTE_MS } from '../../../lib/domain/usage/points.ts'
import { UsageStore } from '../../../lib/domain/usage/store.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { log } from '../../support/log.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suite('notice of 5xx errors')
const IN_SHOP = { namespace: 'shop' }
const COUNTS = 'answered 674 of 719 requests with a 5xx error in the last 3 minutes'
/** Several times as long as the server reuses a reading. */
const PATIENT = { timeoutMs: 30_000 }
let server: TestServer
let store: UsageStore
let namespaceUid: string | undefined

test.before(async () => {
  server = await startTestServer()
  const { admin } = server
  namespaceUid = (await admin.create(Namespace, { metadata: { name: 'shop' } })).metadata.uid
  await admin.create(IngressClass, { metadata: { name: 'flotilla' }, spec: { controller: INGRESS_CONTROLLER } })
  await admin.create(Service, { metadata: { name: 'web' }, spec: { ports: [{ port: 80 }] } } as never, IN_SHOP)
  const slice = {
    metadata: { name: 'web', labels: { 'kubernetes.io/service-name': 'web' } },
    addressType: 'IPv4',
    endpoints: [{ addresses: ['192.0.2.1'], conditions: { ready: true } }],
    ports: [{ name: '', port: 80 }],
  }
  await admin.create(EndpointSlice, slice as never, IN_SHOP)
  // With its clock ahead, this store writes the files of finished hours, which the server reads for each query.
  store = new UsageStore(join(server.dataDir, USAGE_DIRECTORY), log, () => Date.now() + 2 * HOUR_MS)
  for (const name of ['web', 'quiet', 'half', 'earlier']) await createIngress(name)
  await record('web', 600, 640)
  await record('web', 74, 79, { machine: 'm2' })
  await record('quiet', 9, 9)
  await record('half', 50, 100)
  await record('earlier', 500, 500, { minutesAgo: 4 })
  await record('deleted', 500, 500)
})
test.after(() => server[Symbol.asyncDispose]())

async function createIngress(name: string): Promise<void> {
  const backend = { service: { name: 'web', port: { number: 80 } } }
  const rules = [{ host: `${name}.example.com`, http: { paths: [{ path: '/', pathType: 'Prefix', backend }] } }]
  await server.admin.create(
    Ingress,
    { metadata: { name }, spec: { ingressClassName: 'flotilla', rules } } as never,
    IN_SHOP,
  )
  const status = { loadBalancer: { ingress: [{ ip: '192.0.2.2' }] } }
  await server.admin.patch(Ingress, name, { ...IN_SHOP, type: 'merge', subresource: 'status', body: { status } })
}

async function record(name: string, errors: number, requests: number, { machine = 'm1', minutesAgo = 1 } = {}) {
  const subject = { kind: 'Ingress', name, namespaceUid }
  await store.record(machine, Date.now() - minutesAgo * MINUTE_MS, [{ subject, errors, requests }])
  await store.save()
}

async function createViewer(user: string, namespace: string): Promise<{ kubeconfig: string }> {
  const roleRef = { apiGroup: 'rbac.authorization.k8s.io', kind: 'ClusterRole', name: 'view' }
  const subjects = [{ apiGroup: roleRef.apiGroup, kind: 'User', name: user }]
  await server.admin.create(RoleBinding, { metadata: { name: user, namespace }, roleRef, subjects })
  const pair = await server.pki.issueClient({ commonName: user })
  const kubeconfig = join(tempDir(), 'kubeconfig')
  const { caCertificate } = server.pki
  writeFileSync(kubeconfig, renderKubeconfig({ server: server.url, user, caCertificate, ...pair }))
  await until(async () => (await runCommand(['status'], { kubeconfig })).code === 0, { what: 'the role' })
  return { kubeconfig }
}

async function run(line: string, user: { kubeconfig: string } = server): Promise<string> {
  const { code, stdout, stderr } = await runCommand(line.split(' '), user)
  assert.is(code, 0, stdout + stderr)
  return stdout
}

async function listNoticed(user?: { kubeconfig: string }): Promise<string[]> {
  const { notices }: FleetReport = JSON.parse(await run('status -o json', user))
  return notices.filter(({ object }) => object.kind === 'Ingress').map(({ object }) => object.name)
}

test('too few requests, a minority of errors, earlier errors and a deleted Ingress get no notice', async () => {
  assert.equal(await listNoticed(), ['web'])
  assert.match(await run('why ingress/quiet -n shop'), /^ingress\/quiet is served\n/)
})

test('status and why show the counts to those who may read the Ingress, and --check passes', async () => {
  const tenant = await createViewer('tenant', 'shop')
  for (const user of [server, tenant]) {
    const notice = `ingress/shop/web: ${COUNTS}: flotilla status --since 1h -n shop; flotilla logs ingress/shop/web`
    assert.match(await run('status', user), notice)
    const explanation = await run('why ingress/web -n shop', user)
    assert.match(explanation, `ingress/web is served, but most requests fail\n  it ${COUNTS}\n`)
    assert.match(explanation, '  flotilla status --since 1h -n shop\n  flotilla logs ingress/shop/web\n')
  }
  // An administrator's check fails, because this fleet has no controllers.
  assert.match(await run('status --check', tenant), /\nno problems found\n$/)
  await run('status --since 1h -n shop', tenant)
})

test('the tenant of another namespace learns nothing', async () => {
  const stranger = await createViewer('stranger', 'default')
  assert.equal(await listNoticed(stranger), [])
  assert.not.match((await runCommand(['why', 'ingress/shop/web'], stranger)).stdout, '5xx')
})

test('while the disk hangs, status answers without the outdated notice', async () => {
  // Opening a FIFO blocks until it has a writer.
  const path = join(server.dataDir, USAGE_DIRECTORY, fileOfHour(hourOf(Date.now() - MINUTE_MS)))
  const fifo = join(server.dataDir, 'fifo')
  execFileSync('mkfifo', [fifo])
  rmSync(path, { force: true })
  symlinkSync(fifo, path)
  try {
    await until(async () => (await listNoticed()).length === 0, { what: 'no notice', ...PATIENT })
    assert.match(await run('why ingress/web -n shop'), /^ingress\/web is served\n/)
  } finally {
    rmSync(path)
    closeSync(openSync(fifo, constants.O_RDWR))
  }
})

test('the notice ends when most requests succeed again', async () => {
  await record('web', 100, 100)
  await until(async () => (await listNoticed()).includes('web'), { what: 'the notice', ...PATIENT })
  await record('web', 0, 1_000)
  await until(async () => (await listNoticed()).length === 0, { what: 'no notice', ...PATIENT })
  assert.match(await run('why ingress/web -n shop'), /^ingress\/web is served\n/)
})

test.run()
