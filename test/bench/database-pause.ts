/** Measures the pause of a large SQLite database under writes, and the requests of a restore. Runs without a fleet. */
import { mkdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import type { Repository } from '../../lib/domain/restic/repository.ts'
import { restoreSnapshot } from '../../lib/domain/restic/restore.ts'
import { restic } from '../../lib/domain/restic/run.ts'
import { runOrThrow } from '../../lib/os/command.ts'
import { backUpDirectory, JOB_SOURCE } from '../support/backups/backup-job.ts'
import { type Storage, startRestServer } from '../support/backups/backup-repository.ts'
import { createFreezerCgroup } from '../support/backups/freezer-cgroup.ts'
import { startStorageProxy } from '../support/backups/storage-proxy.ts'
import { mountLoopDisk } from '../support/disks/loop-disk.ts'
import { startProcess } from '../support/processes/process.ts'
import { requirement } from '../support/requirements.ts'
import { tempDir } from '../support/temp-dir.ts'
import { until } from '../support/until.ts'
import { atMost, type Benchmark } from './harness/figure.ts'
import { type Collector, collector } from './harness/rounds.ts'

const LONG = { timeoutMs: 600_000 }
/**
 * A virtual machine can return free memory to its host, and then takes longer to use it again. Without this wait, `cp`
 * would reuse the pages of the backup's copy, which has just been deleted.
 */
const SETTLE_MS = 12_000
const NEEDS = ['lab', 'restic', 'rclone', 'sqlite', 'xfs', 'btrfs'] as const
const { signal } = new AbortController()
/** Prints the time of each commit in Unix milliseconds. Frequent checkpoints keep the large file changing. */
const WRITER = `{ echo 'pragma wal_autocheckpoint = 10;'
  while echo "update counter set n = n + 1; select 'at', (julianday() - 2440587.5) * 86400000;"; do sleep 0.02; done
} | sqlite3 "$1"`

export const databasePause: Benchmark = {
  name: 'database-pause',
  asks: 'pause of a 2 GB SQLite database under writes on ext4, XFS and btrfs, and the requests of its restore',
  lacking: () => NEEDS.map((name) => requirement(name)).find(Boolean),
  async run({ quick, report }) {
    const megabytes = quick ? 50 : 2_000
    const collect = collector()
    await using storage = await startRestServer()
    const repository = { url: storage.url, credentials: { RESTIC_PASSWORD: 'the-password', ...storage.env } }
    await restic(repository, ['init'], { signal })
    let snapshotID = ''
    for (const type of ['ext4', 'xfs', 'btrfs'] as const) {
      report(`${megabytes} MB on ${type}`)
      await using disk = await mountLoopDisk(type, 400 + 4 * megabytes)
      await createDatabase(join(disk.directory, 'volume'), megabytes)
      // The time of a copy varies much more than that of a clone.
      const rounds = type === 'ext4' && !quick ? 3 : 1
      for (let round = 0; round < rounds; round++)
        snapshotID = await measurePause(type, disk.directory, repository, collect)
    }
    report('restoring')
    await measureRestore(snapshotID, storage, repository, collect)
    const notes = ['pause: the longest time between two commits around the freeze; the disks are loop devices']
    return { figures: collect.figures(), notes }
  },
}

/** The rows compress well, which shortens the upload but not the copy. */
async function createDatabase(directory: string, megabytes: number): Promise<void> {
  const schema = `create table counter as select 0 as n;
    create table rows as select randomblob(10000) || hex(zeroblob(495000)) from generate_series(1, ${megabytes});
    pragma journal_mode = wal`
  mkdirSync(directory)
  await runOrThrow('sqlite3', [join(directory, 'db'), schema], LONG)
}

async function startWriter(database: string) {
  const cgroup = await createFreezerCgroup()
  const writer = await startProcess([...cgroup.prefix, 'sh', '-c', WRITER, 'writer', database])
  await writer.waitForLine(/^at/, LONG)
  return {
    freezerFile: cgroup.freezerFile,
    /** In seconds, among the gaps between commits that overlap the period. */
    async longestGap(fromMs: number, toMs: number): Promise<number> {
      const readTimes = () => writer.lines.filter((line) => line.startsWith('at|')).map((line) => Number(line.slice(3)))
      await until(() => readTimes().some((timeMs) => timeMs > toMs), { what: 'another commit', ...LONG })
      const gaps = readTimes().map((endMs, index, times) => ({ startMs: times[index - 1] ?? endMs, endMs }))
      const overlapping = gaps.filter(({ startMs, endMs }) => endMs > fromMs && startMs < toMs)
      if (overlapping.length === 0) throw new Error('the commits of that period are no longer in the output')
      return Math.max(...overlapping.map(({ startMs, endMs }) => endMs - startMs)) / 1_000
    },
    async [Symbol.asyncDispose]() {
      await writer.stop('SIGKILL')
      await cgroup[Symbol.asyncDispose]()
    },
  }
}

/** Returns the ID of the snapshot. */
async function measurePause(type: string, disk: string, repository: Repository, collect: Collector): Promise<string> {
  const database = join(disk, 'volume', 'db')
  await using writer = await startWriter(database)
  const startMs = Date.now()
  let frozenAtMs = 0
  const beforePause = () => {
    frozenAtMs = Date.now()
  }
  const options = { dataDir: disk, freezerFiles: [writer.freezerFile], beforePause }
  const { snapshotID = '', pauseSeconds, warnings } = await backUpDirectory(repository, join(disk, 'volume'), options)
  if (warnings || !pauseSeconds) throw new Error(`the database was not copied during a pause: ${warnings}`)
  const pause = await writer.longestGap(frozenAtMs, frozenAtMs + pauseSeconds * 1_000)
  collect.add('Flotilla', `${type}: pause`, 's', pause, type === 'ext4' ? undefined : atMost(1))
  collect.add('Flotilla', `${type}: slowest commit of the backup`, 's', await writer.longestGap(startMs, Date.now()))
  if (type !== 'ext4') return snapshotID

  await runOrThrow('sync', ['-f', disk], LONG)
  await delay(SETTLE_MS)
  const copyStartMs = performance.now()
  await runOrThrow('cp', [database, join(disk, 'copy')], LONG)
  const copySeconds = (performance.now() - copyStartMs) / 1_000
  rmSync(join(disk, 'copy'))
  collect.add('cp', `${type}: pause`, 's', copySeconds)
  collect.add('Flotilla', `${type}: pause relative to cp`, '×', pause / copySeconds, atMost(1.3))
  return snapshotID
}

async function measureRestore(snapshotID: string, storage: Storage, direct: Repository, collect: Collector) {
  using proxy = await startStorageProxy(storage)
  const repository = { ...direct, url: proxy.url }
  const [entry] = await restoreSnapshot(repository, { snapshotID, source: JOB_SOURCE, staging: tempDir(), signal })
  const ours = proxy.traffic.requests
  const integrity = await runOrThrow('sqlite3', [`${entry?.restored}/db`, 'pragma integrity_check'], LONG)
  if (integrity.trim() !== 'ok') throw new Error(`the restored database is damaged: ${integrity}`)
  await restic(repository, ['restore', snapshotID, '--no-lock', '--target', tempDir()], { signal, cacheDir: tempDir() })
  const byHand = proxy.traffic.requests - ours
  collect.add('Flotilla', 'requests of a restore', 'events', ours)
  collect.add('restic by hand', 'requests of a restore', 'events', byHand)
  collect.add('Flotilla', 'requests relative to restic by hand', '×', ours / byHand, atMost(2))
}
