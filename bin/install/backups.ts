/** Prepares a host for the server's scheduled backups. The service's sandbox can write only to its data directory. */
import { existsSync } from 'node:fs'
import { mkdir, readFile, realpath, rm } from 'node:fs/promises'
import { dirname } from 'node:path'
import type { BackupSchedule } from '../../api-server/backups/index.ts'
import { readKeyFile } from '../../api-server/backups/key-files.ts'
import { createDirectory } from '../../lib/os/directory.ts'
import { writeDurable } from '../../lib/os/durable-file.ts'
import { savedSetting } from '../../lib/os/installation.ts'
import { parseBackupInterval, resolveBackupSchedule } from '../daemons/backup-flags.ts'

const DROP_IN = '/etc/systemd/system/flotilla-server.service.d/backup-dir.conf'
/** The service has private or no versions of these, or they are not on a disk. */
const UNSUITABLE = /^\/(?:home|root|tmp|var\/tmp|run|dev|proc|sys)(?:\/|$)/

/** The schedule that the service will have, given the text of its settings file and the settings that replace those. */
export function installedSchedule(
  saved: string,
  settings: ReadonlyMap<string, string>,
  dataDir: string,
): BackupSchedule | undefined {
  const setting = (name: string) => settings.get(name) ?? savedSetting(saved, name)
  const interval = setting('FLOTILLA_BACKUP_INTERVAL')
  const [backupDir, backupKeyFile] = [setting('FLOTILLA_BACKUP_DIR'), setting('FLOTILLA_BACKUP_KEY_FILE')]
  const flags = {
    dataDir,
    store: setting('FLOTILLA_STORE'),
    ...(interval && { backupInterval: parseBackupInterval(interval) }),
    ...(backupDir && { backupDir }),
    ...(backupKeyFile && { backupKeyFile }),
  }
  return resolveBackupSchedule(flags, true)
}

/**
 * Creates a backup directory outside the data directory and lets the service write to it. Returns true if systemd needs
 * a daemon-reload. Throws if the service could not use the directory or the key.
 */
export async function prepareBackups(schedule: BackupSchedule | undefined, dataDir: string): Promise<boolean> {
  if (schedule?.keyFile !== undefined) await readKeyFile(schedule.keyFile)
  if (schedule === undefined || `${schedule.directory}/`.startsWith(`${dataDir}/`)) return removeBackupDropIn()
  rejectUnsuitable(schedule.directory)
  await createDirectory(schedule.directory)
  const directory = await realpath(schedule.directory)
  rejectUnsuitable(directory)
  // The dash lets the server start if the directory is missing.
  const path = `"-${directory.replaceAll('%', '%%').replaceAll(/["\\]/g, '\\$&')}"`
  const wanted = `# Written by "flotilla install server --backup-dir".\n[Service]\nReadWritePaths=${path}\n`
  if (existsSync(DROP_IN) && (await readFile(DROP_IN, 'utf8')) === wanted) return false
  await mkdir(dirname(DROP_IN), { recursive: true, mode: 0o755 })
  await writeDurable(DROP_IN, wanted, 0o644)
  return true
}

function rejectUnsuitable(directory: string): void {
  if (directory === '/' || directory.includes('\n') || UNSUITABLE.test(directory))
    throw new Error(`the service cannot keep backups in ${directory}: choose a --backup-dir such as /srv/backups`)
}

/** Returns true if there was one. */
export async function removeBackupDropIn(): Promise<boolean> {
  if (!existsSync(DROP_IN)) return false
  await rm(DROP_IN)
  return true
}
