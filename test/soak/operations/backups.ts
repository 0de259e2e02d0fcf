/** Restores the backups that the fleet lists as Completed with restic, and starts their databases on the test's host. */
import { chmodSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync } from 'node:fs'
import { basename, join } from 'node:path'
import { backupSourceKey, type VolumeBackup } from '../../../crds/backup/volume-backup.ts'
import { runOrThrow } from '../../../lib/os/command.ts'
import { startProcess } from '../../support/processes/process.ts'
import { removeTree, tempDir } from '../../support/temp-dir.ts'
import { type StoreName, storeOfVolume, VOLUMES } from './applications.ts'
import { parseRows } from './clients.ts'
import type { RestoredBackup } from './evidence.ts'
import type { Fleet } from './fleet.ts'
import { NOBODY } from './manifests.ts'

export interface ListedBackup {
  readonly volume: string
  readonly snapshot: string
  readonly snapshotMs: number
  readonly completedMs: number
  readonly setID: string | undefined
  readonly setSize: number
}

const TIMEOUT = { timeoutMs: 120_000 }

/** The directory with `bin` and `lib` of the host's newest PostgreSQL. */
export function findPostgresql(): string {
  return join('/usr/lib/postgresql', readdirSync('/usr/lib/postgresql').toSorted().at(-1) ?? '')
}

export async function listCompletedBackups(fleet: Fleet): Promise<ListedBackup[]> {
  await fleet.read('flotilla get volumebackups -A -o json >backups.json')
  const text = readFileSync(join(fleet.hosts.directory, 'backups.json'), 'utf8')
  const { items } = JSON.parse(text) as { items: VolumeBackup[] }
  return items.flatMap((backup) => {
    const { phase, snapshotID = '', snapshotTime = '', completionTime, setID, setMembers } = backup.status ?? {}
    if (phase !== 'Completed') return []
    const times = { snapshotMs: Date.parse(snapshotTime), completedMs: Date.parse(completionTime ?? snapshotTime) }
    return { volume: backupSourceKey(backup), snapshot: snapshotID, ...times, setID, setSize: setMembers?.length ?? 1 }
  })
}

/** A backup of each volume of the store: from the same set, or else the nearest in time. Undefined if one is missing. */
function findSet(backup: ListedBackup, store: StoreName, all: readonly ListedBackup[]): ListedBackup[] | undefined {
  const distanceMs = ({ snapshotMs }: ListedBackup): number => Math.abs(snapshotMs - backup.snapshotMs)
  const candidates = backup.setSize > 1 ? all.filter(({ setID }) => setID === backup.setID) : [backup, ...all]
  const nearestFirst = candidates.toSorted((a, b) => distanceMs(a) - distanceMs(b))
  const set = VOLUMES[store].flatMap((volume) => nearestFirst.find((one) => one.volume === volume) ?? [])
  return set.length === VOLUMES[store].length ? set : undefined
}

function findBelow(directory: string, name: string): string | undefined {
  const paths = readdirSync(directory, { recursive: true, encoding: 'utf8' })
  const path = paths.find((one) => basename(one) === name)
  return path && join(directory, path)
}

async function readPostgresql(restored: string, scratch: string): Promise<string> {
  const bin = join(findPostgresql(), 'bin')
  const [tables, log] = ['tables', 'log'].map((name) => {
    const path = findBelow(restored, name)
    if (path === undefined) throw new Error(`the directory "${name}" is missing`)
    return path
  }) as [string, string]
  const data = join(scratch, 'tables')
  renameSync(tables, data)
  // The link and the process ID belong to the container.
  for (const name of ['pg_wal', 'postmaster.pid']) rmSync(join(data, name), { force: true })
  renameSync(log, join(data, 'pg_wal'))
  const asNobody = ['setpriv', `--reuid=${NOBODY}`, `--regid=${NOBODY}`, '--clear-groups']
  const argv = [...asNobody, join(bin, 'postgres'), '-D', data, '-h', '', '-k', data, '-c', 'fsync=off']
  await using server = await startProcess(argv, { cwd: scratch })
  await server.waitForLine(/ready to accept connections/, TIMEOUT)
  const queries = ['-c', "select bt_index_parent_check('rows_pkey', true)", '-c', 'select id from rows']
  const options = ['-h', data, '-U', 'postgres', '-XqAt', '-v', 'ON_ERROR_STOP=1']
  return await runOrThrow(join(bin, 'psql'), [...options, ...queries], TIMEOUT)
}

async function readSqlite(restored: string): Promise<string> {
  const file = findBelow(restored, 'rows.db')
  if (file === undefined) return ''
  const output = await runOrThrow('sqlite3', [file, 'pragma integrity_check; select id from rows'], TIMEOUT)
  if (!output.startsWith('ok')) throw new Error(output)
  return output
}

async function readNotes(restored: string): Promise<string> {
  const file = findBelow(restored, 'rows')
  return file === undefined ? '' : readFileSync(file, 'utf8')
}

const READERS = { db: readPostgresql, ledger: readSqlite, notes: readNotes }

async function restoreRows(fleet: Fleet, store: StoreName, snapshots: readonly string[]): Promise<number[]> {
  const scratch = tempDir()
  chmodSync(scratch, 0o755)
  const restored = join(scratch, 'restored')
  mkdirSync(restored)
  try {
    for (const id of snapshots) await fleet.read(`flotilla backups restic restore --no-lock ${id} --target ${restored}`)
    return parseRows(await READERS[store](restored, scratch))
  } finally {
    removeTree(scratch)
  }
}

/**
 * Adds the backups that are not in `restored` yet. The members of a set are listed one after another, so an incomplete
 * set is an error only if this is the last call.
 */
export async function restoreNewBackups(fleet: Fleet, restored: RestoredBackup[], isLast: boolean): Promise<void> {
  const listed = await listCompletedBackups(fleet)
  for (const backup of listed) {
    const store = storeOfVolume(backup.volume)
    if (store === undefined || restored.some(({ snapshots }) => snapshots.includes(backup.snapshot))) continue
    const set = findSet(backup, store, listed)
    if (set === undefined && !isLast) continue
    const members = set ?? [backup]
    const snapshots = members.map(({ snapshot }) => snapshot)
    const fromMs = Math.max(...members.map(({ snapshotMs }) => snapshotMs))
    // Flotilla truncates its times to seconds.
    const toMs = Math.max(...members.map(({ completedMs }) => completedMs)) + 1_000
    const result = await restoreRows(fleet, store, snapshots).then(
      (rows) => ({ rows }),
      ({ message }: Error) => ({ rows: [], error: message.replaceAll('\n', ' | ') }),
    )
    restored.push({ store, snapshots, fromMs, toMs, ...result })
  }
}
