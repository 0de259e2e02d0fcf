import { once } from 'node:events'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { KubeConfig } from '@kubernetes/client-node'
import pino from 'pino'
import * as assert from 'uvu/assert'
import { openPki } from '../../../api-server/pki/files.ts'
import { MACHINES_GROUP } from '../../../crds/access/identity.ts'
import { EndpointSlice } from '../../../crds/kubernetes/endpoint-slice.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { connect } from '../../../lib/client/client.ts'
import { knownServers } from '../../../lib/client/known-servers.ts'
import { createServerList, type ServerAddress } from '../../../lib/client/server-list.ts'
import { type Forward, forwardEtcdV2 } from '../../../node-agent/etcd-v2-forward/forward.ts'
import { legacyListeners } from '../../../node-agent/etcd-v2-forward/listeners.ts'
import { runProcess } from '../../support/processes/process.ts'
import { type Product, startProduct } from '../../support/processes/product.ts'
import { commandPath, suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import { within } from '../../support/within.ts'

const test = suiteOf("a machine's etcd v2 forwarder with a real API server", { needs: ['etcd'] })
const log = pino({ level: 'silent' })
const NOWHERE: ServerAddress = { host: '127.0.0.1', port: 1, serverName: 'flotilla' }
let product: Product

test.before(async () => {
  product = await startProduct(['server', '--legacy-listen', '127.0.0.1:0'])
})
test.after(async () => void (await product.stop()))

function server(): ServerAddress {
  return { host: '127.0.0.1', port: Number(new URL(product.endpoints.api ?? '').port), serverName: 'flotilla' }
}

/** The administrator's certificate, which is signed by the same CA as a machine's. */
function certificate(): { cert: string; key: string; ca: string } {
  const config = new KubeConfig()
  config.loadFromFile(product.kubeconfig)
  const text = (base64 = ''): string => Buffer.from(base64, 'base64').toString()
  const [user, cluster] = [config.getCurrentUser(), config.getCurrentCluster()]
  return { cert: text(user?.certData), key: text(user?.keyData), ca: text(cluster?.caData) }
}

/** The credentials of the machine m1. */
async function machineCertificate(): Promise<{ cert: string; key: string; ca: string }> {
  const pki = await openPki(product.dataDir)
  const {
    certificate: cert,
    key,
    keyHash,
  } = await pki.issueClient({
    commonName: 'machine:m1',
    organizations: [MACHINES_GROUP],
  })
  await product.admin.create(Machine, { metadata: { name: 'm1' } })
  const body = { status: { keyHashes: [keyHash] } }
  await product.admin.patch(Machine, 'm1', { type: 'merge', subresource: 'status', body })
  return { cert, key, ca: pki.caCertificate }
}

const forwardTo = (...servers: ServerAddress[]): Promise<Forward> =>
  forwardEtcdV2({ host: '127.0.0.1', port: 0, servers: createServerList(servers), tls: certificate() })

test('writes and watches on the machine reach the API server', async () => {
  const forward = await forwardTo(NOWHERE, server())
  const url = `http://127.0.0.1:${forward.port}/v2/keys/m`
  const waiting = await within(2_000, fetch(`${url}?wait=true`), 'the head of the wait')
  assert.is((await fetch(url, { method: 'PUT', body: new URLSearchParams({ value: 'here' }) })).status, 201)
  assert.match(await waiting.text(), /"action":"set".*"value":"here"/)
  assert.match(await (await fetch(`${product.endpoints.etcdV2}/v2/keys/m`)).text(), /"value":"here"/)
  await forward.close()
})

test("etcdctl on a machine finds the addresses it can reach, and etcd's version and health", async () => {
  const [list, tls] = [createServerList([server()]), await machineCertificate()]
  const forward = await forwardEtcdV2({ host: '127.0.0.1', port: 0, servers: list, tls })
  const url = `http://127.0.0.1:${forward.port}`
  const etcdctl = (...args: string[]) =>
    runProcess([commandPath('etcdctl') ?? 'etcdctl', '--endpoints', url, ...args], { env: { ETCDCTL_API: '2' } })
  const done = await etcdctl('set', '/from', 'm1')
  assert.is(done.stdout, 'm1\n', done.stderr)
  assert.match((await etcdctl('member', 'list')).stdout, ` clientURLs=${url} `)
  assert.match((await etcdctl('cluster-health')).stdout, `healthy result from ${url}\ncluster is healthy`)
  assert.is(await (await fetch(`${url}/v2/machines`)).text(), url)
  assert.match(await (await fetch(`${url}/version`)).text(), /"etcdserver":"3\.4/)
  await forward.close()
})

test('the forwarder exposes only /v2 of the API server', async () => {
  const forward = await forwardTo(server())
  for (const path of ['/api/v1/secrets', '/apis', '/openapi/v2', '/metrics'])
    assert.is((await fetch(`http://127.0.0.1:${forward.port}${path}`)).status, 404)
  await forward.close()
})

/** Follows the servers until their list is `expected`, in order. */
async function learns(dataDir: string, client: Product['admin'], expected: readonly number[]): Promise<void> {
  const known = knownServers({ configured: NOWHERE, file: join(dataDir, 'servers.json'), log, refreshIntervalMs: 20 })
  const stop = new AbortController()
  const running = known.follow(client).start(stop.signal)
  const ports = (): string =>
    known.list
      .inOrder()
      .map(({ port }) => port)
      .join()
  await until(() => ports() === expected.join(), { what: `servers ${expected}` })
  stop.abort()
  await running
}

test('servers are discovered from EndpointSlice default/flotilla and remembered across a restart', async () => {
  const dataDir = tempDir()
  await learns(dataDir, product.admin, [1])
  const slice = { addressType: 'IPv4' as const, endpoints: [{ addresses: ['10.0.0.2'] }], ports: [{ port: 7443 }] }
  await product.admin.create(EndpointSlice, { metadata: { name: 'flotilla', namespace: 'default' }, ...slice })
  await learns(dataDir, product.admin, [1, 7443])
  const config = new KubeConfig()
  config.loadFromClusterAndUser(
    { name: 'none', server: 'http://127.0.0.1:1', skipTLSVerify: false },
    { name: 'nobody' },
  )
  const cutOff = connect({ kubeconfig: config })
  await learns(dataDir, cutOff, [1, 7443])
  await cutOff.close()
})

test('an address in use causes only a warning, and is bound once it is free', async () => {
  const other = createServer().listen(0, '127.0.0.1')
  await once(other, 'listening')
  const { port } = other.address() as { port: number }
  const logged: string[] = []
  const recordingLog = pino({ level: 'warn' }, { write: (line) => void logged.push(line) })
  const options = { listen: [{ host: '127.0.0.1', port }], servers: createServerList([server()]), tls: certificate() }
  const parts = legacyListeners({ ...options, log: recordingLog, retryMs: 20 })
  const stop = new AbortController()
  const running = Promise.all(parts.map((part) => part.start(stop.signal)))
  await until(() => logged.length > 0, { what: 'the warning' })
  other.close()
  await until(async () => (await fetch(`http://127.0.0.1:${port}/v2/keys/`)).ok, { what: 'etcd v2 on the address' })
  assert.is(logged.length, 1, 'said once')
  stop.abort()
  await within(2_000, running, 'the parts to end')
})

test.run()
