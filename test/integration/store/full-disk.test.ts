/** A disk that is really full: a small tmpfs. */
import { spawnSync } from 'node:child_process'
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { openEmbeddedStore } from '../../../api-server/store/embedded/embedded.ts'
import { type Store, UnavailableError } from '../../../api-server/store/store.ts'
import { ALL, collectEvents, failure, formatEvent, put, write } from '../../suites/store-backend.ts'
import { smallTmpfs } from '../../support/disks/small-disk.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

async function onSmallDisk(use: (directory: string) => Promise<void>): Promise<void> {
  const dir = tempDir()
  const mounted = spawnSync('mount', ['-t', 'tmpfs', '-o', 'size=12m', 'tmpfs', dir], { timeout: 10_000 })
  assert.is(mounted.status, 0, String(mounted.stderr))
  try {
    await use(dir)
  } finally {
    spawnSync('umount', [dir], { timeout: 10_000 })
  }
}

/** Writes until the disk refuses; the error and how many writes there were. */
async function fill(store: Store): Promise<{ error: unknown; writes: number }> {
  for (let writes = 0; ; writes++) {
    try {
      await write(store, put(`/fill/${writes}`, 'x'.repeat(100_000)))
    } catch (error) {
      return { error, writes }
    }
  }
}

const test = suiteOf('embedded store: full disk', { needs: ['root'] })

test('on a full disk writes fail, reads and watches continue, and writes resume once there is space', () =>
  onSmallDisk(async (dataDir) => {
    const ballast = join(dataDir, 'ballast')
    writeFileSync(ballast, Buffer.alloc(6 * 1024 * 1024))
    await using store = await openEmbeddedStore({ dataDir })
    const { error, writes } = await fill(store)
    assert.instance(error, UnavailableError)
    assert.match(String(error), 'the disk of the store is full')
    assert.ok(writes > 10)
    assert.is(store.revision, BigInt(writes))
    assert.is((await store.list(ALL)).items.length, writes)
    assert.instance(await failure(write(store, put('/again', 'x'.repeat(1_000_000)))), UnavailableError)
    rmSync(ballast)
    const until = await write(store, put('/after'))
    assert.is(until, BigInt(writes + 1))
    const events = (await collectEvents(store, { after: until - 2n, until })).flat()
    assert.equal([events[0]?.kv.modified, ...events.slice(1).map(formatEvent)], [until - 1n, `put /after=v @${until}`])
  }))

test('acknowledged writes that do not fit into lmdb stay in the log across a restart', async () => {
  await using disk = await smallTmpfs(16)
  const dataDir = disk.directory
  const acknowledged: string[] = []
  const add = async () => {
    const key = `/k/${acknowledged.length}`.padEnd(6)
    await write(store, put(key, 'x'.repeat(20_000)))
    acknowledged.push(key)
  }
  const present = async () => (await store.list(ALL)).items.map(({ key }) => key).sort()
  let store = await openEmbeddedStore({ dataDir })
  await add()
  disk.fill()
  const refused = await until(async () => (await failure(add()).catch(() => undefined)) as Error, { what: 'a refusal' })
  assert.match(refused.message, /the disk of the store is full; nothing was written, reads still work/)
  assert.ok(acknowledged.length > 1)
  assert.equal(await present(), [...acknowledged].sort())
  await store[Symbol.asyncDispose]()
  disk.free()
  store = await openEmbeddedStore({ dataDir })
  assert.equal(await present(), [...acknowledged].sort())
  await add()
  await store[Symbol.asyncDispose]()
})

test.run()
