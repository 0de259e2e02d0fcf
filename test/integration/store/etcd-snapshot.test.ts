/** Backups of the etcd store, restores into etcd, and servers whose store is replaced while they run. */
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { openEmbeddedStore } from '../../../api-server/store/embedded/embedded.ts'
import { restoreSnapshot } from '../../../api-server/store/embedded/restore.ts'
import { type EtcdOptions, type EtcdStore, openEtcdStore } from '../../../api-server/store/etcd/etcd.ts'
import { restoreIntoEtcd } from '../../../api-server/store/etcd/restore.ts'
import { SnapshotError } from '../../../api-server/store/snapshot/blocks.ts'
import { CompactedError, type KeyValue, type Store } from '../../../api-server/store/store.ts'
import { checkRestoredValues } from '../../suites/restored-values.ts'
import { ALL, collectEvents, failure, put, remove, text, write } from '../../suites/store-backend.ts'
import { type EtcdMember, startEtcd } from '../../support/etcd/etcd.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { watching } from './watching.ts'

const test = suiteOf('etcd store: snapshots', { needs: ['etcd'] })

const shared = {} as { etcd: EtcdMember; options: { endpoints: string[] } }
let prefixes = 0

test.before(async () => {
  shared.etcd = await startEtcd()
  shared.options = { endpoints: [shared.etcd.url] }
})

test.after(async () => shared.etcd[Symbol.asyncDispose]())

/** Runs `use` with a separate store on the shared etcd. */
async function withStore(use: (store: EtcdStore) => Promise<void> | void, options: Partial<EtcdOptions> = {}) {
  await using store = await openEtcdStore({ ...shared.options, prefix: `/snapshots/${++prefixes}`, ...options })
  await use(store)
}

/** A store with a value larger than a page, more keys than a page, and the traces of changes and deletes. */
async function filled(store: Store): Promise<void> {
  await write(store, put('/a', '1'), put('/gone', '1'), put('/é', ''))
  await write(store, put('/a', '2'), remove('/gone'), put('/big', 'x'.repeat(1_400_000)))
  for (let i = 0; i < 10; i++)
    await write(store, ...Array.from({ length: 100 }, (_, j) => put(`/many/${i * 100 + j}`, 'y'.repeat(900))))
}

test('a snapshot goes from etcd to the embedded store and back, and later revisions exceed all earlier ones', async () => {
  const [file, back, dataDir] = [join(tempDir(), 'snapshot'), join(tempDir(), 'snapshot'), tempDir()]
  let items: readonly KeyValue[] = []
  await withStore(async (store) => {
    await filled(store)
    items = (await store.list(ALL)).items
    assert.equal(await store.snapshot(file), { revision: store.revision, keys: items.length })
  })
  const { revision } = await restoreSnapshot(file, dataDir)
  await using embedded = await openEmbeddedStore({ dataDir })
  const same = (kv: KeyValue) => `${kv.key} ${Buffer.from(kv.value).toString('hex')}`
  assert.equal((await embedded.list(ALL)).items.map(same), items.map(same))
  await embedded.snapshot(back)

  const prefix = '/restored'
  await restoreIntoEtcd(back, { ...shared.options, prefix })
  assert.match(String(await failure(restoreIntoEtcd(back, { ...shared.options, prefix }))), 'already holds a store')
  await withStore(
    async (store) => {
      const now = (await store.list(ALL)).items
      const content = ({ key, value }: KeyValue) => `${key} ${Buffer.from(value).toString('hex')}`
      assert.equal(now.map(content), items.map(content))
      for (const { modified, created } of now) assert.ok(modified > revision && created > revision)
      assert.instance(await failure(store.get('/a', { at: revision })), CompactedError)
      assert.instance(await failure(collectEvents(store, { after: revision, until: store.revision })), CompactedError)
      const a = now.find(({ key }) => key === '/a')
      const compare = [{ key: '/a', modified: a?.modified ?? 0n }]
      const next = await store.txn({ compare, operations: [put('/a', '3')] })
      assert.ok(next.ok && next.revision === (await store.readRevision()))
      assert.is(text((await store.get('/a', { at: next.revision - 1n })).kv), '2')
    },
    { prefix },
  )
})

test('large integers, unusual keys and numeric-looking strings are restored unchanged', async () => {
  const [from, to] = ['/exact', '/exact-again']
  await checkRestoredValues(await openEtcdStore({ ...shared.options, prefix: from }), async (file) => {
    await restoreIntoEtcd(file, { ...shared.options, prefix: to })
    return openEtcdStore({ ...shared.options, prefix: to })
  })
})

test('oversized objects are reported before a restore changes anything', async () => {
  const file = join(tempDir(), 'snapshot')
  const [fits, large, huge] = ['fits', 'large', 'huge'].map((name) => `/r/core/configmaps/default/${name}`) as string[]
  {
    await using embedded = await openEmbeddedStore({ dataDir: tempDir() })
    for (const [key = '', size] of [
      [fits, 1_000_000],
      [huge, 3_000_000],
      [large, 2_000_000],
    ] as const)
      await write(embedded, put(key, 'x'.repeat(size)))
    await embedded.snapshot(file)
  }
  const { ctl } = shared.etcd
  const [prefix, everything] = ['/too-large', ['get', '/too-large', '--prefix', '--keys-only']]
  const refusal = String(await failure(restoreIntoEtcd(file, { ...shared.options, prefix })))
  assert.match(refusal, /as large as core\/configmaps\/default\/huge \(3000000 bytes\), .*\/large \(2000000 bytes\):/)
  assert.match(refusal, '--max-request-bytes=')
  assert.is(await ctl(...everything), '')
})

test('a server whose store is replaced stops writing and reports it', async () => {
  const prefix = '/replaced'
  await withStore(
    async (store) => {
      await write(store, put('/a', '1'))
      const file = join(tempDir(), 'snapshot')
      await store.snapshot(file)
      const watch = watching(store, store.revision)
      await shared.etcd.ctl('del', '--prefix', `${prefix}/`)
      await restoreIntoEtcd(file, { ...shared.options, prefix })
      const transaction = { compare: [], operations: [put('/a', '2')] }
      assert.match(String(await failure(store.txn(transaction))), 'restored meanwhile: restart this server')
      assert.match(String(await failure(watch.stop())), 'restored meanwhile')
    },
    { prefix },
  )
  await withStore(async (store) => assert.is(text((await store.get('/a')).kv), '1'), { prefix })
})

test('a server detects a recreated etcd at the same address although its watch is silent', async () => {
  const directory = tempDir()
  await using etcd = await startEtcd({ args: ['--data-dir', directory] })
  const store = await openEtcdStore({ endpoints: [etcd.url] })
  try {
    for (let i = 0; i < 5; i++) await write(store, put('/a', String(i)))
    const watch = watching(store, store.revision)
    await etcd.crash()
    rmSync(directory, { recursive: true })
    await etcd.restart()
    assert.match(String(await failure(watch.ended)), 'deleted or restored meanwhile: restart this server')
  } finally {
    await store[Symbol.asyncDispose]()
  }
})

test('an interrupted restore blocks the store until it is rerun, and a corrupt file changes nothing', async () => {
  const file = join(tempDir(), 'snapshot')
  await withStore(async (store) => {
    await filled(store)
    await store.snapshot(file)
  })
  const prefix = '/broken'
  const damaged = join(tempDir(), 'damaged')
  writeFileSync(damaged, readFileSync(file).subarray(0, 1_000_000))
  assert.instance(await failure(restoreIntoEtcd(damaged, { ...shared.options, prefix })), SnapshotError)
  assert.is(await shared.etcd.ctl('get', '--prefix', `${prefix}/`), '')
  // The state left by a restore that is killed after its first keys.
  await shared.etcd.ctl('put', `${prefix}/meta/restoring`, '0')
  await shared.etcd.ctl('put', `${prefix}/d/of-another-file`, 'x')
  assert.match(String(await failure(openEtcdStore({ ...shared.options, prefix }))), 'did not finish')
  await restoreIntoEtcd(file, { ...shared.options, prefix })
  await withStore(async (store) => assert.is((await store.list(ALL)).items.length, 1_003), { prefix })
})

test.run()
