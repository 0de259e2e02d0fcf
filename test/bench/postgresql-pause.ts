/**
 * Backs up PostgreSQL on ext4 under pgbench, and checks a restore. Runs without a fleet.
 * FLOTILLA_BENCH_GIGABYTES sets the size (default 10), and FLOTILLA_BENCH_ROUNDS the number of backups (default 3).
 */
import { readdirSync, readFileSync, renameSync, rmSync, statfsSync } from 'node:fs'
import { join } from 'node:path'
import { DEFAULT_MAX_PAUSE_SECONDS } from '../../crds/backup/backup-policy.ts'
import type { Repository } from '../../lib/domain/restic/repository.ts'
import { restoreSnapshot } from '../../lib/domain/restic/restore.ts'
import { restic } from '../../lib/domain/restic/run.ts'
import { runOrThrow } from '../../lib/os/command.ts'
import { backUpDirectory, JOB_SOURCE } from '../support/backups/backup-job.ts'
import { startRestServer } from '../support/backups/backup-repository.ts'
import { createFreezerCgroup } from '../support/backups/freezer-cgroup.ts'
import { startProcess } from '../support/processes/process.ts'
import { requirement } from '../support/requirements.ts'
import { TEMP_ROOT, tempDir } from '../support/temp-dir.ts'
import { until } from '../support/until.ts'
import { atMost, type Benchmark } from './harness/figure.ts'
import { type Collector, collector, countRounds } from './harness/rounds.ts'

type Database = Awaited<ReturnType<typeof startDatabase>>

interface Backup {
  readonly snapshotID: string
  readonly commitsBeforePause: number
}

const LONG = { timeoutMs: 900_000 }
const NEEDS = ['lab', 'restic', 'rclone', 'postgresql'] as const
const EXT4_MAGIC = 0xef53
const AS_OWNER = ['--reuid=nobody', '--regid=nogroup', '--clear-groups']
/** Pages that are a tenth full shorten the setup and the upload, but not the pause. */
const FILL_FACTOR = 10
const GIGABYTES_PER_SCALE = 0.1365
const COMMITS_PER_SECOND = 200
/** Otherwise a backup can fall between two checkpoints, and find only the log changed. */
const KEEP_WRITING = ['--shared_buffers=1MB', '--checkpoint_timeout=30s']
const COUNT_COMMITS = 'select count(*) from pgbench_history'
/** Reads every page of these tables, which also verifies its checksum. */
const COUNT_DISTINCT_TOTALS = `select count(*) from (
  select sum(abalance) from pgbench_accounts union select sum(tbalance) from pgbench_tellers union
  select sum(bbalance) from pgbench_branches union select sum(delta) from pgbench_history) totals`
const { signal } = new AbortController()

export const postgresqlPause: Benchmark = {
  name: 'postgresql-pause',
  asks: 'pause of a 10 GB PostgreSQL database under writes on ext4, with a checked restore',
  lacking: () =>
    statfsSync(TEMP_ROOT).type === EXT4_MAGIC
      ? NEEDS.map((name) => requirement(name)).find(Boolean)
      : `${TEMP_ROOT} is not on ext4; set TMPDIR`,
  async run({ quick, report }) {
    const { FLOTILLA_BENCH_GIGABYTES = quick ? 0.1 : 10 } = process.env
    const collect = collector()
    await using storage = await startRestServer()
    const repository = { url: storage.url, credentials: { RESTIC_PASSWORD: 'the-password', ...storage.env } }
    await restic(repository, ['init'], { signal })
    const directory = await createOwnedDirectory()
    let backup: Backup | undefined
    try {
      report(`creating ${FLOTILLA_BENCH_GIGABYTES} GB`)
      const initdb = [program('initdb'), '--username=postgres', '--auth=trust', '--data-checksums', directory]
      await runOrThrow('setpriv', [...AS_OWNER, ...initdb], LONG)
      await using database = await startDatabase(directory)
      const scale = Math.ceil(Number(FLOTILLA_BENCH_GIGABYTES) / GIGABYTES_PER_SCALE)
      const fill = ['--initialize', '--init-steps=dtgp', '--quiet', `--scale=${scale}`, `--fillfactor=${FILL_FACTOR}`]
      await runOrThrow(program('pgbench'), [...database.login, ...fill], LONG)
      for (let round = 1; round <= countRounds(quick ? 1 : 3); round++) {
        report(`backup ${round}`)
        backup = await measureBackup(database, repository, collect)
      }
    } finally {
      rmSync(directory, { recursive: true })
    }
    report('restoring')
    if (backup) await checkRestore(backup, repository)
    const notes = [
      `pgbench commits ${COMMITS_PER_SECOND} transactions per second on random rows`,
      `PostgreSQL runs with ${KEEP_WRITING.join(' ')}, so that all table files change during each backup`,
      `pages are ${FILL_FACTOR}% full, which shortens the whole backup, but not the pause`,
      'the last backup was restored: it starts, its balances agree, and it has the commits from before its pause',
    ]
    return { figures: collect.figures(), notes }
  },
}

function program(name: string): string {
  const version = Math.max(...readdirSync('/usr/lib/postgresql').map(Number))
  return `/usr/lib/postgresql/${version}/bin/${name}`
}

async function createOwnedDirectory(): Promise<string> {
  const directory = tempDir()
  await runOrThrow('chown', ['nobody', directory])
  return directory
}

async function startDatabase(directory: string) {
  const sockets = await createOwnedDirectory()
  const cgroup = await createFreezerCgroup()
  const options = ['-D', directory, '-k', sockets, '--listen_addresses=', ...KEEP_WRITING]
  const server = await startProcess([...cgroup.prefix, 'setpriv', ...AS_OWNER, program('postgres'), ...options])
  await server.waitForLine(/ready to accept connections/, LONG)
  const login = [`--host=${sockets}`, '--username=postgres', 'postgres']
  return {
    directory,
    login,
    freezerFile: cgroup.freezerFile,
    count: async (query: string) => Number(await runOrThrow(program('psql'), [...login, '-XAtc', query], LONG)),
    async [Symbol.asyncDispose]() {
      await server.stop('SIGQUIT', LONG)
      await cgroup[Symbol.asyncDispose]()
    },
  }
}

async function measureBackup(database: Database, repository: Repository, collect: Collector): Promise<Backup> {
  const logs = tempDir()
  const load = ['--no-vacuum', '--client=4', `--rate=${COMMITS_PER_SECOND}`, '--time=86400', '--log']
  const earlierCommits = await database.count(COUNT_COMMITS)
  await using writer = await startProcess([program('pgbench'), ...database.login, ...load], { cwd: logs })
  await until(async () => (await database.count(COUNT_COMMITS)) > earlierCommits, { what: 'a commit', ...LONG })
  let commitsBeforePause = 0
  const beforePause = async (): Promise<void> => {
    commitsBeforePause = await database.count(COUNT_COMMITS)
  }
  const startMs = performance.now()
  const options = { freezerFiles: [database.freezerFile], beforePause }
  const status = await backUpDirectory(repository, database.directory, options)
  const { snapshotID = '', pauseSeconds, totalBytes = 0, warnings } = status
  if (warnings || !pauseSeconds) throw new Error(`the database was not copied during a pause: ${warnings}`)
  collect.add('Flotilla', 'whole backup', 's', (performance.now() - startMs) / 1_000)
  // This signal ends pgbench's time, so that it flushes its log.
  const { code } = await writer.stop('SIGALRM', LONG)
  if (code !== 0) throw new Error(`pgbench failed: ${writer.lines.join('\n')}`)
  collect.add('Flotilla', 'size', 'MB', totalBytes / 1e6)
  collect.add('Flotilla', 'pause', 's', pauseSeconds, atMost(DEFAULT_MAX_PAUSE_SECONDS))
  collect.add('Flotilla', 'longest gap between commits', 's', longestGap(join(logs, `pgbench_log.${writer.pid}`)))
  return { snapshotID, commitsBeforePause }
}

/** In seconds. */
function longestGap(logFile: string): number {
  const lines = readFileSync(logFile, 'utf8').trim().split('\n')
  const times = lines.map((line) => {
    const [seconds, microseconds] = line.split(' ').slice(4)
    return Number(seconds) + Number(microseconds) / 1e6
  })
  return times.reduce((longest, time, index) => Math.max(longest, time - (times[index - 1] ?? time)), 0)
}

async function checkRestore({ snapshotID, commitsBeforePause }: Backup, repository: Repository): Promise<void> {
  const [entry] = await restoreSnapshot(repository, { snapshotID, source: JOB_SOURCE, staging: tempDir(), signal })
  // The database's user cannot enter the staging directory.
  const directory = tempDir()
  renameSync(entry?.restored ?? '', directory)
  try {
    await using database = await startDatabase(directory)
    if ((await database.count(COUNT_DISTINCT_TOTALS)) !== 1) throw new Error('the restored balances differ')
    if ((await database.count(COUNT_COMMITS)) < commitsBeforePause) throw new Error('the restore has lost commits')
  } finally {
    rmSync(directory, { recursive: true })
  }
}
