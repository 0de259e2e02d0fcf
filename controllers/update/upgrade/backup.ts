/** Has a server take the backup if nothing else holds up the first host. */
import type { UpgradeBackup, UpgradeStatus } from '../../../crds/upgrade/upgrade.ts'
import type { Requests } from '../../../lib/client/transport.ts'
import { UPGRADE_BACKUP_PATH, UPGRADE_BACKUP_TIMEOUT_MS } from '../../../lib/domain/server-api/backup.ts'
import type { Clock } from '../../../lib/time/clock.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { BACKUP, type Observed, planUpgrade } from './plan.ts'

/** Each attempt reads the whole store, and a changed error message triggers the next plan at once. */
const BACKOFF_MS = 20_000

interface Failure {
  /** Identifies the spec, because a new request is tried at once. */
  readonly request: string
  readonly message: string
  readonly retryAtMs: number
}

export function createBackupPlanner(
  client: Requests,
  clock: Pick<Clock, 'now'>,
): (observed: Observed, signal: AbortSignal) => Promise<UpgradeStatus> {
  let failure: Failure | undefined
  return async (observed, signal) => {
    const status = planUpgrade(observed)
    if (status.waitingFor !== BACKUP) return status
    const request = `${observed.upgrade.metadata.uid}/${status.observedGeneration}`
    if (failure?.request === request && clock.now().getTime() < failure.retryAtMs)
      return planUpgrade({ ...observed, backupFailure: failure.message })
    try {
      const { value } = await client.request('POST', UPGRADE_BACKUP_PATH, {
        timeoutMs: UPGRADE_BACKUP_TIMEOUT_MS,
        signal,
      })
      // The observation is stale by now, so only the next plan starts a host.
      return { ...status, phase: 'RollingOut', backup: value as UpgradeBackup }
    } catch (error) {
      signal.throwIfAborted()
      failure = { request, message: errorMessage(error), retryAtMs: clock.now().getTime() + BACKOFF_MS }
      return planUpgrade({ ...observed, backupFailure: failure.message })
    }
  }
}
