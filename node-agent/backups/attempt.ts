/** Turns the VolumeBackups of a set into a job, and its outcome into their statuses. */
import { randomUUID } from 'node:crypto'
import { BackupPolicy } from '../../crds/backup/backup-policy.ts'
import { type BackupStatus, sourceKey, sourceOf, VolumeBackup } from '../../crds/backup/volume-backup.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import { loadRepository, READ_ONLY, type Repository } from '../../lib/domain/restic/repository.ts'
import { restic } from '../../lib/domain/restic/run.ts'
import { encodeTag } from '../../lib/domain/restic/snapshots.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { createHangGuard } from '../hang-guard.ts'
import { withDiskWatch } from './disk-watch.ts'
import type { Member } from './job.ts'
import { choosePauseLimit, describePrimaryLimit, PauseLimitError } from './pause-limit.ts'
import { takeBackups } from './take.ts'
import { findTarget, type Host } from './target.ts'

type Backup = Readonly<VolumeBackup>

const UNLOCK_TIMEOUT_MS = 10_000
const PROGRESS_INTERVAL_MS = 2_000
const LOOKUP_TIMEOUT_MS = 120_000

/** Backups run one at a time, so a source on a hung disk must fail. */
const guardLookup = createHangGuard(LOOKUP_TIMEOUT_MS)

export async function reportStatus({ metadata }: Backup, status: BackupStatus, client: ApiClient): Promise<void> {
  const { name, namespace = '', uid } = metadata
  const body = { metadata: { uid }, status }
  await client.patch(VolumeBackup, name, { namespace, subresource: 'status', type: 'merge', body })
}

export function failedStatus(message: string): BackupStatus {
  return { phase: 'Failed', message, completionTime: new Date().toISOString() }
}

/** Resolves with the final statuses, also after a failure. */
export async function attemptSet(
  backups: readonly Backup[],
  host: Host & { readonly client: ApiClient },
  signal: AbortSignal,
): Promise<Map<Backup, BackupStatus>> {
  const { client } = host
  const reportAll = (status: BackupStatus): Promise<unknown> =>
    Promise.all(backups.map((backup) => reportStatus(backup, status, client)))
  let reportedMs = performance.now()
  let progress: Promise<unknown> | undefined
  let hasEnded = false
  const onProgress = (message: string): void => {
    if (hasEnded || performance.now() - reportedMs < PROGRESS_INTERVAL_MS) return
    reportedMs = performance.now()
    progress = reportAll({ message }).catch(() => {}) // the next report replaces it
  }
  const snapshots: { readonly name: string; readonly id: string }[] = []
  const onSnapshot = ({ name }: Member, id: string): void => void snapshots.push({ name, id })

  let repository: Repository | undefined
  let statuses: BackupStatus[]
  try {
    await reportAll({ phase: 'Running', message: 'opening the repository' })
    repository = await loadRepository(client, signal)
    if (repository.isReadOnly) throw new Error(READ_ONLY)
    if (backups.some(({ status }) => status?.phase === 'Running'))
      throw new Error(`the agent on ${host.name} restarted during the backup`)
    const members = await Promise.all(backups.map((backup) => loadMember(backup, host, signal)))
    const setID = backups[0]?.status?.group?.id ?? randomUUID()
    const job = { host, repository, setID, members, onSnapshot, onProgress }
    const directories = members.flatMap(({ target }) => target.directories)
    const saved = await withDiskWatch(directories, signal, (stop) => takeBackups({ ...job, signal: stop }))
    const completionTime = new Date().toISOString()
    statuses = saved.map((status) => ({ ...status, phase: 'Completed', message: '', completionTime }))
  } catch (error) {
    if (repository) removeStaleLocks(repository)
    const exceeded = error instanceof PauseLimitError && { exceededPauseSeconds: error.maxPauseSeconds }
    statuses = backups.map((backup) => ({ ...failedStatus(describeFailure(error, backup)), ...exceeded }))
  }
  hasEnded = true
  await progress // must not overwrite the final message
  return new Map(
    backups.map((backup, index) => {
      const status = statuses[index]
      const rejected = snapshots.filter(({ name, id }) => name === backup.spec.source.name && id !== status?.snapshotID)
      return [backup, { ...status, ...(rejected.length > 0 && { rejectedSnapshotIDs: rejected.map(({ id }) => id) }) }]
    }),
  )
}

function describeFailure(error: unknown, { status }: Backup): string {
  const isPrimaryLimit = error instanceof PauseLimitError && status?.maxPauseSeconds !== undefined
  return isPrimaryLimit ? describePrimaryLimit(error) : errorMessage(error)
}

async function loadMember(backup: Backup, host: Host, signal: AbortSignal): Promise<Member> {
  const { policyName, claim, copy, baseline, replacedTime, warnings = [] } = backup.status ?? {}
  const source = sourceKey(sourceOf(backup))
  const policy = policyName ? (await host.client.get(BackupPolicy, policyName, { signal })).spec : undefined
  const label = `the data of ${source}`
  const target = await guardLookup(label, () => findTarget(backup, host, signal))
  const maxPauseSeconds = await guardLookup(label, () => choosePauseLimit(policy, backup.status, target.directories))
  return {
    name: backup.spec.source.name,
    target,
    policy: { ...policy, maxPauseSeconds },
    policyName,
    tags: { source, claim: claim && encodeTag(claim), copy: copy && encodeTag(copy) },
    baseline,
    replacedTime,
    warnings,
  }
}

/** A killed restic leaves its lock, and only this host can tell that it is stale. Otherwise the lock expires. */
function removeStaleLocks(repository: Repository): void {
  withDeadline(undefined, UNLOCK_TIMEOUT_MS, (signal) => restic(repository, ['unlock'], { signal })).catch(() => {})
}
