import { statSync } from 'node:fs'
import { join } from 'node:path'
import pino from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createKeysClient } from '../../../bin/cli/etcd-v2/keys-client.ts'
import { Lease, Namespace } from '../../../crds/index.ts'
import { LEGACY_CLIENTS_ANNOTATION } from '../../../crds/keys/access.ts'
import { createServerList } from '../../../lib/client/server-list.ts'
import { ROOT_CLIENT_HEADER } from '../../../lib/domain/server-api/legacy-forwarding.ts'
import { forwardEtcdV2, type Upstream } from '../../../node-agent/etcd-v2-forward/forward.ts'
import { rootSocket } from '../../../node-agent/etcd-v2-forward/root-socket.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suite('a fleet that denies legacy clients')
const LISTENERS = { legacyListen: '127.0.0.1:0', fleetListen: '127.0.0.1:0' }
const UNIT = { desiredState: 'inactive', options: [{ section: 'Service', name: 'ExecStart', value: '/bin/true' }] }

function writeKey(url: string | undefined, headers: Record<string, string> = {}): Promise<Response> {
  return fetch(`${url}/v2/keys/k`, { method: 'PUT', headers, body: new URLSearchParams({ value: 'v' }) })
}

function writeUnit({ fleetV1Url }: TestServer): Promise<Response> {
  const headers = { 'content-type': 'application/json' }
  return fetch(`${fleetV1Url}/fleet/v1/units/a.service`, { method: 'PUT', headers, body: JSON.stringify(UNIT) })
}

async function assertDenied(request: Promise<Response>): Promise<void> {
  const response = await request
  assert.is(response.status, 403)
  assert.match(await response.text(), 'flotilla legacy-clients allow')
}

async function createUpstream({ pki, port }: TestServer): Promise<Upstream> {
  const { certificate, key } = await pki.adminCredentials()
  const servers = createServerList([{ host: '127.0.0.1', port, serverName: 'flotilla' }])
  return { servers, tls: { cert: certificate, key, ca: pki.caCertificate } }
}

test('secure defaults deny them until the command allows them, and a damaged setting denies them again', async () => {
  await using server = await startTestServer({ ...LISTENERS, secureDefaults: true })
  await assertDenied(writeKey(server.etcdV2Url, { [ROOT_CLIENT_HEADER]: 'true' }))
  await assertDenied(writeUnit(server))
  for (const path of ['/v2/keys/', '/new?size=3', '/fleetlock/v1/pre-reboot', '/v2/auth/enable'])
    await assertDenied(fetch(`${server.etcdV2Url}${path}`))
  assert.is((await fetch(`${server.etcdV2Url}/health`)).status, 200)
  assert.match((await runCommand(['fleet-socket', 'enable'], server)).stderr, 'flotilla legacy-clients allow')

  assert.is((await runCommand(['legacy-clients', 'allow'], server)).code, 0)
  assert.is((await writeKey(server.etcdV2Url)).status, 201)
  assert.is((await writeUnit(server)).status, 201)

  for (const value of ['yes', null]) {
    const body = { metadata: { annotations: { [LEGACY_CLIENTS_ANNOTATION]: value } } }
    await server.admin.patch(Namespace, 'kube-system', { type: 'merge', body })
    await assertDenied(writeUnit(server))
  }
})

test('denying them in an existing fleet closes their watches, and survives a restart', async () => {
  const options = { ...LISTENERS, store: 'embedded', dataDir: tempDir() } as const
  {
    await using server = await startTestServer(options)
    const watch = await fetch(`${server.etcdV2Url}/v2/keys/k?wait=true&stream=true`)
    assert.is((await runCommand(['legacy-clients', 'deny'], server)).stdout, 'legacy clients are denied\n')
    assert.is(await watch.text(), '')
  }
  await using restarted = await startTestServer(options)
  await assertDenied(writeKey(restarted.etcdV2Url))
  assert.is((await runCommand(['legacy-clients', 'status'], restarted)).stdout, 'legacy clients are denied\n')
})

test('the command changes nothing while a server would ignore the setting', async () => {
  await using server = await startTestServer(LISTENERS)
  const metadata = { name: 'flotilla-server-old', namespace: 'kube-system' }
  await server.admin.create(Lease, { metadata, spec: { holderIdentity: '192.0.2.7:6443' } })
  const { code, stderr } = await runCommand(['legacy-clients', 'deny'], server)
  assert.is(code, 1)
  assert.match(stderr, '192.0.2.7:6443 cannot deny them')
  assert.is((await writeKey(server.etcdV2Url)).status, 201)
})

test("a machine's port is denied too, and the client of locks falls back to root's socket", async () => {
  await using server = await startTestServer({ secureDefaults: true })
  const upstream = await createUpstream(server)
  const forward = await forwardEtcdV2({ ...upstream, host: '127.0.0.1', port: 0 })
  const url = `http://127.0.0.1:${forward.port}`
  const path = join(tempDir(), 'etcd.sock')
  const stop = new AbortController()
  const serving = rootSocket({ ...upstream, path, log: pino({ level: 'silent' }) }).start(stop.signal)
  const keys = createKeysClient([{ url, authorization: undefined, rootSocket: path }])
  try {
    await assertDenied(writeKey(url, { [ROOT_CLIENT_HEADER]: 'true' }))
    const { mode } = await until(() => statSync(path), { what: 'the socket' })
    assert.is(mode & 0o777, 0o600)
    const { node } = await keys.create('lock', 'held', { signal: stop.signal, timeoutMs: 30_000 })
    assert.is(node.value, 'held')
  } finally {
    stop.abort()
    await Promise.all([keys.close(), forward.close(), serving])
  }
})

test.run()
