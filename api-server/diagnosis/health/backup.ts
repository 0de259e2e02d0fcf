/** Failed, overdue and missing backups. They never make a claim or workload unhealthy, so they cannot fail a rollout. */
import { nextRunMs } from '../../../controllers/backups/plan.ts'
import { BackupPolicy, policyFor } from '../../../crds/backup/backup-policy.ts'
import { BackupRepository, REPOSITORY_NAME } from '../../../crds/backup/backup-repository.ts'
import { stateDirectories } from '../../../crds/backup/state-directories.ts'
import {
  type BackupSource,
  backupsOf,
  backupTimeMs,
  isFinished,
  sourceFor,
  sourceKey,
  sourceOf,
  VolumeBackup,
} from '../../../crds/backup/volume-backup.ts'
import { Machine, PersistentVolume, PersistentVolumeClaim, Pod, Unit } from '../../../crds/index.ts'
import { age } from '../../../crds/kind/age.ts'
import { controllerOf } from '../../../crds/kind/owners.ts'
import { podSources } from '../../../crds/kubernetes/pod/sources.ts'
import { directoryMachine, directoryState } from '../../../crds/machine/volume-directories.ts'
import type { Assessment, Notice, Problem } from '../../../lib/diagnosis/report.ts'
import type { Indexer } from '../object-index.ts'
import type { PartialObject, View } from '../view.ts'
import { isMachineReady } from './machine.ts'
import { HEALTHY, isOfKind, toBriefAssessment, toObjectRef } from './result.ts'

const MAX_DELAY_MS = 3_600_000
const MARGIN_MS = 60_000
const TASKS = {
  serverBackup: ['ServerBackupFailed', "has not received the server's backup"],
  retention: ['RetentionFailed', 'cannot delete expired backups'],
  prune: ['PruneFailed', 'cannot free its unused space'],
  verification: ['VerificationFailed', 'has failed its verification'],
} as const

const bySource: Indexer = (handle, source) => [sourceKey(sourceOf(source.read(handle) as VolumeBackup))]
const byState: Indexer = (handle, source) =>
  source.contains(handle, 'StateDirectory') && stateDirectories(source.read(handle) as Unit)[0] ? ['stateful'] : []

function problem(subject: PartialObject, summary: string, reason: string, message: string, since?: string): Problem {
  const object = toObjectRef(subject)
  return { object, summary, cause: { object, reason, message, since, inputs: [] }, affected: 1 }
}

/** Undefined if the caller may not see the backups. */
async function checkSubject(subject: PartialObject, view: View) {
  const source = sourceFor(subject.metadata)
  if (!view.canList(VolumeBackup, source.namespace)) return undefined
  const all = backupsOf(await view.listGroup<VolumeBackup>(VolumeBackup, bySource, sourceKey(source)), source)
  const [last, completed] = [all.find(isFinished)?.status, all.find(({ status }) => status?.phase === 'Completed')]
  const time = completed?.status?.snapshotTime
  const state = completed ? `was last backed up ${age(time, view.now)} ago, at ${time}` : 'has no backup'
  const result = (found?: Problem) => ({ source, completed, state, problem: found })
  const repository = view.get<BackupRepository>(BackupRepository, undefined, REPOSITORY_NAME)
  if (view.canList(BackupRepository) && (!repository || repository.spec.suspend)) return result()
  if (last?.phase === 'Failed')
    return result(problem(subject, state, 'BackupFailed', `the backup failed: ${last.message}`, last.completionTime))
  const { spec } = policyFor(view.list<BackupPolicy>(BackupPolicy), subject.metadata) ?? {}
  if (!completed || !spec || spec.suspend || all.some(({ status }) => status?.phase === 'Running')) return result()
  const dueMs = nextRunMs(spec.schedule, backupTimeMs(completed), spec.timeZone)
  const limitMs = Math.min(nextRunMs(spec.schedule, dueMs, spec.timeZone), dueMs + MAX_DELAY_MS) + MARGIN_MS
  if (view.now.getTime() < limitMs) return result()
  const message = `the next backup is overdue; run "flotilla volume backup ${sourceKey(source)}" to see why`
  return result(problem(subject, state, 'BackupOverdue', message, new Date(dueMs).toISOString()))
}

function checkRepository(repository: Readonly<BackupRepository>): Problem[] {
  return Object.entries(TASKS).flatMap(([task, [reason, summary]]) => {
    const { error, lastAttemptTime } = repository.status?.[task as keyof typeof TASKS] ?? {}
    return error ? problem(repository, summary, reason, `it ${summary}: ${error}`, lastAttemptTime) : []
  })
}

function assessRepository(repository: Readonly<BackupRepository>, view: View): Assessment {
  const [{ cause } = { cause: undefined }] = checkRepository(repository)
  const verified = repository.status?.verification?.lastSuccessTime
  const verdict = verified ? `was verified ${age(verified, view.now)} ago` : 'has not been verified yet'
  const next = ['flotilla volume restic check', 'after a repair, to retry now: flotilla volume enable-backups']
  return toBriefAssessment(repository, verdict, cause ? { health: 'failed', cause } : HEALTHY, next)
}

export async function checkBackups(view: View): Promise<{ problems: Problem[]; notices: Notice[] }> {
  const [problems, notices]: [Problem[], Notice[]] = [[], []]
  const repository = view.get<BackupRepository>(BackupRepository, undefined, REPOSITORY_NAME)
  if (repository?.spec.suspend)
    notices.push({
      object: toObjectRef(repository),
      message: 'is suspended; resume with "flotilla volume enable-backups"',
    })
  else if (repository) problems.push(...checkRepository(repository))
  const claims = view
    .list<PersistentVolumeClaim>(PersistentVolumeClaim)
    .filter(({ metadata, status }) => status?.phase === 'Bound' && controllerOf(metadata)?.kind !== 'Pod')
  const units = (await view.listGroup<Unit>(Unit, byState, 'stateful')).filter(({ status }) => status?.machineName)
  for (const subject of [...claims, ...units]) {
    const result = await checkSubject(subject, view)
    const next =
      repository || !view.canList(BackupRepository)
        ? `backup ${sourceKey(sourceFor(subject.metadata))}`
        : 'enable-backups'
    if (result?.problem) problems.push(result.problem)
    else if (result && !result.completed)
      notices.push({ object: toObjectRef(subject), message: `has no backup; run "flotilla volume ${next}"` })
  }
  return { problems, notices }
}

/** Adds the age of the last backup to an explanation, and the restore command if the data is out of reach. */
export async function explainBackups(object: PartialObject, assessment: Assessment, view: View): Promise<Assessment> {
  if (isOfKind(object, BackupRepository)) return assessRepository(object as BackupRepository, view)
  const { object: culprit, reason = '' } = assessment.cause ?? {}
  const blamed = culprit?.kind === Pod.kind ? view.get<Pod>(Pod, culprit.namespace, culprit.name) : undefined
  const pod = isOfKind(object, Pod) ? (object as Pod) : blamed
  const subjects = pod ? claimsOf(pod, view) : [object].filter(hasData)
  const [because, next] = [[...assessment.because], [...assessment.next]]
  for (const subject of subjects) {
    const { source, state, completed, problem: found } = (await checkSubject(subject, view)) ?? {}
    const isLost =
      /^Machine|NodeLost/.test(reason) || pod?.status?.reason === 'NodeLost' || isOutOfReach(subject, completed, view)
    if (!source || !(isLost || (subject === object && (completed || found)))) continue
    because.push(`${sourceKey(source)} ${state}`, ...(found ? [found.cause.message] : []))
    if (isLost && completed) next.push(`to continue from that backup: ${restoreCommand(source)}`)
  }
  return { ...assessment, because, next }
}

function isOutOfReach(subject: PartialObject, backup: Readonly<VolumeBackup> | undefined, view: View): boolean {
  const { volumeName = '' } = (subject as PersistentVolumeClaim).spec
  const volume = view.get<PersistentVolume>(PersistentVolume, undefined, volumeName)
  if (volume && directoryState(volume) === 'Missing') return true
  const name = (volume && directoryMachine(volume)) ?? backup?.status?.machineName
  if (name === undefined || !view.canGet(Machine, undefined, name)) return false
  const machine = view.get<Machine>(Machine, undefined, name)
  return machine === undefined || !isMachineReady(machine)
}

function restoreCommand({ kind, namespace, name }: BackupSource): string {
  return `flotilla volume restore ${kind === 'Unit' ? `unit/${name}` : `pvc/${name} -n ${namespace}`}`
}

function claimsOf({ metadata, spec }: Readonly<Pod>, view: View): PartialObject[] {
  const { claims } = podSources(spec, metadata.name)
  return claims.flatMap((name) => view.get(PersistentVolumeClaim, metadata.namespace, name) ?? [])
}

function hasData(object: PartialObject): boolean {
  return isOfKind(object, Unit) ? stateDirectories(object as Unit).length > 0 : isOfKind(object, PersistentVolumeClaim)
}
