/** File handling of the embedded store: locking, formats and growth. */
import { existsSync, mkdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { storeDirectory } from '../../../../api-server/store/embedded/directories.ts'
import { openEmbeddedStore } from '../../../../api-server/store/embedded/embedded.ts'
import { FORMAT, migrateFormat } from '../../../../api-server/store/embedded/format.ts'
import { LmdbWriter } from '../../../../api-server/store/embedded/lmdb-writer.ts'
import { Pending } from '../../../../api-server/store/embedded/pending.ts'
import { LmdbReader } from '../../../../api-server/store/embedded/reader.ts'
import { encodeNumber, openTables } from '../../../../api-server/store/embedded/tables.ts'
import { openStore } from '../../../../api-server/store/open.ts'
import { ALL, failure, put, remove, text, write } from '../../../suites/store-backend.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const test = suite('embedded store: files')

/** Creates a closed store with the given `format`. */
async function leftBehind(format: bigint): Promise<string> {
  const dataDir = tempDir()
  const tables = openTables(storeDirectory(dataDir))
  await tables.root.batch(() => void tables.meta.put('format', encodeNumber(format)))
  await tables.root.close()
  return dataDir
}

test('opening a locked store fails and names the owner', async () => {
  const dataDir = tempDir()
  const store = await openEmbeddedStore({ dataDir })
  assert.match(String(await failure(openEmbeddedStore({ dataDir }))), `in use by process ${process.pid}`)
  await write(store, put('/a'))
  await store[Symbol.asyncDispose]()
  const again = await openEmbeddedStore({ dataDir })
  await again[Symbol.asyncDispose]()
})

test('the lock of a dead process or an earlier boot is ignored', async () => {
  const dataDir = tempDir()
  const store = await openEmbeddedStore({ dataDir })
  const path = join(storeDirectory(dataDir), 'owner')
  const [pid, tick, boot] = readFileSync(path, 'utf8').split(' ')
  await store[Symbol.asyncDispose]()
  for (const stale of [`4194999 ${tick} ${boot}`, `${pid} 1 ${boot}`, `${pid} ${tick} another-boot`, 'nonsense', '']) {
    writeFileSync(path, stale)
    const next = await openEmbeddedStore({ dataDir })
    await next[Symbol.asyncDispose]()
  }
})

test('only the owner can access the files', async () => {
  const dataDir = tempDir()
  const store = await openEmbeddedStore({ dataDir })
  assert.is(statSync(storeDirectory(dataDir)).mode & 0o777, 0o700)
  await store[Symbol.asyncDispose]()
})

test('a store from a newer release is rejected with the next step', async () => {
  const dataDir = await leftBehind(FORMAT + 1n)
  assert.match(
    String(await failure(openEmbeddedStore({ dataDir }))),
    /newer Flotilla \(format 5, this one knows up to 4\): start the newer version/,
  )
  // The second attempt also fails on the format, which proves that the first released the lock.
  assert.match(String(await failure(openEmbeddedStore({ dataDir }))), /newer Flotilla/)
})

test('an older store is migrated step by step', async () => {
  const tables = openTables(storeDirectory(await leftBehind(FORMAT - 1n)))
  await tables.root.batch(() => void tables.meta.put('revision', encodeNumber(7n)))
  const reader = new LmdbReader(tables, new Pending())
  const writer = new LmdbWriter(tables, reader)
  const migrated: string[] = []
  const step = async () => {
    migrated.push('one step')
    return []
  }
  await migrateFormat({ tables, reader, writer }, new Map([[FORMAT - 1n, step]]))
  assert.equal(migrated, ['one step'])
  assert.is(reader.number('format'), FORMAT)
  await tables.root.close()
})

test('the LMDB map grows during reads, and while a snapshot holds an older state', async () => {
  const store = await openEmbeddedStore({ dataDir: tempDir(), mapSizeBytes: 1024 * 1024 })
  const value = Buffer.alloc(10_000, 'x')
  const grow = async (round: number) => {
    const puts = Array.from({ length: 100 }, (_, i) => ({ do: 'put' as const, key: `/${round}/${i}`, value }))
    await store.txn({ compare: [], operations: puts })
    assert.is((await store.list(ALL, { limit: 10 })).items[0]?.value.byteLength, value.length)
  }
  await grow(0)
  const snapshot = store.snapshot(join(tempDir(), 'snapshot'))
  for (let round = 1; round <= 20; round++) await grow(round)
  assert.equal(await snapshot, { revision: 1n, keys: 100 })
  assert.is((await store.list(ALL)).items.length, 2_100)
  await store[Symbol.asyncDispose]()
})

test('compaction leaves only the records of current keys on disk', async () => {
  const dataDir = tempDir()
  const store = await openEmbeddedStore({ dataDir })
  for (let i = 0; i < 2_500; i++) void write(store, put(`/${i % 10}`, String(i)), put('/x'), remove(`/${(i + 1) % 10}`))
  const kept = await write(store, put('/last'))
  await store.compact(kept)
  const keys = (await store.list(ALL)).items.length
  await store[Symbol.asyncDispose]()
  const tables = openTables(storeDirectory(dataDir))
  assert.is(tables.log.getKeysCount({}), keys)
  await tables.root.close()
})

test('a data directory migrated to etcd is not opened as an empty store, and the error lists both options', async () => {
  for (const trace of ['store.moved-to-etcd', 'etcd-member.json']) {
    const dataDir = tempDir()
    mkdirSync(join(dataDir, trace))
    const refusal = String(await failure(openEmbeddedStore({ dataDir })))
    assert.match(refusal, /start the server with --store etcd .*"flotilla backup FILE .*"flotilla restore FILE/)
    assert.not(existsSync(storeDirectory(dataDir)))
  }
})

test('stores are opened by name, and an unknown name lists the valid ones', async () => {
  for (const name of ['memory', 'embedded']) {
    const store = await openStore(name, { dataDir: tempDir() })
    await write(store, put('/a', name))
    assert.is(text((await store.get('/a')).kv), name)
    await store[Symbol.asyncDispose]()
  }
  assert.match(
    String(await failure(openStore('toString', { dataDir: tempDir() }))),
    'supported stores: embedded, etcd, memory',
  )
})

test.run()
