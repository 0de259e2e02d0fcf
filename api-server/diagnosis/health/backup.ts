/** Failed, overdue, empty and missing backups. They never make a workload unhealthy, so they cannot fail a rollout. */
import { BackupPolicy, policyFor } from '../../../crds/backup/backup-policy.ts'
import { BackupRepository, REPOSITORY_NAME } from '../../../crds/backup/backup-repository.ts'
import { templateKey } from '../../../crds/backup/replica-backups.ts'
import {
  type BackupSource,
  backupsOf,
  backupTemplateKey,
  backupTimeMs,
  sourceFor,
  sourceKey,
  VolumeBackup,
} from '../../../crds/backup/volume-backup.ts'
import { DataCopy, Lease, PersistentVolume, PersistentVolumeClaim, Unit } from '../../../crds/index.ts'
import { age } from '../../../crds/kind/age.ts'
import { controllerOf } from '../../../crds/kind/owners.ts'
import { directoryMachine } from '../../../crds/machine/volume-directories.ts'
import { type BackupHealth, type BackupProblem, judgeBackups } from '../../../lib/domain/backups/health.ts'
import { expectsBackups } from '../../../lib/domain/backups/schedule.ts'
import { stateDirectories } from '../../../lib/domain/backups/state-directories.ts'
import { ownerKey } from '../../../lib/domain/data-copies/copies.ts'
import {
  type Assessment,
  type Cause,
  CONTROL_PLANE,
  type Notice,
  type Problem,
} from '../../../lib/domain/diagnosis/report.ts'
import { BACKUP_LEASE_NAMESPACE, readBackupStatus } from '../../backups/status.ts'
import type { Indexer } from '../object-index.ts'
import type { PartialObject, View } from '../view.ts'
import { assessRepository, findRepositoryNotices, findRepositoryProblems } from './backup-repository.ts'
import { isOfKind, toObjectRef } from './result.ts'

type Finding = Omit<BackupProblem, 'reason'> & Pick<Cause, 'reason'>

/** The backups of one claim or Unit. */
interface History extends BackupHealth {
  readonly subject: PartialObject
  readonly source: BackupSource
}

const byTemplate: Indexer = (handle, source) => [backupTemplateKey(source.read(handle) as VolumeBackup)]
const byOwner: Indexer = (handle, source) => [ownerKey(source.read(handle) as DataCopy)]
export const byState: Indexer = (handle, source) =>
  source.contains(handle, 'StateDirectory') && stateDirectories(source.read(handle) as Unit)[0] ? ['stateful'] : []

export async function readBackups(source: BackupSource, view: View): Promise<Readonly<VolumeBackup>[]> {
  return backupsOf(await view.listGroup<VolumeBackup>(VolumeBackup, byTemplate, templateKey(source)), source)
}

/** A problem of the backups that replicas share is reported once. */
export async function checkBackups(view: View): Promise<{ problems: Problem[]; notices: Notice[] }> {
  const repository = findRepository(view)
  const problems = repository ? findRepositoryProblems(repository) : []
  const notices = repository ? findRepositoryNotices(repository) : []
  const reported = new Set<string>()
  for (const history of await readHistories(view)) {
    const object = toObjectRef(history.subject)
    const findings = checkHistory(history, view)
    const state = describeState(history, view)
    for (const finding of findings) {
      const { namespace, name } = (finding.evidence[0] ?? history.subject).metadata
      const key = `${finding.reason}/${namespace}/${name}`
      if (!reported.has(key)) problems.push(toBackupProblem(history.subject, state, finding))
      reported.add(key)
    }
    if (findings.length === 0) notices.push(...findNotices(history, view).map((message) => ({ object, message })))
  }
  return { problems, notices }
}

export function toBackupProblem(subject: PartialObject, state: string, finding: Finding): Problem {
  const { evidence, summary = state, remedies: _, ...details } = finding
  const object = toObjectRef(subject)
  const cause: Cause = { ...details, object, category: 'Backup', inputs: [], related: evidence.map(toObjectRef) }
  return { object, summary, cause, affected: 1 }
}

/** The age of the last backup of the control plane, and of each claim and Unit with data, oldest first. */
export async function listBackupAges(view: View): Promise<Notice[]> {
  const lastBackupMs = ({ latestOfCurrent }: History): number => (latestOfCurrent ? backupTimeMs(latestOfCurrent) : 0)
  const histories = (await readHistories(view)).sort((a, b) => lastBackupMs(a) - lastBackupMs(b))
  return [
    { object: { kind: CONTROL_PLANE, name: 'backup' }, message: describeServerBackup(view) },
    ...histories.map((history) => ({ object: toObjectRef(history.subject), message: describeState(history, view) })),
  ]
}

function describeServerBackup(view: View): string {
  const leases = view.list(Lease, BACKUP_LEASE_NAMESPACE)
  const times = leases.flatMap((lease) => readBackupStatus(lease)?.lastSuccess?.time ?? [])
  const uploadTime = findRepository(view)?.status?.serverBackup?.lastSuccessTime
  const local = times.length > 0 ? `was last taken ${age(times.sort().at(-1), view.now)} ago` : 'has no scheduled copy'
  const remote = uploadTime ? `was last uploaded ${age(uploadTime, view.now)} ago` : 'is in no backup repository'
  return `${local} on a server, and ${remote}`
}

async function readHistories(view: View): Promise<History[]> {
  const candidates = [...view.list(PersistentVolumeClaim), ...(await view.listGroup<Unit>(Unit, byState, 'stateful'))]
  const histories: History[] = []
  for (const subject of candidates.filter((candidate) => needsBackups(candidate, view))) {
    const history = await readHistory(subject, view)
    if (history) histories.push(history)
  }
  return histories
}

function findRepository(view: View): Readonly<BackupRepository> | undefined {
  return view.get<BackupRepository>(BackupRepository, undefined, REPOSITORY_NAME)
}

function findVolume(subject: PartialObject, view: View): Readonly<PersistentVolume> | undefined {
  const { volumeName = '' } = (subject as PersistentVolumeClaim).spec
  return view.get<PersistentVolume>(PersistentVolume, undefined, volumeName)
}

function findPolicy({ metadata }: PartialObject, view: View): Readonly<BackupPolicy> | undefined {
  return policyFor(view.list<BackupPolicy>(BackupPolicy), metadata)
}

/** False for ephemeral claims and disposable state, and until there is data. */
function needsBackups(subject: PartialObject, view: View): boolean {
  if (isOfKind(subject, Unit)) return expectsBackups(subject as Unit, findPolicy(subject, view))
  return (subject as PersistentVolumeClaim).status?.phase === 'Bound' && controllerOf(subject.metadata)?.kind !== 'Pod'
}

function isStoredElsewhere(subject: PartialObject, view: View): boolean {
  const volume = findVolume(subject, view)
  return volume !== undefined && !directoryMachine(volume) && !volume.spec.local && !volume.spec.hostPath
}

/** Undefined if the caller may not see the backups. */
async function readHistory(subject: PartialObject, view: View): Promise<History | undefined> {
  const source = sourceFor(subject.metadata)
  if (!view.canList(VolumeBackup, source.namespace)) return undefined
  const backups = await readBackups(source, view)
  const policy = needsBackups(subject, view) ? findPolicy(subject, view) : undefined
  const mayListCopies = view.canList(DataCopy, source.namespace)
  const copies = mayListCopies ? await view.listGroup<DataCopy>(DataCopy, byOwner, sourceKey(source)) : []
  const creationTime = subject.metadata.creationTimestamp
  const repository = findRepository(view)
  const health = judgeBackups(source, { backups, copies, policy, repository, creationTime, now: view.now })
  return { subject, source, ...health }
}

function describeState({ latest, latestOfCurrent }: History, view: View): string {
  if (latest === undefined) return 'has no backup'
  const time = (latestOfCurrent ?? latest).status?.snapshotTime
  const state = `was last backed up ${age(time, view.now)} ago, at ${time}`
  return latestOfCurrent ? state : `has no backup of its current data; its previous data ${state}`
}

function checkHistory(history: History, view: View): Finding[] {
  const repository = findRepository(view)
  if (repository === undefined && view.canList(BackupRepository)) return []
  const isPaused = repository?.spec.suspend || repository?.spec.readOnly
  return [...history.problems, ...(isPaused ? [] : checkUnselected(history, view))]
}

function checkUnselected({ subject }: History, view: View): Finding[] {
  if (!view.canList(BackupPolicy) || findPolicy(subject, view)) return []
  if (!needsBackups(subject, view) || isStoredElsewhere(subject, view)) return []
  const message =
    'no BackupPolicy selects it, so it is not backed up; add it to a policy, or to one with "suspend: true" if it needs no backups'
  return [{ reason: 'BackupPolicyMissing', message, evidence: [] }]
}

function findNotices(history: History, view: View): string[] {
  const { subject, source, latest, latestOfCurrent } = history
  if (isStoredElsewhere(subject, view))
    return ['has no backup, because it is not stored on a machine; back it up on its server']
  if (findRepository(view) === undefined && view.canList(BackupRepository))
    return [`${latest ? 'is no longer backed up' : 'has no backup'}; run "flotilla backups enable"`]
  if (latestOfCurrent) return describeWarnings(history)
  return [`${describeState(history, view)}; run "flotilla volume backup ${sourceKey(source)}"`]
}

function describeWarnings({ latest }: History): string[] {
  return (latest?.status?.warnings ?? []).map((warning) => `its last backup has a warning: ${warning}`)
}

/** Adds the age of the last backup and its problems to the explanation of a claim or Unit. */
export async function explainBackups(object: PartialObject, assessment: Assessment, view: View): Promise<Assessment> {
  if (isOfKind(object, BackupRepository)) return assessRepository(object as BackupRepository, view)
  const history = hasData(object) ? await readHistory(object, view) : undefined
  const findings = history ? checkHistory(history, view) : []
  if (history === undefined || (!history.latest && findings.length === 0)) return assessment
  const because = [...assessment.because, ...describeHistory(history, view)]
  const next = [...assessment.next, ...findings.flatMap(({ remedies = [] }) => remedies)]
  if (findings.length === 0 || assessment.tone !== 'good') return { ...assessment, because, next }
  const summary = findings[0]?.summary
  const verdict = summary ? `${assessment.verdict}, but ${summary}` : assessment.verdict
  return { ...assessment, verdict, tone: 'warn', because, next }
}

/** The lines of an explanation about the backups of a claim or Unit. Empty if the caller may not see them. */
export async function describeBackupState(subject: PartialObject, view: View): Promise<string[]> {
  const history = await readHistory(subject, view)
  return history ? describeHistory(history, view) : []
}

function describeHistory(history: History, view: View): string[] {
  const problems = checkHistory(history, view).map(({ message }) => message)
  return [`${sourceKey(history.source)} ${describeState(history, view)}`, ...problems, ...describeWarnings(history)]
}

function hasData(object: PartialObject): boolean {
  return isOfKind(object, Unit) ? stateDirectories(object as Unit).length > 0 : isOfKind(object, PersistentVolumeClaim)
}
