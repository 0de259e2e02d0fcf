/**
 * Power failures and log corruption. The disk image is simulated from the lmdb file at its
 * last synced commit and the log at its last write, plus any sectors of the write in flight.
 */
import { mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setImmediate as turn } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Checkpoint } from '../../../../api-server/store/embedded/checkpoint.ts'
import { storeDirectory } from '../../../../api-server/store/embedded/directories.ts'
import { openEmbeddedStore } from '../../../../api-server/store/embedded/embedded.ts'
import { LmdbWriter } from '../../../../api-server/store/embedded/lmdb-writer.ts'
import { openLogFile } from '../../../../api-server/store/embedded/log-file.ts'
import { Pending } from '../../../../api-server/store/embedded/pending.ts'
import { LmdbReader } from '../../../../api-server/store/embedded/reader.ts'
import { openTables } from '../../../../api-server/store/embedded/tables.ts'
import { logPath, WriteAheadLog } from '../../../../api-server/store/embedded/write-ahead-log.ts'
import { Writer } from '../../../../api-server/store/embedded/writer.ts'
import { RESTORE_GAP } from '../../../../api-server/store/snapshot/file.ts'
import { CompactedError, type Store, UnavailableError } from '../../../../api-server/store/store.ts'
import { createWatchHub } from '../../../../api-server/store/watch-hub.ts'
import { ALL, collectEvents, failure, put, remove, text, write } from '../../../suites/store-backend.ts'
import { sampleInputs } from '../../../support/inputs/input-counts.ts'
import { seeded } from '../../../support/inputs/random.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const SECTOR_BYTES = 512
/** Small, so that the ring wraps many times. */
const RING_BYTES = 128 * 1024
/** lmdb is slower than the log, so writes continue during a checkpoint. */
const SLOW_TURNS = 1_000

/** A disk image of a store, and the newest revision acknowledged at that time. */
interface Left {
  readonly lmdb: Buffer
  readonly log: Buffer
  readonly acknowledged: bigint
}

const filesOf = (dataDir: string) => ({
  lmdb: join(storeDirectory(dataDir), 'data.mdb'),
  log: logPath(storeDirectory(dataDir)),
})

function diskWith(left: Omit<Left, 'acknowledged'>): string {
  const dataDir = tempDir()
  mkdirSync(storeDirectory(dataDir))
  writeFileSync(filesOf(dataDir).lmdb, left.lmdb)
  writeFileSync(filesOf(dataDir).log, left.log)
  return dataDir
}

/** Store components on a disk that reports, for every write, the image that a power failure would leave. */
async function openOnFragileDisk(onWrite: (left: Left, isTakingOver: boolean) => void) {
  const dataDir = tempDir()
  await (await openEmbeddedStore({ dataDir }))[Symbol.asyncDispose]()
  const paths = filesOf(dataDir)
  let lmdbFile = readFileSync(paths.lmdb)
  let isTakingOver = false
  const random = seeded(1)
  const tables = openTables(storeDirectory(dataDir))
  const pending = new Pending()
  const reader = new LmdbReader(tables, pending)
  const lmdb = new LmdbWriter(tables, reader)
  const file = await openLogFile(paths.log)
  const wal = new WriteAheadLog(
    {
      ...file,
      async write(bytes, at) {
        const wasTakingOver = isTakingOver
        const log = readFileSync(paths.log)
        await file.write(bytes, at)
        const after = readFileSync(paths.log)
        const left = Buffer.concat([log], after.length)
        for (let sector = at; sector < at + bytes.length; sector += SECTOR_BYTES)
          if (random.chance(0.5)) after.copy(left, sector, sector, sector + SECTOR_BYTES)
        onWrite({ lmdb: lmdbFile, log: left, acknowledged: reader.revision }, wasTakingOver || isTakingOver)
      },
    },
    Buffer.from(tables.meta.get('log') ?? ''),
    RING_BYTES,
  )
  const release = wal.release.bind(wal)
  wal.release = (last) => {
    lmdbFile = readFileSync(paths.lmdb)
    return release(last)
  }
  const commit = lmdb.write.bind(lmdb)
  lmdb.write = async (puts) => {
    isTakingOver = true
    for (let turns = 0; turns < SLOW_TURNS; turns++) await turn()
    await commit(puts)
    isTakingOver = false
  }
  const checkpoint = new Checkpoint({ tables, lmdb, pending, wal, log: undefined })
  const writer = new Writer({ tables, reader, lmdb, pending, wal, checkpoint, hub: createWatchHub() })
  const close = async () => {
    await file.close()
    await tables.root.close()
  }
  return { paths, reader, writer, lmdb, checkpoint, close }
}

const test = suite('embedded store: power cuts')

test('after a power failure at any point, acknowledged writes survive and transactions are atomic', async () => {
  const cuts: Left[] = []
  let writes = 0
  const { reader, writer, checkpoint, close } = await openOnFragileDisk((left, isTakingOver) => {
    if (writes++ % 10 === 0 || isTakingOver) cuts.push(left)
  })
  for (let n = 0; n < 240; n++) {
    const value = `${n} `.repeat(1 + ((n * 37) % 900))
    const batch = Array.from({ length: 1 + (n % 4) }, (_, i) => ({
      compare: [],
      operations: [put(`/a/${(n + i) % 11}`, value), put(`/b/${n % 7}`, value), remove(`/a/${(n + i + 5) % 11}`)],
    }))
    if (n % 20 === 0) void checkpoint.run()
    await writer.commit(batch)
  }
  assert.ok(cuts.length >= 30)
  for (const left of sampleInputs(cuts)) {
    await using store = await openEmbeddedStore({ dataDir: diskWith(left) })
    // A torn batch makes the store skip revisions.
    const kept = store.revision % RESTORE_GAP
    assert.ok(kept >= left.acknowledged, `${left.acknowledged} was acknowledged, ${kept} is there`)
    assert.equal((await store.list(ALL)).items, (await reader.listAt(ALL, kept, Number.POSITIVE_INFINITY)).items)
    await write(store, put('/goes', 'on'))
  }
  await checkpoint.close()
  await close()
})

test('a partly failed checkpoint loses nothing, even after a crash, and writes continue', async () => {
  const { paths, reader, writer, lmdb, checkpoint, close } = await openOnFragileDisk(() => undefined)
  const many = Array.from({ length: 5_000 }, (_, n) => ({ compare: [], operations: [put(`/n/${n % 900}`, String(n))] }))
  const commit = lmdb.write
  let commits = 0
  lmdb.write = async (puts) => {
    if (++commits === 1) return commit(puts)
    lmdb.isUncertain = true
    throw new UnavailableError('no space')
  }
  await writer.commit(many)
  const before = reader.list(ALL, Number.POSITIVE_INFINITY)
  assert.match(String(await failure(checkpoint.run())), 'no space')
  assert.is(reader.number('revision'), 2_000n)
  assert.match(String(await failure(writer.commit([{ compare: [], operations: [put('/refused')] }]))), 'no space')
  assert.equal(reader.list(ALL, Number.POSITIVE_INFINITY), before)
  assert.is(reader.records(1_500n, 5_000n).records.length, 1_000)
  {
    await using crashed = await openEmbeddedStore({
      dataDir: diskWith({ lmdb: readFileSync(paths.lmdb), log: readFileSync(paths.log) }),
    })
    assert.equal(await crashed.list(ALL), before)
  }
  lmdb.write = commit
  await writer.commit([{ compare: [], operations: [put('/after')] }])
  assert.is(reader.list(ALL, Number.POSITIVE_INFINITY).items.length, 901)
  await checkpoint.close()
  await close()
})

/** A copy of the files of a store that was killed once it had acknowledged `/n/1` … `/n/COUNT`, one write each. */
async function killedAfter(count: number): Promise<string> {
  const dataDir = tempDir()
  await using store = await openEmbeddedStore({ dataDir })
  for (let n = 1; n <= count; n++) await write(store, put(`/n/${n}`, String(n)))
  const { lmdb, log } = filesOf(dataDir)
  return diskWith({ lmdb: readFileSync(lmdb), log: readFileSync(log) })
}

const keysOf = async (store: Store) => (await store.list(ALL)).items.map(({ key }) => key)

test('a clean shutdown empties the log, and the log is replayed after a kill', async () => {
  const dataDir = await killedAfter(3)
  const { log } = filesOf(dataDir)
  assert.ok(readFileSync(log).length > 0)
  const store = await openEmbeddedStore({ dataDir })
  assert.equal(await keysOf(store), ['/n/1', '/n/2', '/n/3'])
  assert.is((await collectEvents(store, { after: 0n, until: 3n })).flat().length, 3)
  assert.is(await write(store, put('/n/4')), 4n)
  await store[Symbol.asyncDispose]()
  assert.is(readFileSync(log).length, 0)
})

test('corruption before the end of the log is reported with its offset, and moving the log aside keeps earlier writes', async () => {
  const dataDir = await killedAfter(5)
  const { log } = filesOf(dataDir)
  const content = readFileSync(log)
  const third = 2 * SECTOR_BYTES
  content[third + 40] = (content[third + 40] ?? 0) ^ 1
  writeFileSync(log, content)
  const refusal = String(await failure(openEmbeddedStore({ dataDir })))
  assert.match(refusal, `the store's log ${log} is damaged at byte ${third}`)
  assert.match(refusal, /restore a backup .*, or .*: mv /)
  const [, from = '', to = ''] = /mv (\S+) ([^\s,]+)/.exec(refusal) ?? []
  renameSync(from, to)
  const store = await openEmbeddedStore({ dataDir })
  assert.equal(await keysOf(store), ['/n/1', '/n/2'])
  // A client may have seen the lost writes, so their revisions are not reused, and a watch from one of them must
  // relist.
  for (const after of [1n, 5n])
    assert.instance(await failure(collectEvents(store, { after, until: 9n })), CompactedError)
  const next = await write(store, put('/after'))
  assert.ok(next > 1_000_000n)
  await store[Symbol.asyncDispose]()
  await using again = await openEmbeddedStore({ dataDir })
  assert.equal([again.revision, await keysOf(again)], [next, ['/after', '/n/1', '/n/2']])
})

const LAST = 2 * SECTOR_BYTES
const flip = (at: number) => (log: Buffer) => log.fill((log[LAST + at] ?? 0) ^ 1, LAST + at, LAST + at + 1)
const DAMAGE: Readonly<Record<string, (log: Buffer) => Buffer>> = {
  'a bit of the marker': flip(0),
  'a bit of the checksum': flip(9),
  'a bit of the length': flip(12),
  'a bit of the revision': flip(23),
  'a bit of a record': flip(58),
  'a zeroed header': (log) => log.fill(0, LAST, LAST + 24),
  'an overwritten header': (log) => log.fill('X', LAST, LAST + 28),
  'a truncated file': (log) => log.subarray(0, LAST + 10),
}

for (const [name, damage] of Object.entries(DAMAGE))
  test(`a damaged last batch is reported and kept, and its revision is not reused: ${name}`, async () => {
    const dataDir = await killedAfter(3)
    const path = filesOf(dataDir).log
    const content = damage(readFileSync(path))
    writeFileSync(path, content)
    const warnings: unknown[] = []
    const log = { info: () => undefined, warn: (_: unknown, message?: string) => void warnings.push(message) }
    {
      await using store = await openEmbeddedStore({ dataDir, log })
      assert.equal(await keysOf(store), ['/n/1', '/n/2'])
      assert.instance(await failure(collectEvents(store, { after: 3n, until: 9n })), CompactedError)
    }
    await using again = await openEmbeddedStore({ dataDir, log })
    assert.ok((await write(again, put('/after'))) > RESTORE_GAP)
    assert.is(warnings.length, 1)
    assert.match(String(warnings[0]), `${path} is damaged at byte ${LAST}`)
    assert.ok(readFileSync(`${path}.damaged-after-2`).equals(content))
  })

test('stale batches in a reused log are not treated as corruption, but a zeroed sector is', async () => {
  const dataDir = tempDir()
  await using store = await openEmbeddedStore({ dataDir })
  for (let n = 0; n < 6; n++) await write(store, put(`/old/${n}`, 'x'.repeat(1_200)))
  await store.compact(store.revision) // moves everything to lmdb, so the log starts over
  for (const key of ['/new/1', '/new/2']) await write(store, put(key))
  const paths = filesOf(dataDir)
  const revisionAfterZeroing = async (from: number, to: number) => {
    const files = { lmdb: readFileSync(paths.lmdb), log: readFileSync(paths.log).fill(0, from, to) }
    await using crashed = await openEmbeddedStore({ dataDir: diskWith(files) })
    return crashed.revision
  }
  assert.is(await revisionAfterZeroing(0, 0), 8n)
  assert.is(await revisionAfterZeroing(SECTOR_BYTES, 2 * SECTOR_BYTES), 7n + RESTORE_GAP)
  assert.is(await revisionAfterZeroing(0, 2 * SECTOR_BYTES), 6n + RESTORE_GAP)
})

test('a backup includes exactly the acknowledged writes that are only in the log', async () => {
  await using store = await openEmbeddedStore({ dataDir: tempDir() })
  await write(store, put('/a', '1'), put('/b', '1'), put('/d', '1'))
  await store.compact(1n) // moves everything to lmdb
  await write(store, put('/a', '2'), put('/c', '2'), remove('/b'))
  const { revision, keys, items, release } = await store.readAll()
  await write(store, put('/a', '3'), put('/e', '3'))
  await store.compact(3n)
  const found: string[] = []
  for await (const item of items) found.push(`${item.key}=${text(item)}`)
  release?.()
  assert.equal([revision, keys, found], [2n, 3, ['/a=2', '/c=2', '/d=1']])
})

test.run()
