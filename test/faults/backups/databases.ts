/** Real databases on a directory, each with the work and the maintenance of one day. */
import { chmodSync, chownSync, constants, existsSync, readdirSync, statSync } from 'node:fs'
import { machine } from 'node:os'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { type Packages, rootOf } from '../../support/lab/debian-packages.ts'
import { runProcess, startProcess } from '../../support/processes/process.ts'
import { TEMP_ROOT, tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

export interface Database {
  readonly name: string
  /** Initializes an empty volume first, as an image's entrypoint does. */
  start(volume: string): Promise<RunningDatabase>
}

export interface RunningDatabase {
  use(day: number): Promise<unknown>
  stop(): Promise<unknown>
}

export const DATABASE_PACKAGES: Packages = {
  name: 'databases',
  packages: ['mariadb-server-core', 'mariadb-client-core', 'redis-server'],
}
const USR = join(rootOf(DATABASE_PACKAGES), 'usr')
const OPTIONS = { timeoutMs: 120_000, env: { LD_LIBRARY_PATH: join(USR, 'lib', `${machine()}-linux-gnu`) } }
const NOBODY = 65_534

async function run(argv: readonly string[], stdin = ''): Promise<string> {
  const { code, stdout, stderr } = await runProcess(argv, { ...OPTIONS, cwd: '/', stdin })
  assert.is(code, 0, `${argv.join(' ')}: ${stdout}${stderr}`)
  return stdout
}

/** The server listens only on a Unix socket. */
async function serve(argv: readonly string[], ping: () => Promise<unknown>): Promise<() => Promise<unknown>> {
  const server = await startProcess(argv, { ...OPTIONS, cwd: '/' })
  await until(() => ping().then(() => true), { what: argv.join(' '), ...OPTIONS })
  return () => server.stop('SIGTERM', OPTIONS)
}

export const postgresql: Database = {
  name: 'PostgreSQL',
  async start(volume) {
    const bin = `/usr/lib/postgresql/${readdirSync('/usr/lib/postgresql').sort().at(-1)}/bin`
    const asNobody = ['setpriv', `--reuid=${NOBODY}`, `--regid=${NOBODY}`, '--clear-groups']
    const [data, sockets] = [join(volume, 'pgdata'), tempDir()]
    for (const directory of [volume, sockets]) chownSync(directory, NOBODY, NOBODY)
    chmodSync(TEMP_ROOT, statSync(TEMP_ROOT).mode | constants.S_IXOTH)
    if (!existsSync(join(data, 'PG_VERSION')))
      await run([...asNobody, `${bin}/initdb`, '-D', data, '-U', 'postgres', '-A', 'trust', '--no-sync'])
    const login = ['-h', sockets, '-U', 'postgres']
    const sql = (script: string) => run([`${bin}/psql`, ...login, '-v', 'ON_ERROR_STOP=1'], script)
    const stop = await serve([...asNobody, `${bin}/postgres`, '-D', data, '-h', '', '-k', sockets, '-F'], () => sql(''))
    const use = async (day: number): Promise<void> => {
      await sql(`create table if not exists rows (day int, body text); create index if not exists days on rows (day);
        insert into rows select ${day}, md5(n::text) from generate_series(1, 5000) n;
        delete from rows where day < ${day} - 10; select pg_switch_wal(); checkpoint`)
      if (day % 3 === 0) await sql('reindex table rows; cluster rows using days')
      if (day % 5 === 0) await run([`${bin}/vacuumdb`, ...login, '--all', '--full'])
    }
    return { use, stop }
  },
}

export const mariadb: Database = {
  name: 'MariaDB',
  async start(volume) {
    const socket = `--socket=${join(tempDir(), 'socket')}`
    const settings = ['--no-defaults', `--basedir=${USR}`, `--datadir=${volume}`, '--innodb-log-file-size=8M']
    if (!existsSync(join(volume, 'mysql'))) await run([`${USR}/bin/mariadb-install-db`, ...settings, '--force'])
    const sql = (script: string) => run([`${USR}/bin/mariadb`, '--no-defaults', socket], script)
    const server = [`${USR}/sbin/mariadbd`, ...settings, socket, '--user=root', '--skip-networking']
    const stop = await serve(server, () => sql(''))
    const use = async (day: number): Promise<void> => {
      for (const table of ['pages', 'users', 'links', 'logs'])
        await sql(`create database if not exists wiki; use wiki; create table if not exists ${table} (day int, body text);
          insert into ${table} select ${day}, md5(seq) from seq_1_to_2000; delete from ${table} where day < ${day} - 10`)
      if (day % 3 === 0) await sql('use wiki; truncate logs; alter table pages force')
      if (day % 5 === 0)
        await run([`${USR}/bin/mariadb-check`, '--no-defaults', socket, '--all-databases', '--optimize'])
    }
    return { use, stop }
  },
}

function redis(name: string, hasLog: boolean): Database {
  const start = async (volume: string): Promise<RunningDatabase> => {
    const socket = join(tempDir(), 'socket')
    const cli = (...words: string[]) => run([`${USR}/bin/redis-cli`, '-e', '-s', socket, ...words])
    const settings = ['--port', '0', '--unixsocket', socket, '--dir', volume, '--appendonly', hasLog ? 'yes' : 'no']
    const stop = await serve([`${USR}/bin/redis-server`, ...settings], () => cli('dbsize'))
    const isRewritten = async () => /aof_rewrite_in_progress:0\s+aof_rewrite_scheduled:0/.test(await cli('info'))
    const use = async (day: number): Promise<void> => {
      // Its files outlive two backups on a weekend, and the number of keys varies fourfold.
      if (day % 7 >= 5) return
      const keys = day % 2 === 0 ? 500 : 2_000
      const script = `redis.call('flushall') for n = 1, 20000 do redis.call('set', n % ${keys}, redis.sha1hex(n)) end`
      await cli('eval', script, '0')
      await cli('save')
      if (!hasLog || day % 4 !== 0) return
      await cli('bgrewriteaof')
      await until(isRewritten, { what: 'the rewrite', ...OPTIONS })
    }
    // Redis creates its snapshot only when it saves.
    await cli('save')
    return { use, stop }
  }
  return { name, start }
}

export const sqlite: Database = {
  name: 'SQLite',
  async start(volume) {
    const sql = (script: string) => run(['sqlite3', '-bail', join(volume, 'app.db')], script)
    await sql('pragma journal_mode = wal; create table if not exists rows (day int, body text)')
    const use = async (day: number): Promise<void> => {
      await sql(`insert into rows select ${day}, hex(randomblob(16)) from generate_series(1, 500)`)
      if (day % 8 === 0) await sql(`delete from rows where day < ${day}; vacuum`)
    }
    return { use, stop: async () => {} }
  },
}

export const DATABASES = [postgresql, mariadb, redis('Redis with RDB', false), redis('Redis with AOF', true), sqlite]
