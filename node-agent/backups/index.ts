/** Takes the VolumeBackups that are assigned to this machine, one set at a time, and reports their results. */

import type { Logger } from 'pino'
import { type BackupStatus, isFinished, sourceKey, sourceOf, VolumeBackup } from '../../crds/backup/volume-backup.ts'
import { forEachConcurrently } from '../../lib/async/concurrently.ts'
import { ignoreApiError } from '../../lib/client/api-error.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import { createInformer } from '../../lib/client/informer.ts'
import { createController, DONE, type Reconcile } from '../../lib/controller/controller.ts'
import { group, type Runnable } from '../../lib/controller/runnable.ts'
import { removeEarlierCaches, resticCacheDir } from '../../lib/domain/restic/cache.ts'
import { fieldEquals } from '../../lib/http/query.ts'
import { aborted } from '../../lib/time/clock.ts'
import type { DataCopies } from '../data-copies/index.ts'
import { attemptSet, failedStatus, reportStatus } from './attempt.ts'
import { thawRecorded } from './freezer.ts'
import { frozenRecord } from './pause.ts'
import { removeScratch } from './staging/scratch.ts'
import type { Host } from './target.ts'

type Backup = Readonly<VolumeBackup>
type Options = Host & { readonly client: ApiClient; readonly copies: Pick<DataCopies, 'advance'>; readonly log: Logger }

const BACKUP_TIMEOUT_MS = 48 * 3_600_000
const ASSIGNMENT_POLL_MS = 1_000

const backupKey = ({ metadata }: Backup): string => `${metadata.namespace}/${metadata.name}`

export function backupsRunnable(options: Options): Runnable {
  const { client, name, dataDir, log } = options
  /** Kept until the server has them. */
  const results = new Map<Backup, BackupStatus>()
  let running: { readonly keys: readonly string[]; readonly cancel: AbortController } | undefined
  const onChange = (key: string): void => {
    const backup = backups.get(key)
    if (backup && !isFinished(backup)) controller.enqueue(key)
    else if (running?.keys.includes(key)) running.cancel.abort(new Error(`the backup ${key} was canceled`))
  }
  const fieldSelector = fieldEquals('status.machineName', name)
  const backups = createInformer({ client, kind: VolumeBackup, fieldSelector, onChange, log })
  const reportResults = (): Promise<void> =>
    forEachConcurrently([...results], 1, async ([backup, result]) => {
      await reportStatus(backup, result, client).catch(ignoreApiError(403, 404, 409))
      results.delete(backup)
      log.info({ backup: backupKey(backup), ...result }, 'backup finished')
    })
  const reconcile: Reconcile = async ({ name: key }, { signal }) => {
    await recovered
    // A result that the server rejects holds up only its own backup.
    await reportResults().catch((error: unknown) => {
      if ([...results.keys()].some((backup) => backupKey(backup) === key)) throw error
    })
    const cached = backups.get(key)
    if (!cached || isFinished(cached)) return DONE
    const { members, lostName } = await readSet(cached, client, signal)
    if (lostName !== undefined) {
      const status = failedStatus(
        `${lostName}, which belongs to the same set, has ended or was deleted; retry the backup`,
      )
      for (const backup of members) results.set(backup, status)
    } else if (members.some(({ status }) => status?.machineName !== name)) {
      return { requeueAfterMs: ASSIGNMENT_POLL_MS }
    } else {
      const cancel = new AbortController()
      running = { keys: members.map(backupKey), cancel }
      signal.addEventListener('abort', () => cancel.abort(signal.reason), { once: true })
      await options.copies.advance(members.map((backup) => sourceKey(sourceOf(backup))))
      for (const [backup, status] of await attemptSet(members, options, cancel.signal)) results.set(backup, status)
    }
    signal.throwIfAborted()
    await reportResults()
    return DONE
  }
  const controller = createController({ name: 'volume backups', reconcile, timeoutMs: BACKUP_TIMEOUT_MS, log })
  const recovered = thawRecorded(frozenRecord(dataDir))
    .then(() => removeScratch(dataDir))
    .then(() => removeEarlierCaches(resticCacheDir(dataDir)))
    .catch((err: unknown) => log.warn({ err }, 'failed to clean up after an interrupted backup'))
  const recovery: Runnable = { name: 'recovery', start: (signal) => aborted(signal).then(() => recovered) }
  // The agent must also start without an API server.
  const { ready: _, ...all } = group('backups', [recovery, controller, backups])
  return all
}

/** The unfinished backups of a set, and the name of any other. The cache may lack this agent's own last write. */
async function readSet(
  { metadata, status }: Backup,
  client: ApiClient,
  signal: AbortSignal,
): Promise<{ members: Backup[]; lostName: string | undefined }> {
  const { namespace = '' } = metadata
  const members: Backup[] = []
  let lostName: string | undefined
  for (const name of status?.group?.backupNames ?? [metadata.name]) {
    const backup = await client.get(VolumeBackup, name, { namespace, signal }).catch(ignoreApiError(404))
    const isInOtherSet = backup?.status?.machineName && backup.status.group?.id !== status?.group?.id
    if (backup && !isFinished(backup) && !isInOtherSet) members.push(backup)
    else lostName = name
  }
  return { members, lostName }
}
