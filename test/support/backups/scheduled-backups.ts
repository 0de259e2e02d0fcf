/** Observes and restores the scheduled backups of a running server. */
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { readKeyFile } from '../../../api-server/backups/key-files.ts'
import { BACKUP_LEASE_NAMESPACE, type BackupStatus, readBackupStatus } from '../../../api-server/backups/status.ts'
import { verifySnapshot } from '../../../api-server/store/snapshot/file.ts'
import { Lease } from '../../../crds/index.ts'
import { flotilla, type Product, startProduct } from '../processes/product.ts'
import { tempDir } from '../temp-dir.ts'
import { until } from '../until.ts'

export const NO_SERVER = { kubeconfig: '/nowhere', timeoutMs: 60_000 }

/** The names of finished backups, oldest first. */
export const backupsIn = (directory: string): string[] =>
  (existsSync(directory) ? readdirSync(directory) : []).filter((name) => name.endsWith('.backup')).sort()

export async function backupStatuses({ admin }: Product): Promise<BackupStatus[]> {
  const { items } = await admin.list(Lease, { namespace: BACKUP_LEASE_NAMESPACE })
  return items.flatMap((lease) => readBackupStatus(lease) ?? [])
}

/** Waits for a status that this server published after `sinceMs`. */
export function untilStatus(
  server: Product,
  holds: (status: BackupStatus) => unknown,
  sinceMs = 0,
): Promise<BackupStatus> {
  const isNew = ({ keyFile, reportedAt }: BackupStatus) =>
    keyFile.startsWith(server.dataDir) && Date.parse(reportedAt) >= sinceMs
  const find = async () => (await backupStatuses(server)).find((status) => isNew(status) && holds(status))
  return until(find, { what: `a backup status with ${holds}`, timeoutMs: 30_000 })
}

/** The path of the first backup that is taken after `sinceMs`. */
export async function nextBackup(server: Product, sinceMs = Date.now()): Promise<string> {
  const status = await untilStatus(server, ({ lastSuccess }) => Date.parse(lastSuccess?.time ?? '') > sinceMs)
  return status.lastSuccess?.file ?? ''
}

/** Copies a file out of the reach of its server. */
export function copyAway(file: string): string {
  const copy = join(tempDir(), 'copy')
  writeFileSync(copy, readFileSync(file))
  return copy
}

export const keyOf = ({ dataDir }: Pick<Product, 'dataDir'>): string => join(dataDir, 'pki/backup.key')

/** Restores into an empty data directory and starts a server on it. */
export async function startRestored(file: string, key: string, args: readonly string[] = []): Promise<Product> {
  const dataDir = tempDir()
  const { code, stderr } = await flotilla(['restore', file, '--data-dir', dataDir, '--decrypt-with', key], NO_SERVER)
  assert.is(code, 0, stderr)
  return startProduct(['server', ...args], { dataDir })
}

/** The server options for a schedule. */
export const every = (interval: string, directory: string) => ['--backup-interval', interval, '--backup-dir', directory]

/** Rejects unless the key decrypts every finished backup. */
export async function verifyAll(directory: string, keyFile: string): Promise<void> {
  const secret = await readKeyFile(keyFile)
  for (const name of backupsIn(directory)) await verifySnapshot(join(directory, name), { secret })
}
