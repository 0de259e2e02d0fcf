// extended, deadline: 60 s
/** restic's caches on real disks. */
import { existsSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs'
import { join, relative } from 'node:path'
import * as assert from 'uvu/assert'
import { createCache } from '../../../controllers/backups/repository/cache.ts'
import { withCache } from '../../../lib/domain/restic/cache.ts'
import { restic } from '../../../lib/domain/restic/run.ts'
import { startRestServer } from '../../support/backups/backup-repository.ts'
import { smallTmpfs } from '../../support/disks/small-disk.ts'
import { log } from '../../support/log.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suiteOf("restic's cache", { needs: ['root', 'restic', 'rclone'] })
const { signal } = new AbortController()
const MIB = 1024 * 1024

test('restic uses no cache if the disk is almost full, or the directory cannot be created', async () => {
  await using storage = await startRestServer()
  await using disk = await smallTmpfs(100)
  const repository = { url: storage.url, credentials: { RESTIC_PASSWORD: 'the-password', ...storage.env } }
  const cacheDir = join(disk.directory, 'cache')
  await restic(repository, ['init'], { signal })
  await restic(repository, ['check'], { cacheDir: '/dev/null/cache', isBackground: true, signal })
  await restic(repository, ['snapshots'], { cacheDir, signal })
  assert.equal(readdirSync(cacheDir), [])
  await disk.resize(400)
  await restic(repository, ['snapshots'], { cacheDir, signal })
  assert.not.equal(readdirSync(cacheDir), [])
})

test('a relative cache directory is below the working directory', async () => {
  await using storage = await startRestServer()
  const repository = { url: storage.url, credentials: { RESTIC_PASSWORD: 'the-password', ...storage.env } }
  // restic runs in the root directory, where this path is another temporary directory.
  const cacheDir = relative('/', tempDir())
  const previous = process.cwd()
  process.chdir(tempDir())
  try {
    await restic(repository, ['init'], { signal })
    await restic(repository, ['snapshots'], { cacheDir, signal })
    assert.not.equal(readdirSync(cacheDir), [])
  } finally {
    process.chdir(previous)
  }
})

test('an idle cache is removed if it is too large for its disk, and so is the cache of a killed check', async () => {
  await using disk = await smallTmpfs(400)
  const [busy = '', large = '', small = ''] = ['busy', 'large', 'small'].map((name) => join(disk.directory, name))
  const fill = (directory: string, name: string, sizeBytes: number): Promise<void> =>
    withCache(directory, async () => writeFileSync(join(directory, name), Buffer.alloc(sizeBytes)))
  await fill(busy, 'index', 50 * MIB)
  await withCache(busy, async () => {
    await fill(large, 'index', 50 * MIB)
    await fill(small, 'index', MIB)
    await fill(small, 'restic-check-cache-1', MIB)
    const isTrimmed = (): boolean => !existsSync(large) && readdirSync(small).join() === 'index'
    await until(isTrimmed, { what: 'the idle caches are trimmed', timeoutMs: 30_000 })
    assert.equal(readdirSync(busy), ['index'])
  })
})

test('the leader removes the caches of killed controllers, also those of 0.5.0, and its own when it stops', async () => {
  const [dataDir, temporary] = [tempDir(), tempDir()]
  const leftovers = [join(dataDir, 'restic-cache', 'earlier'), join(temporary, 'flotilla-restic-cache-abc')]
  const unrelated = join(temporary, 'flotilla-restic-abc')
  const cache = createCache({ dataDir, log })
  for (const path of [...leftovers, unrelated, cache.directory ?? '']) mkdirSync(path, { recursive: true })
  process.env.TMPDIR = temporary
  const stopping = new AbortController()
  const running = cache.start(stopping.signal)
  await until(() => !leftovers.some(existsSync), { what: 'the leftovers are removed' })
  assert.ok(existsSync(unrelated) && existsSync(cache.directory ?? ''))
  stopping.abort()
  await running
  assert.equal(readdirSync(join(dataDir, 'restic-cache')), [])
})

test.run()
