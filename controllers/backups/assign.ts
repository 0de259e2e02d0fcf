/** Assigns each set of VolumeBackups to its machine, and fails those that the machine does not take. */

import { templateKey } from '../../crds/backup/replica-backups.ts'
import {
  type BackupStatus,
  backupsOf,
  backupTemplateKey,
  isFinished,
  sourceFor,
  sourceKey,
  sourceOf,
  VolumeBackup,
} from '../../crds/backup/volume-backup.ts'
import { REPLICA_SERIES } from '../../crds/keys/backups.ts'
import { isApiError } from '../../lib/client/api-error.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import { planBaseline } from '../../lib/domain/backups/baseline.ts'
import { isMachineReady } from '../../lib/domain/machines/state.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { draftBackup } from './plan.ts'
import { describeReplica, findReplicaRefusal } from './replicas.ts'
import {
  type BackupSet,
  type Context,
  findCurrentCopy,
  findHistory,
  findPolicy,
  findSet,
  findSubject,
  isActive,
  locate,
  type SetMember,
  type Subject,
} from './subjects.ts'

type Backup = Readonly<VolumeBackup>

/** One reconciliation of all unfinished backups. */
export interface Round extends Context {
  /** The unfinished backups that have a machine. */
  readonly assigned: readonly Backup[]
  /** Machines that have a backup. Assignments add to it. */
  readonly busy: Set<string | undefined>
  /** The UIDs of the backups that this round has written. */
  readonly written: Set<string | undefined>
  /** Why no backup can start. */
  readonly refusal: string | undefined
  isRepositoryLocked(): boolean
  readonly signal: AbortSignal
}

/** How long a machine may be unready, or leave an assigned backup unstarted. */
const MACHINE_GRACE_MS = 40_000

/** Calls within a round must not overlap, because one call can write all backups of a set. */
export async function advanceBackup(backup: Backup, round: Round): Promise<void> {
  if (round.written.has(backup.metadata.uid)) return
  const status = round.refusal === undefined ? await tryStart(backup, round) : failed(round.refusal)
  if (status && status.message !== backup.status?.message) await writeStatus(backup, status, round)
}

/** Returns the status that remains to be written, if any. */
async function tryStart(backup: Backup, round: Round): Promise<BackupStatus | undefined> {
  if (backup.status?.machineName) return checkAssigned(backup, round)
  const subject = findSubject(sourceOf(backup), round)
  if (subject === undefined) return failed(`${sourceKey(sourceOf(backup))} does not exist`)
  const location = locate(subject, round)
  if (typeof location === 'string') return failed(location)
  const { machineName = '' } = location
  if (!isMachineReady(round.machines.get(machineName))) return failed(`machine ${machineName} is not ready`)

  // The assignment of its set was interrupted.
  const { name, namespace } = backup.metadata
  const partner = round.assigned.find(
    ({ metadata, status }) => metadata.namespace === namespace && status?.group?.backupNames.includes(name),
  )
  if (partner?.status) return assignment({ subject, location }, partner.status, round)

  if (round.isRepositoryLocked()) return pending('waiting for the maintenance of the repository')
  if (round.busy.has(machineName)) return pending(`waiting for another backup on ${machineName}`)
  const set = findReplicaRefusal(subject, round) ?? findSet(subject, round)
  if (typeof set === 'string') return failed(set)
  round.busy.add(machineName)
  try {
    await assignSet(backup, set, round)
    return undefined
  } catch (error) {
    if (!isApiError(error, 403, 422)) throw error
    // A refused backup must not hold up the others of its machine.
    round.busy.delete(machineName)
    return failed(`cannot back up the other claims of its pod: ${errorMessage(error)}`)
  }
}

async function assignSet(first: Backup, set: BackupSet, round: Round): Promise<void> {
  const id = first.metadata.uid ?? ''
  const backups = new Map<SetMember, Backup>()
  for (const member of set.members) {
    const isFirst = member.subject.metadata.name === first.spec.source.name
    backups.set(member, isFirst ? first : await ensureBackup(member.subject, id, round))
  }
  const group = { id, backupNames: [...backups.values()].map(({ metadata }) => metadata.name) }
  const warnings = set.warnings.length > 0 ? [...set.warnings] : undefined
  for (const [member, backup] of backups) {
    // If a member has finished, the agent fails the others.
    if (!isFinished(backup)) await writeStatus(backup, assignment(member, { group, warnings }, round), round)
  }
}

/** Returns a backup of the subject that is waiting, or creates one. */
async function ensureBackup(subject: Subject, setID: string, round: Round): Promise<Backup> {
  const { client, signal } = round
  const waiting = findHistory(subject, round)
    .filter(({ spec }) => spec.source.name === subject.metadata.name)
    .findLast((backup) => isActive(backup) && !backup.status?.machineName)
  if (waiting) return waiting
  const draft = draftBackup(subject.metadata, setID)
  try {
    return await client.create(VolumeBackup, draft, { signal })
  } catch (error) {
    if (!isApiError(error, 409)) throw error
    return await client.get(VolumeBackup, draft.metadata.name, { namespace: draft.metadata.namespace, signal })
  }
}

function assignment({ subject, location }: SetMember, { group, warnings }: BackupStatus, round: Round): BackupStatus {
  const replica = describeReplica({ subject, location }, round)
  const policy = findPolicy(subject, round)
  const source = sourceFor(subject.metadata)
  const history = backupsOf(round.backups.inGroup(backupTemplateKey, templateKey(source)), source)
  const baseline = planBaseline(history, {
    isDump: policy?.spec.dump !== undefined,
    replicaSeries: replica.claim?.annotations?.[REPLICA_SERIES],
    current: findCurrentCopy(source, round),
    nowMs: Date.now(),
  })
  return {
    ...location,
    ...replica,
    ...baseline,
    ...pending(`assigned to ${location.machineName}`),
    group,
    warnings: replica.warnings ? [...new Set([...(warnings ?? []), ...replica.warnings])] : warnings,
    policyName: policy?.metadata.name,
    startTime: new Date().toISOString(),
  }
}

function checkAssigned({ metadata, status = {} }: Backup, round: Round): BackupStatus | undefined {
  const { machineName = '', phase, startTime, group } = status
  const ready = findCondition(round.machines.get(machineName)?.status?.conditions, 'Ready')
  if (ready?.status !== 'True' && !isWithinGrace(ready?.lastTransitionTime))
    return failed(`machine ${machineName} was lost`)
  if (phase !== 'Pending' || isWithinGrace(startTime)) return undefined
  // An agent of release 0.3.0 takes the members one after the other, and reports no setID.
  const isAgentBusy = (group?.backupNames ?? [])
    .map((name) => round.backups.get(`${metadata.namespace}/${name}`)?.status)
    .some((other) => other?.phase === 'Running' || isWithinGrace(other?.completionTime))
  return isAgentBusy ? undefined : failed(`the agent on ${machineName} did not start the backup; upgrade it`)
}

async function writeStatus({ metadata }: Backup, status: BackupStatus, round: Round): Promise<void> {
  const { client, written, signal } = round
  const { name, namespace = '', uid, resourceVersion } = metadata
  written.add(uid)
  const body = { metadata: { resourceVersion }, status }
  await client.patch(VolumeBackup, name, { namespace, subresource: 'status', type: 'merge', body, signal })
}

function isWithinGrace(time: string | undefined): boolean {
  return Date.now() - Date.parse(time ?? '') < MACHINE_GRACE_MS
}

function pending(message: string): BackupStatus {
  return { phase: 'Pending', message }
}

function failed(message: string): BackupStatus {
  return { phase: 'Failed', message, completionTime: new Date().toISOString() }
}
