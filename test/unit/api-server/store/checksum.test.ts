/** The embedded store detects a flipped bit in lmdb. */
import { rejects } from 'node:assert/strict'
import { open, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { storeDirectory } from '../../../../api-server/store/embedded/directories.ts'
import { openEmbeddedStore, readEmbeddedStore } from '../../../../api-server/store/embedded/embedded.ts'
import { restoreSnapshot } from '../../../../api-server/store/embedded/restore.ts'
import { openTables } from '../../../../api-server/store/embedded/tables.ts'
import type { Store } from '../../../../api-server/store/store.ts'
import { put, remove, write } from '../../../suites/store-backend.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const test = suite('embedded store: checksum')
const DAMAGED = /is damaged .*flotilla restore FILE.*accept-damage/

async function withStore(dataDir: string, work?: (store: Store) => Promise<unknown>): Promise<void> {
  await using store = await openEmbeddedStore({ dataDir })
  await work?.(store)
}

async function createUsedStore(): Promise<string> {
  const dataDir = tempDir()
  await withStore(dataDir, async (store) => {
    await write(store, put('/payee', 'ACCOUNT'), put('/a'), put('/b'))
    await write(store, remove('/a'), put('/b', 'second'))
    await store.compact(store.revision)
    await write(store, put('/a'), remove('/b'))
  })
  return dataDir
}

async function flipBit(dataDir: string, text = 'ACCOUNT'): Promise<void> {
  await using file = await open(join(storeDirectory(dataDir), 'data.mdb'), 'r+')
  const content = await file.readFile()
  for (let at = content.indexOf(text); at >= 0; at = content.indexOf(text, at + 1))
    await file.write(Buffer.of(content.readUInt8(at) ^ 1), 0, 1, at)
}

test('a damaged store is neither opened nor backed up until the damage is accepted, which applies once', async () => {
  const dataDir = await createUsedStore()
  await flipBit(dataDir)
  await rejects(withStore(dataDir), DAMAGED)
  await rejects(readEmbeddedStore(dataDir, assert.unreachable), DAMAGED)
  await writeFile(join(storeDirectory(dataDir), 'accept-damage'), '')
  await withStore(dataDir)
  await withStore(dataDir)
  await flipBit(dataDir, 'payee')
  await rejects(withStore(dataDir), DAMAGED)
})

test('a backup finds damage in a running store, even after the value was replaced and compacted', async () => {
  const dataDir = await createUsedStore()
  const reports: Error[] = []
  await using store = await openEmbeddedStore({ dataDir, onDamage: (error) => reports.push(error) })
  await flipBit(dataDir)
  await write(store, put('/payee', 'derived from the wrong value'))
  await store.compact(store.revision)
  await rejects(store.readAll(), DAMAGED)
  assert.is(reports.length, 1)
})

test('a restored store has a checksum before its first start', async () => {
  const dataDir = await createUsedStore()
  const backup = join(tempDir(), 'backup')
  await withStore(dataDir, (store) => store.snapshot(backup))
  for (const _ of [1, 2]) {
    await flipBit(dataDir)
    await rejects(withStore(dataDir), DAMAGED)
    await restoreSnapshot(backup, dataDir, { force: true })
  }
  await withStore(dataDir)
})

test('large values, recreated keys and compactions during backups are not damage', async () => {
  const dataDir = tempDir()
  await withStore(dataDir, async (store) => {
    for (const size of [0, 5_000, 70_000, 1_000_000, 1]) {
      const value = 'x'.repeat(size)
      const changes = [put('/é😀', value), remove('/é😀'), put('/é😀', value), put('/b', value)]
      await Promise.all(changes.map((change) => write(store, change)))
      const [content] = await Promise.all([store.readAll(), store.compact(store.revision)])
      await store.snapshot(join(tempDir(), 'backup'))
      await content.release?.()
    }
  })
  await withStore(dataDir)
})

const CHANGES: Readonly<Record<string, (store: Store) => Promise<unknown>>> = {
  write: (store) => write(store, put('/c')),
  compaction: (store) => store.compact(store.revision),
}

for (const [name, change] of Object.entries(CHANGES))
  test(`a ${name} by a release that does not update the checksum is not damage`, async () => {
    const dataDir = await createUsedStore()
    const before = openTables(storeDirectory(dataDir))
    const outdated = Buffer.from(before.meta.get('checksum') ?? '')
    await before.root.close()
    await withStore(dataDir, change)
    const after = openTables(storeDirectory(dataDir))
    await after.meta.put('checksum', outdated)
    await after.root.close()
    await withStore(dataDir)
    await flipBit(dataDir)
    await rejects(withStore(dataDir), DAMAGED)
  })

test.run()
