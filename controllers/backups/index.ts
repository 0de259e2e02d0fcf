/** Creates the VolumeBackups that are due, assigns each to its machine, and fails those whose machine does not take them. */
import { createHash } from 'node:crypto'
import { BackupPolicy, policyFor } from '../../crds/backup/backup-policy.ts'
import { BackupRepository, REPOSITORY_NAME } from '../../crds/backup/backup-repository.ts'
import { stateDirectories } from '../../crds/backup/state-directories.ts'
import {
  type BackupSource,
  type BackupStatus,
  backupNamePrefix,
  backupsOf,
  backupTimeMs,
  isFinished,
  sourceFor,
  sourceKey,
  sourceOf,
  VolumeBackup,
} from '../../crds/backup/volume-backup.ts'
import type { Kind } from '../../crds/kind/kind.ts'
import { Namespace, type PersistentVolume, type PersistentVolumeClaim, type Pod } from '../../crds/kubernetes/index.ts'
import { podSources } from '../../crds/kubernetes/pod/sources.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { ignoreApiError } from '../../lib/client/api-error.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import { createInformer, type Informer } from '../../lib/client/informer.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import {
  type ControllerDeps,
  createController,
  createTrigger,
  DONE,
  forEachConcurrently,
  type Reconcile,
} from '../../lib/controller/controller.ts'
import { group, type Runnable } from '../../lib/controller/runnable.ts'
import { NOT_ENABLED } from '../../lib/restic/repository.ts'
import { createMaintenance, IMPORTED } from './maintenance.ts'
import { dueAtMs, type Location, locateClaim, locateUnit, MAX_FAILED_KEPT, nextRunMs } from './plan.ts'

interface Options extends ControllerDeps {
  readonly client: ApiClient
  readonly machines: Informer<Machine>
  readonly units: Informer<Unit>
  readonly pods: Informer<Pod>
  readonly claims: Informer<PersistentVolumeClaim>
  readonly volumes: Informer<PersistentVolume>
}

interface Context extends Options {
  readonly backups: Informer<VolumeBackup>
  readonly policies: Informer<BackupPolicy>
}

type Backup = Readonly<VolumeBackup>
type Subject = Readonly<PersistentVolumeClaim | Unit>

const ALL = 'all'
const POLL_MS = { idle: 30_000, active: 5_000 }
/** How long a machine may be unready, or leave an assigned backup unstarted. */
const MACHINE_GRACE_MS = 40_000
const AT_ONCE = 4

const bySource = (backup: Backup) => sourceKey(sourceOf(backup))
const byState = (unit: Readonly<Unit>) => (stateDirectories(unit).length > 0 ? ALL : undefined)
const byActivity = (backup: Backup) => (isFinished(backup) || backup.metadata.annotations?.[IMPORTED] ? undefined : ALL)

export function createBackups(options: Options): Runnable {
  const { client, log } = options
  const informer = <K extends Kind>(kind: K) => createInformer({ client, kind, log })
  const [repositories, policies, backups] = [informer(BackupRepository), informer(BackupPolicy), informer(VolumeBackup)]
  const namespaces = informer(Namespace)
  const context = { ...options, backups, policies }
  const assigned = () => backups.inGroup(byActivity, ALL).filter(({ status }) => status?.machineName)
  const maintenance = createMaintenance({
    client,
    log,
    repositories,
    policies,
    backups,
    namespaces,
    isIdle: () => assigned().length === 0,
    retentionOf: (source) => {
      const subject = source && findSubject(source, options)
      // Without a source, the default policy's retention is meant.
      return (source ? subject && policyFor(policies.list(), subject.metadata) : policies.get('default'))?.spec
        .retention
    },
    onUnlocked: () => controller.enqueue(ALL),
  })
  const reconcile: Reconcile = async (_, { signal }) => {
    const repository = repositories.get(REPOSITORY_NAME)
    const active = backups.inGroup(byActivity, ALL).sort((a, b) => backupTimeMs(a) - backupTimeMs(b))
    const busy = new Set(assigned().map(({ status }) => status?.machineName))
    await forEachConcurrently(active, AT_ONCE, async (backup) => {
      const status = repository ? advance(backup, busy, maintenance.isLocked(), context) : failure(NOT_ENABLED)
      if (status === undefined || status.message === backup.status?.message) return
      const { name, namespace = '', resourceVersion } = backup.metadata
      const body = { metadata: { resourceVersion }, status }
      await client.patch(VolumeBackup, name, { namespace, subresource: 'status', type: 'merge', body, signal })
    })
    if (repository === undefined) return DONE
    const nextMs = repository.spec.suspend ? Number.POSITIVE_INFINITY : await schedule(context, signal)
    return { requeueAfterMs: Math.min(Math.max(0, nextMs - Date.now()), active[0] ? POLL_MS.active : POLL_MS.idle) }
  }
  const controller = createController({ name: 'volume-backup', reconcile, log })
  const trigger = createTrigger('volume-backup trigger', [repositories, policies, backups], () =>
    controller.enqueue(ALL),
  )
  // The other controllers do not wait for these caches.
  const { ready: _, ...all } = group('backups', [
    repositories,
    policies,
    backups,
    namespaces,
    controller,
    trigger,
    maintenance,
  ])
  return all
}

function failure(message: string): BackupStatus {
  return { phase: 'Failed', message, completionTime: new Date().toISOString() }
}

function findSubject({ kind, namespace, name }: BackupSource, { units, claims }: Options): Subject | undefined {
  return kind === 'Unit' ? units.get(name) : claims.get(`${namespace}/${name}`)
}

function locate(subject: Subject, { volumes, machines, pods, backups }: Context): Location {
  const { namespace, name } = subject.metadata
  if (namespace === undefined) return locateUnit(subject as Unit)
  const claim = subject as PersistentVolumeClaim
  const isUser = ({ metadata, spec }: Readonly<Pod>) =>
    metadata.namespace === namespace && spec.nodeName && podSources(spec, metadata.name).claims.includes(name)
  const earlier = () => historyOf(subject, backups).find(({ status }) => status?.volumeName === claim.spec.volumeName)
  const findUser = () => pods.list().find(isUser)?.spec.nodeName ?? earlier()?.status?.machineName
  return locateClaim(claim, volumes.get(claim.spec.volumeName ?? ''), machines.list(), findUser)
}

function historyOf({ metadata }: Subject, backups: Context['backups']): Backup[] {
  const source = sourceFor(metadata)
  // An interrupted import never finishes, and must not block the schedule.
  return backupsOf(backups.inGroup(bySource, sourceKey(source)), source).filter(
    (one) => isFinished(one) || byActivity(one),
  )
}

/** The next status of an unfinished backup. Adds the machine to `busy` if it assigns one. */
function advance(backup: Backup, busy: Set<string | undefined>, isLocked: boolean, context: Context) {
  const isOverdue = (time: string | undefined) => !(Date.now() - Date.parse(time ?? '') < MACHINE_GRACE_MS)
  const readiness = (name = '') => findCondition(context.machines.get(name)?.status?.conditions, 'Ready')
  const { machineName, phase, startTime } = backup.status ?? {}
  if (machineName) {
    const ready = readiness(machineName)
    if (ready?.status !== 'True' && isOverdue(ready?.lastTransitionTime))
      return failure(`machine ${machineName} was lost`)
    const isIgnored = phase === 'Pending' && isOverdue(startTime)
    return isIgnored ? failure(`the agent on ${machineName} did not start the backup; upgrade it`) : undefined
  }
  const subject = findSubject(sourceOf(backup), context)
  if (subject === undefined) return failure(`${bySource(backup)} does not exist`)
  const location = locate(subject, context)
  if (typeof location === 'string') return failure(location)
  if (readiness(location.machineName)?.status !== 'True') return failure(`machine ${location.machineName} is not ready`)
  const pending = (message: string): BackupStatus => ({ phase: 'Pending', message })
  if (isLocked) return pending('waiting for the maintenance of the repository')
  if (busy.has(location.machineName)) return pending(`waiting for another backup on ${location.machineName}`)
  busy.add(location.machineName)
  const policyName = policyFor(context.policies.list(), subject.metadata)?.metadata.name
  return {
    ...location,
    ...pending(`assigned to ${location.machineName}`),
    policyName,
    startTime: new Date().toISOString(),
  }
}

/** Returns when the next backup is due. */
async function schedule(context: Context, signal: AbortSignal): Promise<number> {
  const { client, claims, units, policies, backups } = context
  let nextMs = Number.POSITIVE_INFINITY
  await forEachConcurrently<Subject>([...claims.list(), ...units.inGroup(byState, ALL)], AT_ONCE, async (subject) => {
    const { metadata } = subject
    const [history, policy] = [historyOf(subject, backups), policyFor(policies.list(), metadata)]
    const { namespace, ...source } = sourceFor(metadata)
    for (const old of history.filter(({ status }) => status?.phase === 'Failed').slice(MAX_FAILED_KEPT))
      await client.delete(VolumeBackup, old.metadata.name, { namespace, signal }).catch(ignoreApiError(404))
    if (!policy || metadata.deletionTimestamp || typeof locate(subject, context) === 'string') return
    let dueMs = dueAtMs(policy, history)
    // A unit that has not started yet has no state directory.
    if (dueMs === 0 && source.kind === 'Unit' && (subject as Unit).status?.systemd?.activeState !== 'active')
      dueMs = nextRunMs(policy.spec.schedule, Date.parse(metadata.creationTimestamp ?? ''), policy.spec.timeZone)
    if (dueMs > Date.now()) {
      nextMs = Math.min(nextMs, dueMs)
      return
    }
    // With a stale cache, the same name is created again and rejected.
    const suffix = createHash('sha256').update(`${metadata.uid} ${dueMs}`).digest('hex').slice(0, 8)
    const draft = {
      metadata: { namespace, name: backupNamePrefix({ ...source, namespace }) + suffix },
      spec: { source },
    }
    await client.create(VolumeBackup, draft, { signal }).catch(ignoreApiError(409))
  })
  return nextMs
}
