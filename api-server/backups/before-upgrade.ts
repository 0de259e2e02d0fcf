/** The backup that the upgrade controller requests. It is taken even if scheduled backups are off. */
import { hostname } from 'node:os'
import { join } from 'node:path'
import type { UpgradeBackup } from '../../crds/upgrade/upgrade.ts'
import { UPGRADE_BACKUP_TIMEOUT_MS } from '../../lib/domain/server-api/backup.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { BackupDirectory, ensureServerId } from './directory.ts'
import { ensureFleetKey } from './fleet-key.ts'
import type { BackupDeps, BackupSchedule } from './index.ts'
import { fleetKeyFile, readKeyFile } from './key-files.ts'
import { applyRetention, takeBackup } from './take.ts'

/** Keeps the files out of the retention of scheduled backups. */
const SUBDIRECTORY = 'before-upgrade'
const RETENTION = 3
/** A hung disk must not block shutdown. */
const STOP_TIMEOUT_MS = 5_000

export interface UpgradeBackups {
  /** Resolves once the file is verified. Concurrent calls share one backup. */
  take(): Promise<UpgradeBackup>
  stop(): Promise<void>
}

interface Deps extends BackupDeps {
  /** The operator's own key. Defaults to the fleet's. */
  readonly keyFile: string | undefined
}

export function createUpgradeBackups(deps: Deps, schedule: BackupSchedule | undefined): UpgradeBackups {
  const path = join(schedule?.directory ?? join(deps.dataDir, 'backups'), SUBDIRECTORY)
  const stopping = new AbortController()
  let attempt: Promise<UpgradeBackup> | undefined
  return {
    take: () =>
      withDeadline(stopping.signal, UPGRADE_BACKUP_TIMEOUT_MS, (signal) => {
        attempt ??= backUp(deps, path, signal).finally(() => {
          attempt = undefined
        })
        return attempt
      }),
    async stop() {
      stopping.abort()
      await withDeadline(undefined, STOP_TIMEOUT_MS, async () => attempt).catch(() => undefined)
    },
  }
}

async function backUp(deps: Deps, path: string, signal: AbortSignal): Promise<UpgradeBackup> {
  const { dataDir, keyFile, log } = deps
  const secret = keyFile === undefined ? await ensureFleetKey(deps, signal) : await readKeyFile(keyFile)
  const directory = new BackupDirectory(path, await ensureServerId(dataDir))
  await directory.prepare()
  const job = { ...deps, directory, secret, signal }
  const file = await takeBackup(job)
  await applyRetention(job, file, RETENTION).catch((err: unknown) =>
    log.warn({ err }, 'failed to delete an old backup'),
  )
  return { server: hostname(), file: file.path, keyFile: keyFile ?? fleetKeyFile(dataDir) }
}
