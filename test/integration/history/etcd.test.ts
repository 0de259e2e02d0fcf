/** History with two API servers on one etcd. */
import { cpSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { sweepHistory } from '../../../api-server/registry/history/retention.ts'
import { CompactedError } from '../../../api-server/store/store.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { type EtcdMember, startEtcd } from '../../support/etcd/etcd.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import { base64, CONFIG_MAPS, historyClient, SECRETS } from './client.ts'

const test = suiteOf('history on etcd', { needs: ['etcd'] })
let etcd: EtcdMember
let first: TestServer
let second: TestServer
const [one, other] = [historyClient(() => first), historyClient(() => second)]

test.before(async () => {
  etcd = await startEtcd()
  const options = { store: 'etcd', etcd: { endpoints: [etcd.url] } } as const
  first = await startTestServer(options)
  const dataDir = tempDir()
  cpSync(join(first.dataDir, 'pki'), join(dataDir, 'pki'), { recursive: true })
  second = await startTestServer({ ...options, dataDir })
})
test.after(async () => {
  for (const each of [first, second, etcd]) await each[Symbol.asyncDispose]()
})

test('concurrent edits through both servers become consecutive revisions', async () => {
  const path = await one.create(CONFIG_MAPS, { metadata: { name: 'shared' } })
  const edit = (n: number) => (n % 2 ? one : other).patch(path, { data: { [`k${n}`]: 'v' } })
  await Promise.all(Array.from({ length: 12 }, (_, n) => edit(n)))
  const rows = await one.rows(path)
  assert.equal(await other.rows(path), rows)
  assert.is(rows.length, 13)
  for (const [at, row] of rows.entries())
    if (at > 0) assert.match(row, new RegExp(`^${at + 1} Edited admin: \\S+ unset → v$`))
})

test('a Secret deleted through one server can be restored through the other, until a key rotation', async () => {
  const path = await one.create(SECRETS, { metadata: { name: 'db' }, stringData: { a: 'stored-password' } })
  await one.remove(path)
  await other.undo(path)
  assert.is((await one.get(path)).data.a, base64('stored-password'))
  await one.remove(path)
  await other.send('POST', '/flotilla.dev/secret-keys')
  assert.is((await first.request('GET', `${path}/revisions`)).code, 404)
})

test("an object and its revision may together exceed etcd's request limit", async () => {
  const path = await one.create(CONFIG_MAPS, { metadata: { name: 'large' }, data: { a: 'a'.repeat(1_000_000) } })
  await one.patch(path, { data: { a: 'b'.repeat(1_000_000) } })
  await other.undo(path)
  assert.ok((await one.get(path)).data.a === 'a'.repeat(1_000_000))
})

test('in a nearly full etcd, history is evicted only after the previous removal is compacted', async () => {
  // The quota is only declared, so this etcd counts as nearly full but accepts every write.
  const options = { endpoints: [etcd.url], prefix: '/small', quotaBytes: 1_000_000 }
  await using server = await startTestServer({ store: 'etcd', etcd: options })
  const { store, feed } = server.registry
  const client = historyClient(() => server)
  const createMap = (name: string, bytes: number) =>
    client.create(CONFIG_MAPS, { metadata: { name }, data: { a: 'x'.repeat(bytes) } })
  await createMap('ballast', 900_000)
  const fillAndSweep = async (name: string): Promise<boolean> => {
    await client.remove(await createMap(name, 110_000))
    await sweepHistory(server.registry, Date.now())
    return feed.logs.totalBytes === 0
  }
  assert.ok(await fillAndSweep('first'))
  const beforeRemoval = feed.logs.lastRemoval - 1n
  // On a slow host, the periodic compaction may come first.
  if (await fillAndSweep('second')) {
    const failure = await store.get('/any', { at: beforeRemoval }).catch((error: unknown) => error)
    assert.instance(failure, CompactedError)
  }
  await store.compact(store.revision)
  await until(() => feed.logs.totalBytes === 0, { what: 'the next eviction' })
})

test.run()
