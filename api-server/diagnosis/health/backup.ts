/** Failed, overdue, empty and missing backups. They never make a workload unhealthy, so they cannot fail a rollout. */
import { BackupPolicy, policyFor } from '../../../crds/backup/backup-policy.ts'
import { BackupRepository, REPOSITORY_NAME } from '../../../crds/backup/backup-repository.ts'
import { acceptEmptyCommand, findSuddenlyEmpty, isDump } from '../../../crds/backup/empty-backups.ts'
import { formatReturnCommand, stateDirectories } from '../../../crds/backup/state-directories.ts'
import {
  type BackupSource,
  backupNamePrefix,
  backupSourceKey,
  backupsOf,
  backupTimeMs,
  isFinished,
  sourceFor,
  sourceKey,
  sourceOf,
  VolumeBackup,
} from '../../../crds/backup/volume-backup.ts'
import {
  Lease,
  Machine,
  PersistentVolume,
  PersistentVolumeClaim,
  Pod,
  Unit,
  VolumeTransfer,
} from '../../../crds/index.ts'
import { age } from '../../../crds/kind/age.ts'
import { controllerOf } from '../../../crds/kind/owners.ts'
import { podSources } from '../../../crds/kubernetes/pod/sources.ts'
import { directoryMachine, directoryState } from '../../../crds/machine/volume-directories.ts'
import { affects } from '../../../crds/machine/volume-transfer.ts'
import { nextRunMs } from '../../../lib/backups/schedule.ts'
import { type Assessment, type Cause, CONTROL_PLANE, type Notice, type Problem } from '../../../lib/diagnosis/report.ts'
import { formatBytes } from '../../../lib/util/quantities.ts'
import { backupLocation, findOriginalMachine, findTransferLocation } from '../../../lib/workloads/data-location.ts'
import { describeKeptCopy, findKeptCopy, suggestKeptCopy } from '../../../lib/workloads/kept-copies.ts'
import { isMachineReady } from '../../../lib/workloads/machine-state.ts'
import { BACKUP_LEASE_NAMESPACE, readBackupStatus } from '../../backups/status.ts'
import type { Indexer } from '../object-index.ts'
import type { PartialObject, View } from '../view.ts'
import { assessRepository, findRepositoryNotices, findRepositoryProblems } from './backup-repository.ts'
import { DAY_MS, isOfKind, toObjectRef } from './result.ts'

const MAX_DELAY_MS = 3_600_000
const MARGIN_MS = 60_000

type Backup = Readonly<VolumeBackup>
/** The summary defaults to the age of the last backup. */
type Finding = Pick<Cause, 'reason' | 'message' | 'since'> & Partial<Pick<Problem, 'summary'>>

/** The backups of one claim or Unit. */
interface History {
  readonly subject: PartialObject
  readonly source: BackupSource
  /** Newest first. */
  readonly all: readonly Backup[]
  /** The newest completed backup. */
  readonly latest: Backup | undefined
  /** Set if `latest` is suddenly empty. */
  readonly lastWithData: Backup | undefined
}

export const bySource: Indexer = (handle, source) => [backupSourceKey(source.read(handle) as VolumeBackup)]
export const byState: Indexer = (handle, source) =>
  source.contains(handle, 'StateDirectory') && stateDirectories(source.read(handle) as Unit)[0] ? ['stateful'] : []

export async function checkBackups(view: View): Promise<{ problems: Problem[]; notices: Notice[] }> {
  const repository = findRepository(view)
  const problems = repository ? findRepositoryProblems(repository) : []
  const notices = repository ? findRepositoryNotices(repository) : []
  for (const history of await readHistories(view)) {
    const object = toObjectRef(history.subject)
    const findings = checkHistory(history, view)
    for (const { summary = describeState(history, view), ...finding } of findings)
      problems.push({ object, summary, cause: { ...finding, object, inputs: [] }, affected: 1 })
    if (findings.length === 0) notices.push(...findNotices(history, view).map((message) => ({ object, message })))
  }
  return { problems, notices }
}

/** The age of the last backup of the control plane, and of each claim and Unit with data, oldest first. */
export async function listBackupAges(view: View): Promise<Notice[]> {
  const lastBackupMs = ({ latest }: History): number => (latest ? backupTimeMs(latest) : 0)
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
  for (const subject of candidates.filter(needsBackups)) {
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

/** False for ephemeral claims, and until there is data. */
function needsBackups(subject: PartialObject): boolean {
  if (isOfKind(subject, Unit)) return Boolean((subject as Unit).status?.machineName)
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
  const all = backupsOf(await view.listGroup<VolumeBackup>(VolumeBackup, bySource, sourceKey(source)), source)
  const completed = all.filter(({ status }) => status?.phase === 'Completed')
  const [latest] = completed
  const lastWithData = latest ? findSuddenlyEmpty(completed).get(latest) : undefined
  return { subject, source, all, latest, lastWithData }
}

function describeState({ latest }: History, view: View): string {
  const time = latest?.status?.snapshotTime
  return latest ? `was last backed up ${age(time, view.now)} ago, at ${time}` : 'has no backup'
}

function checkHistory(history: History, view: View): Finding[] {
  const repository = findRepository(view)
  if (repository === undefined && view.canList(BackupRepository)) return []
  const findings = [checkEmpty(history) ?? checkLostState(history, view)]
  if (!repository?.spec.suspend && !repository?.spec.readOnly) {
    const policy = policyFor(view.list<BackupPolicy>(BackupPolicy), history.subject.metadata)
    if (policy === undefined) findings.push(checkUnselected(history, view), checkFailure(history))
    else findings.push(checkFailure(history) ?? checkUnfinished(history, view) ?? checkSchedule(history, policy, view))
  }
  return findings.filter((finding) => finding !== undefined)
}

function checkEmpty({ source, latest, lastWithData }: History): Finding | undefined {
  if (latest === undefined || lastWithData === undefined) return undefined
  const { totalBytes, snapshotTime, snapshotID } = lastWithData.status ?? {}
  const earlierSize = totalBytes === undefined ? 'is kept' : `has ${formatBytes(totalBytes)}`
  const message = [
    `its backup is suddenly empty (${formatBytes(latest.status?.totalBytes ?? 0)}), while that of ${snapshotTime} ${earlierSize}`,
    `if data was lost, run "${restoreCommand(lastWithData)} --snapshot ${snapshotID}"`,
    `if it is back, run "flotilla volume backup ${sourceKey(source)}"`,
    `otherwise run "${acceptEmptyCommand(latest)}"`,
  ].join('; ')
  return { reason: 'BackupEmpty', message }
}

/** A claim keeps its pods on its machine, but a Unit starts on another one with an empty directory. */
function checkLostState(history: History, view: View): Finding | undefined {
  const { source, latest } = history
  if (source.kind !== 'Unit' || latest === undefined || latest.status?.totalBytes === 0) return undefined
  if (!view.canList(Machine) || !view.canList(VolumeTransfer, source.namespace)) return undefined
  const transfers = view.list<VolumeTransfer>(VolumeTransfer, source.namespace)
  const location = findTransferLocation(source, latest, transfers) ?? backupLocation(latest)
  if (!location.machineName) return undefined
  const machine = view.get<Machine>(Machine, undefined, location.machineName)
  const original = findOriginalMachine(location, machine ? [machine] : [])
  const details = original
    ? describeLeftState(history, original, transfers)
    : describeRemovedState(history, location.machineName, view)
  if (details === undefined) return undefined
  const message = [
    ...details,
    `to continue from the backup: ${restoreCommand(latest)}`,
    `to keep the current state: flotilla volume backup ${sourceKey(source)}`,
  ].join('; ')
  return { reason: 'StateLost', summary: 'has lost its state', message }
}

function describeRemovedState(history: History, machineName: string, view: View): string[] {
  const move = findNewerCopy(history, view)
  const keptCopy = move ? [describeKeptCopy(move, history.latest), suggestKeptCopy(history.source, move)] : []
  return [`its state was on ${machineName}, which has been removed`, ...keptCopy]
}

/** Undefined unless a failover or a plain drain has taken the Unit off the machine that has its state. */
function describeLeftState(
  { subject, source }: History,
  original: Readonly<Machine>,
  transfers: readonly Readonly<VolumeTransfer>[],
): string[] | undefined {
  const { name } = original.metadata
  const current = (subject as Unit).status?.machineName
  if (current === undefined || current === name) return undefined
  // A move assigns the Unit to its target shortly before it succeeds.
  if (transfers.some((transfer) => affects(source, transfer) && transfer.status?.phase === 'Switching'))
    return undefined
  const condition =
    isMachineReady(original) && !original.spec?.unschedulable ? '' : ` once ${name} is ready and uncordoned`
  return [
    `it runs on ${current} without its state, which is on ${name}`,
    `to return${condition}: ${formatReturnCommand(source.name, name)}`,
  ]
}

function checkUnselected({ subject }: History, view: View): Finding | undefined {
  if (!view.canList(BackupPolicy) || !needsBackups(subject) || isStoredElsewhere(subject, view)) return undefined
  const message =
    'no BackupPolicy selects it, so it is not backed up; add it to a policy, or to one with "suspend: true" if it needs no backups'
  return { reason: 'BackupPolicyMissing', message }
}

function checkFailure({ all }: History): Finding | undefined {
  const { phase, message, completionTime } = all.find(isFinished)?.status ?? {}
  if (phase !== 'Failed') return undefined
  return { reason: 'BackupFailed', message: `the backup failed: ${message}`, since: completionTime }
}

function checkUnfinished({ all }: History, view: View): Finding | undefined {
  const { name, creationTimestamp: since } = all.findLast((backup) => !isFinished(backup))?.metadata ?? {}
  if (!since || !view.isOlderThan(since, DAY_MS)) return undefined
  return { reason: 'BackupOverdue', message: `volumebackup/${name} has not finished in ${age(since, view.now)}`, since }
}

function checkSchedule(
  { source, all, latest }: History,
  { spec }: Readonly<BackupPolicy>,
  view: View,
): Finding | undefined {
  if (latest === undefined || spec.suspend || all.some(({ status }) => status?.phase === 'Running')) return undefined
  const dueMs = nextRunMs(spec.schedule, backupTimeMs(latest), spec.timeZone)
  const limitMs = Math.min(nextRunMs(spec.schedule, dueMs, spec.timeZone), dueMs + MAX_DELAY_MS) + MARGIN_MS
  if (view.now.getTime() < limitMs) return undefined
  const message = `the next backup is overdue; run "flotilla volume backup ${sourceKey(source)}" to see why`
  return { reason: 'BackupOverdue', message, since: new Date(dueMs).toISOString() }
}

function findNotices(history: History, view: View): string[] {
  const { subject, source, latest } = history
  if (isStoredElsewhere(subject, view))
    return ['has no backup, because it is not stored on a machine; back it up on its server']
  if (findRepository(view) === undefined && view.canList(BackupRepository))
    return [`${latest ? 'is no longer backed up' : 'has no backup'}; run "flotilla backups enable"`]
  return latest ? describeWarnings(history) : [`has no backup; run "flotilla volume backup ${sourceKey(source)}"`]
}

function describeWarnings({ latest }: History): string[] {
  return (latest?.status?.warnings ?? []).map((warning) => `its last backup has a warning: ${warning}`)
}

/** Adds the age of the last backup to an explanation, and the restore command if the data is out of reach. */
export async function explainBackups(object: PartialObject, assessment: Assessment, view: View): Promise<Assessment> {
  if (isOfKind(object, BackupRepository)) return assessRepository(object as BackupRepository, view)
  const { object: culprit, reason = '' } = assessment.cause ?? {}
  const blamed = culprit?.kind === Pod.kind ? view.get<Pod>(Pod, culprit.namespace, culprit.name) : undefined
  const pod = isOfKind(object, Pod) ? (object as Pod) : blamed
  const isMachineLost = /^Machine|NodeLost/.test(reason) || pod?.status?.reason === 'NodeLost'
  const because = [...assessment.because]
  const next = [...assessment.next]
  for (const subject of pod ? findClaims(pod, view) : [object].filter(hasData)) {
    const history = await readHistory(subject, view)
    if (history === undefined) continue
    const { source, latest } = history
    const messages = [...checkHistory(history, view).map(({ message }) => message), ...describeWarnings(history)]
    const isLost = isMachineLost || isOutOfReach(subject, latest, view)
    const isNotable = subject === object && (latest !== undefined || messages.length > 0)
    if (isLost || isNotable) because.push(`${sourceKey(source)} ${describeState(history, view)}`, ...messages)
    if (!isLost) continue
    const move = findNewerCopy(history, view)
    if (move) {
      because.push(`${sourceKey(source)}: ${describeKeptCopy(move, latest)}`)
      next.push(suggestKeptCopy(source, move))
    }
    next.push(...suggestRestore(history))
  }
  return { ...assessment, because, next }
}

function findNewerCopy({ source, latest }: History, view: View): Readonly<VolumeTransfer> | undefined {
  const transfers = view.list<VolumeTransfer>(VolumeTransfer, source.namespace)
  if (transfers.length === 0) return undefined
  const machines = view.canList(Machine) ? view.list<Machine>(Machine) : undefined
  const volumes = transfers.flatMap(
    ({ status }) => view.get<PersistentVolume>(PersistentVolume, undefined, status?.sourceVolume ?? '') ?? [],
  )
  return findKeptCopy(source, latest, { transfers, machines, volumes })
}

function isOutOfReach(subject: PartialObject, backup: Readonly<VolumeBackup> | undefined, view: View): boolean {
  const volume = findVolume(subject, view)
  if (volume && directoryState(volume) === 'Missing') return true
  const name = (volume && directoryMachine(volume)) ?? backup?.status?.machineName
  if (name === undefined || !view.canGet(Machine, undefined, name)) return false
  const machine = view.get<Machine>(Machine, undefined, name)
  return machine === undefined || !isMachineReady(machine)
}

function suggestRestore({ latest, lastWithData }: History): string[] {
  // The finding about an empty backup has its own command.
  if (latest === undefined || lastWithData) return []
  const purpose = isDump(latest) ? 'to get that dump in a new claim' : 'to continue from that backup'
  return [`${purpose}: ${restoreCommand(latest)}`]
}

/** A dump cannot replace the files from which it was taken, so it is restored to a new claim. */
function restoreCommand(backup: Backup): string {
  const source = sourceOf(backup)
  const target = source.kind === 'Unit' ? `unit/${source.name}` : `pvc/${source.name} -n ${source.namespace}`
  const command = `flotilla volume restore ${target}`
  return isDump(backup) ? `${command} --as ${backupNamePrefix(source)}dump` : command
}

function findClaims({ metadata, spec }: Readonly<Pod>, view: View): PartialObject[] {
  const { claims } = podSources(spec, metadata.name)
  return claims.flatMap((name) => view.get(PersistentVolumeClaim, metadata.namespace, name) ?? [])
}

function hasData(object: PartialObject): boolean {
  return isOfKind(object, Unit) ? stateDirectories(object as Unit).length > 0 : isOfKind(object, PersistentVolumeClaim)
}
