/** Two API servers, as processes of their own, over one etcd. */
import * as assert from 'uvu/assert'
import { ConfigMap } from '../../../crds/index.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { type EtcdMember, startEtcd } from '../../support/etcd/etcd.ts'
import { type Finished, runProcess } from '../../support/processes/process.ts'
import { BUNDLE, type Product, startProduct } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const ROUNDS = 40
const IN = { namespace: 'default' }

interface Servers {
  etcd: EtcdMember
  one: Product
  other: Product
  /** A server whose etcd is unreachable. It keeps retrying while the others are tested. */
  lonely: Promise<Finished>
}

const servers = {} as Servers
const test = suiteOf('API servers on etcd', { needs: ['etcd'] })

test.before(async () => {
  servers.etcd = await startEtcd()
  const args = ['server', '--store', 'etcd', '--etcd-endpoints', servers.etcd.url]
  // Both initialize the store concurrently.
  const started = await Promise.all([startProduct(args), startProduct(args)])
  ;[servers.one, servers.other] = started
  const flags = ['--store', 'etcd', '--etcd-endpoints', 'http://127.0.0.1:1', '--listen', '127.0.0.1:0']
  const argv = [process.execPath, BUNDLE, 'server', ...flags, '--data-dir', tempDir()]
  servers.lonely = runProcess(argv, { timeoutMs: 25_000 })
})

test.after(async () => {
  await Promise.all([servers.one.stop(), servers.other.stop()])
  await servers.etcd[Symbol.asyncDispose]()
})

const create = (client: ApiClient, name: string) =>
  client.create(ConfigMap, { metadata: { name }, data: { n: '0' } }, IN)

test('creates, updates and deletes on one server are immediately visible on the other', async () => {
  const [one, other] = [servers.one.admin, servers.other.admin]
  for (let i = 0; i < ROUNDS; i++) {
    const name = `seen-${i}`
    const created = await create(one, name)
    const read = await other.get(ConfigMap, name, IN)
    assert.is(read.metadata.resourceVersion, created.metadata.resourceVersion)
    // The version comes from the other server.
    const changed = await one.update(ConfigMap, { ...read, data: { n: '1' } }, IN)
    const { items, metadata } = await other.list(ConfigMap, { ...IN, fieldSelector: `metadata.name=${name}` })
    assert.equal(items[0], changed)
    assert.ok(BigInt(metadata.resourceVersion) >= BigInt(changed.metadata.resourceVersion ?? 0))
    await other.delete(ConfigMap, name, IN)
    const gone = await one.get(ConfigMap, name, IN).catch((error: unknown) => error)
    assert.ok(isApiError(gone) && gone.code === 404)
  }
})

test('an update based on a read from the other server does not conflict', async () => {
  const [one, other] = [servers.one.admin, servers.other.admin]
  let current = await create(one, 'turns')
  for (let i = 1; i <= ROUNDS; i++) {
    current = await (i % 2 ? other : one).update(ConfigMap, { ...current, data: { n: String(i) } }, IN)
  }
  assert.is((await other.get(ConfigMap, 'turns', IN)).data?.n, String(ROUNDS))
})

test('a watch on the other server delivers every event once and in order', async () => {
  const [one, other] = [servers.one.admin, servers.other.admin]
  const { resourceVersion } = (await other.list(ConfigMap, IN)).metadata
  const stop = new AbortController()
  const received: string[] = []
  const onEvent = ({
    type,
    object,
  }: {
    type: string
    object: { metadata: { name: string; resourceVersion?: string } }
  }) => void received.push(`${type} ${object.metadata.name} ${object.metadata.resourceVersion}`)
  const watching = other.watch(ConfigMap, { ...IN, resourceVersion, signal: stop.signal, onEvent })
  const written: string[] = []
  for (let i = 0; i < ROUNDS; i++) {
    const { metadata } = await create(i % 2 ? one : other, `told-${i}`)
    written.push(`ADDED ${metadata.name} ${metadata.resourceVersion}`)
  }
  await until(() => received.length >= ROUNDS, { what: 'all events' })
  stop.abort()
  await watching.catch(() => undefined)
  assert.equal(received, written)
})

test('the server exits with an error if no endpoint is reachable', async () => {
  const { code, stderr } = await servers.lonely
  assert.is.not(code, 0)
  assert.match(stderr, /no etcd endpoint is reachable: http:\/\/127\.0\.0\.1:1 \(connect ECONNREFUSED/)
  assert.not.match(stderr, / {4}at /)
})

test.run()
