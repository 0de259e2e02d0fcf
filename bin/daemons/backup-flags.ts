/** The server's options for scheduled backups. */
import { join, resolve } from 'node:path'
import { InvalidArgumentError, Option } from 'commander'
import type { BackupSchedule } from '../../api-server/backups/index.ts'
import { fleetKeyFile } from '../../api-server/backups/key-files.ts'
import { durationOr } from '../../crds/kind/duration.ts'

export interface BackupScheduleFlags {
  /** Milliseconds; 0 turns backups off. */
  readonly backupInterval?: number
  readonly backupRetention?: number
  readonly backupDir?: string
  readonly backupKeyFile?: string
}

const DEFAULT_INTERVAL_MS = 6 * 3_600_000
const DEFAULT_RETENTION = 12
const MAX_INTERVAL_MS = 365 * 86_400_000
const MAX_RETENTION = 10_000

export const backupOptions = () => [
  new Option(
    '--backup-interval <duration>',
    'time between scheduled backups, or "off" (default: 6h in a systemd service or with another --backup option, else off)',
  )
    .env('FLOTILLA_BACKUP_INTERVAL')
    .argParser(parseBackupInterval),
  new Option('--backup-retention <count>', `number of scheduled backups to keep (default: ${DEFAULT_RETENTION})`)
    .env('FLOTILLA_BACKUP_RETENTION')
    .argParser(parseRetention),
  new Option(
    '--backup-dir <directory>',
    'directory for scheduled backups (default: backups in the data directory)',
  ).env('FLOTILLA_BACKUP_DIR'),
  new Option(
    '--backup-key-file <file>',
    'encrypt scheduled backups and the repository with this key (default: the generated pki/backup.key in the data directory)',
  ).env('FLOTILLA_BACKUP_KEY_FILE'),
]

/** Returns milliseconds, or 0 for "off". A bare number is refused, because "6" is more likely hours than seconds. */
export function parseBackupInterval(text: string): number {
  if (text === 'off' || text === '0') return 0
  const intervalMs = /[a-z]$/.test(text) ? durationOr(text, -1) : -1
  if (intervalMs === 0 || (intervalMs >= 1_000 && intervalMs <= MAX_INTERVAL_MS)) return intervalMs
  throw new InvalidArgumentError('Expected a duration from 1s to 365d, such as 30m or 6h, or "off".')
}

function parseRetention(text: string): number {
  const count = /^\d+$/.test(text) ? Number(text) : 0
  if (count >= 1 && count <= MAX_RETENTION) return count
  throw new InvalidArgumentError(`Expected a number of files from 1 to ${MAX_RETENTION}.`)
}

/**
 * Whether systemd started this process as a service. This, not a line in the unit file, turns backups on, because an
 * upgrade without the package keeps the old unit file.
 */
export const isSystemdService = (): boolean => process.env.SYSTEMD_EXEC_PID === String(process.pid)

/** Undefined if backups are off. */
export function resolveBackupSchedule(
  flags: BackupScheduleFlags & { readonly dataDir: string; readonly store?: string | undefined },
  isService: boolean,
): BackupSchedule | undefined {
  const { backupInterval, backupRetention, backupDir, backupKeyFile, dataDir, store } = flags
  const isRequested = [backupInterval, backupRetention, backupDir, backupKeyFile].some(Boolean)
  if (backupInterval === 0 || !(isRequested || (isService && store !== 'memory'))) return undefined
  return {
    intervalMs: backupInterval ?? DEFAULT_INTERVAL_MS,
    retention: backupRetention ?? DEFAULT_RETENTION,
    directory: resolve(backupDir || join(dataDir, 'backups')),
    keyFile: backupKeyFile ? resolve(backupKeyFile) : undefined,
  }
}

/** Tells the operator where the backups are and which key to keep. */
export function describeBackups({ directory, keyFile }: BackupSchedule, dataDir: string): string {
  const key = keyFile ?? fleetKeyFile(resolve(dataDir))
  return `backups: written to ${directory}; keep a copy of ${key} on another host, because a restore needs it`
}
