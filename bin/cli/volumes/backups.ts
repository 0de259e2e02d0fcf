/** `flotilla volume backup`, and the lookups that the volume commands share. */
import { setTimeout as delay } from 'node:timers/promises'
import { isReplicaBackup } from '../../../crds/backup/replica-backups.ts'
import {
  type BackupSource,
  backupNamePrefix,
  backupsOf,
  isFinished,
  sourceFor,
  sourceKey,
  sourceOf,
  UNIT_BACKUP_NAMESPACE,
  VolumeBackup,
} from '../../../crds/backup/volume-backup.ts'
import type { StatefulSet } from '../../../crds/kubernetes/index.ts'
import {
  declaresReplicas,
  formatDeclareCommand,
  listClaimTemplates,
  memberClaimName,
} from '../../../crds/kubernetes/replicated-claims.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import {
  CLAIMS,
  collectionPath,
  type ResourceType,
  STATEFUL_SETS,
  UNITS,
  VOLUME_BACKUPS,
} from '../../../lib/client/resources.ts'
import { judgeBackups } from '../../../lib/domain/backups/health.ts'
import { describeBackoff } from '../../../lib/domain/backups/pause-backoff.ts'
import { USER_CONTEXT_PATH, type UserContext } from '../../../lib/domain/server-api/user-context.ts'
import { formatBytes } from '../../../lib/util/quantities.ts'
import { continuationOf, noteIfInterrupted } from '../client/continuation.ts'
import { listObjects, readObject, readObjectIfExists } from '../client/objects.ts'
import { parseReference } from '../client/reference.ts'
import { retryTransient } from '../client/retry.ts'
import type { Session } from '../client/session.ts'
import { printable } from '../terminal/output.ts'

export interface ListOptions {
  readonly namespace?: string
  readonly output?: string
}

/** The interval is a share of the time waited so far, so that polling adds little to a short backup. */
const POLL = { share: 0.02, minMs: 50, maxMs: 250 }
/** How long the controllers may take to import the backups of a new namespace, or to accept a backup. */
export const CONTROLLER_WAIT_MS = 45_000

export function parseSource(word: string, namespace: string): BackupSource {
  const reference = word.includes('/') ? parseReference(word, namespace) : undefined
  if (reference?.type === CLAIMS || reference?.type === UNITS) return sourceFor(reference)
  throw new Error(`"${word}" is not a volume; use pvc/NAME or unit/NAME, as "flotilla volume list" prints them`)
}

/** Also accepts a StatefulSet that declares replicas, for which any of its claims can stand. */
export async function resolveSource(session: Session, word: string, namespace?: string): Promise<BackupSource> {
  const { api, signal } = session
  const reference = word.includes('/') ? parseReference(word, namespace ?? api.namespace) : undefined
  if (reference?.type !== STATEFUL_SETS) return parseSource(word, namespace ?? api.namespace)
  const location = { namespace: reference.namespace, signal }
  const set = (await readObject(api, STATEFUL_SETS, reference.name, location)) as StatefulSet
  const [template] = listClaimTemplates(set)
  if (template === undefined) throw new Error(`${word} has no claim templates; name a claim with pvc/NAME`)
  if (!declaresReplicas(set))
    throw new Error(
      `the claims of ${word} may have different data; name one with pvc/NAME, or, if they are replicas, run: ${formatDeclareCommand(set)}`,
    )
  const name = memberClaimName({ set, template, ordinal: set.spec.ordinals?.start ?? 0 })
  return sourceFor({ namespace: reference.namespace, name })
}

export function namesStatefulSet({ api }: Session, word: string): boolean {
  return word.includes('/') && parseReference(word, api.namespace)?.type === STATEFUL_SETS
}

/** For the commands that do not support Units. `participle` completes "can be …". */
export function parseClaim(word: string, namespace: string, participle: string): BackupSource {
  const reference = word.includes('/') ? parseReference(word, namespace) : undefined
  if (reference?.type === CLAIMS) return sourceFor(reference)
  throw new Error(`"${word}" is not a claim; use pvc/NAME, because only the data of claims can be ${participle}`)
}

export async function list<T>({ api, signal }: Session, type: ResourceType, namespace?: string): Promise<T[]> {
  return (await listObjects(api, type, { namespace, signal })).items as T[]
}

/**
 * Includes the records of deleted namespaces. A tenant may not list them, but misses nothing: a namespace in which
 * they have a role exists, so the controllers keep its records there.
 */
export async function listRelocated<T>(session: Session, type: ResourceType): Promise<T[]> {
  const records = await list<T>(session, type, UNIT_BACKUP_NAMESPACE).catch(ignoreApiError(403))
  return records ?? []
}

/** Also finds the backups of a deleted namespace, if the caller may read them. */
export async function listBackups(session: Session, namespace: string | undefined): Promise<VolumeBackup[]> {
  const own = await list<VolumeBackup>(session, VOLUME_BACKUPS, namespace)
  if (namespace === undefined || own.length > 0) return own
  const mirrored = await listRelocated<VolumeBackup>(session, VOLUME_BACKUPS)
  return mirrored.filter((backup) => sourceOf(backup).namespace === namespace)
}

export async function backUp(session: Session, word: string, options: ListOptions): Promise<void> {
  const { api, out, signal } = session
  const source = await resolveSource(session, word, options.namespace)
  const { namespace, kind, name } = source
  await readObject(api, kind === 'Unit' ? UNITS : CLAIMS, name, { namespace, signal })
  await requireRepository(session, sourceKey(source))
  const metadata = { generateName: backupNamePrefix(source) }
  const body = {
    apiVersion: VolumeBackup.apiVersion,
    kind: VolumeBackup.kind,
    metadata,
    spec: { source: { kind, name } },
  }
  const { value } = await api.request('POST', collectionPath(VOLUME_BACKUPS, namespace), { body, signal })
  const created = value as VolumeBackup
  const backup = await follow(session, created).catch(noteIfInterrupted(session, continuationOf('the backup', created)))
  const { phase, snapshotID, snapshotTime, totalBytes, pauseSeconds } = backup.status ?? {}
  // The server chooses among replicas.
  const saved = sourceOf(backup)
  if (phase === 'Failed') throw new Error(printable(await describeFailure(session, backup)))
  const pause = pauseSeconds ? `, paused for ${pauseSeconds.toFixed(1)} s` : ''
  const summary = `${sourceKey(saved)} backed up at ${snapshotTime}: snapshot ${snapshotID}, ${formatBytes(totalBytes ?? 0)}${pause}`
  await out.line(options.output ? JSON.stringify(backup) : summary)
  const others = backup.status?.setMembers?.filter((member) => member !== saved.name) ?? []
  if (others.length > 0) out.note(printable(`backed up at the same instant: pvc/${others.join(', pvc/')}`))
  if (isReplicaBackup(backup))
    out.note('the members of its StatefulSet are replicas, so this backup covers all of them')
  for (const warning of backup.status?.warnings ?? []) out.note(printable(`warning: ${warning}`))
  await warnIfEmpty(session, saved)
}

async function warnIfEmpty(session: Session, source: BackupSource): Promise<void> {
  // The backup has succeeded, even if this request fails.
  const backups = await list<VolumeBackup>(session, VOLUME_BACKUPS, source.namespace).catch(() => [])
  const { problems } = judgeBackups(source, { backups, now: new Date() })
  const problem = problems.find(({ reason }) => reason === 'BackupEmpty')
  if (problem === undefined) return
  const advice = [problem.message, ...(problem.remedies ?? [])].join('; ')
  session.out.warn(printable(`${sourceKey(source)}: ${advice}`))
}

async function describeFailure(session: Session, backup: VolumeBackup): Promise<string> {
  const source = sourceOf(backup)
  const failure = `the backup of ${sourceKey(source)} failed: ${backup.status?.message}`
  if (backup.status?.exceededPauseSeconds === undefined) return failure
  // A failed request must not hide the cause.
  const backups = await list<VolumeBackup>(session, VOLUME_BACKUPS, source.namespace).catch(() => [])
  const backoff = describeBackoff(backupsOf(backups, source), new Date())
  return backoff ? `${failure}; ${backoff}` : failure
}

/** Avoids the record of a backup that can only fail. On a server without this route, the controller gives the reason. */
async function requireRepository({ api, signal }: Session, volume: string): Promise<void> {
  const response = await api.request('GET', USER_CONTEXT_PATH, { signal }).catch(ignoreApiError(403, 404))
  const refusal = (response?.value as UserContext | undefined)?.backupRefusal
  if (refusal !== undefined) throw new Error(printable(`cannot back up ${volume}: ${refusal}`))
}

/** Prints the progress, and resolves with the finished backup. */
async function follow({ api, out, signal }: Session, created: VolumeBackup): Promise<VolumeBackup> {
  const { name, namespace } = created.metadata
  const read = () => readObjectIfExists(api, VOLUME_BACKUPS, name, { namespace, signal })
  const startMs = performance.now()
  let backup = created
  let shown = ''
  while (!isFinished(backup)) {
    const { message = '', phase } = backup.status ?? {}
    const waitedMs = performance.now() - startMs
    if (!phase && waitedMs > CONTROLLER_WAIT_MS) throw new Error('the backup has not started; check "flotilla status"')
    if (message !== shown) out.note(printable(`${sourceKey(sourceOf(backup))}: ${message}`))
    shown = message
    await delay(Math.min(Math.max(waitedMs * POLL.share, POLL.minMs), POLL.maxMs), undefined, { signal })
    const latest = await retryTransient(signal, read)
    if (latest === undefined) throw new Error('the backup was canceled')
    backup = latest as VolumeBackup
  }
  return backup
}
