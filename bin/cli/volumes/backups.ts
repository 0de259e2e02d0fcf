/** `flotilla volume backup`, and the lookups that the volume commands share. */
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
  type VolumeBackup,
} from '../../../crds/backup/volume-backup.ts'
import {
  declaresReplicas,
  formatDeclareCommand,
  listClaimTemplates,
  memberClaimName,
} from '../../../crds/kubernetes/replicated-claims.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import {
  CLAIMS,
  type ObjectOfType,
  type ResourceType,
  STATEFUL_SETS,
  UNITS,
  VOLUME_BACKUPS,
} from '../../../lib/client/resources.ts'
import { judgeBackups } from '../../../lib/domain/backups/health.ts'
import { describeBackoff } from '../../../lib/domain/backups/pause-backoff.ts'
import { continuationOf, follow, readerOf } from '../../../lib/domain/operations/client/follow.ts'
import {
  callRoute,
  createObject,
  listObjects,
  type Route,
  readObject,
} from '../../../lib/domain/operations/client/objects.ts'
import { parseReference } from '../../../lib/domain/operations/client/reference.ts'
import { USER_CONTEXT_PATH, type UserContext } from '../../../lib/domain/server-api/user-context.ts'
import { printable } from '../../../lib/util/printable.ts'
import { formatBytes } from '../../../lib/util/quantities.ts'
import type { Session } from '../client/session.ts'

export interface ListOptions {
  readonly namespace?: string
  readonly output?: string
}

const USER_CONTEXT: Route<UserContext> = { method: 'GET', path: USER_CONTEXT_PATH }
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
  const set = await readObject(api, STATEFUL_SETS, reference.name, location)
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

/**
 * Includes the records of deleted namespaces. A tenant may not list them, but misses nothing: a namespace in which
 * they have a role exists, so the controllers keep its records there.
 */
export async function listRelocated<R extends ResourceType>(
  { api, signal }: Session,
  type: R,
): Promise<readonly ObjectOfType<R>[]> {
  const records = await listObjects(api, type, { namespace: UNIT_BACKUP_NAMESPACE, signal }).catch(ignoreApiError(403))
  return records?.items ?? []
}

/** Also finds the backups of a deleted namespace, if the caller may read them. */
export async function listBackups(session: Session, namespace: string | undefined): Promise<readonly VolumeBackup[]> {
  const { api, signal } = session
  const { items: own } = await listObjects(api, VOLUME_BACKUPS, { namespace, signal })
  if (namespace === undefined || own.length > 0) return own
  const mirrored = await listRelocated(session, VOLUME_BACKUPS)
  return mirrored.filter((backup) => sourceOf(backup).namespace === namespace)
}

export async function backUp(session: Session, word: string, options: ListOptions): Promise<void> {
  const { api, out, signal } = session
  const source = await resolveSource(session, word, options.namespace)
  const { namespace, kind, name } = source
  await readObject(api, kind === 'Unit' ? UNITS : CLAIMS, name, { namespace, signal })
  await requireRepository(session, sourceKey(source))
  const draft = { metadata: { generateName: backupNamePrefix(source) }, spec: { source: { kind, name } } }
  const backup = await followBackup(session, await createObject(api, VOLUME_BACKUPS, draft, { namespace, signal }))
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
  const backups = await listForAdvice(session, source)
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
  const backups = await listForAdvice(session, source)
  const backoff = describeBackoff(backupsOf(backups, source), new Date())
  return backoff ? `${failure}; ${backoff}` : failure
}

/** The backups of the source's namespace. Empty if the request fails, which must not hide the backup's outcome. */
async function listForAdvice({ api, signal }: Session, { namespace }: BackupSource): Promise<readonly VolumeBackup[]> {
  const backups = await listObjects(api, VOLUME_BACKUPS, { namespace, signal }).catch(() => undefined)
  return backups?.items ?? []
}

/** Avoids the record of a backup that can only fail. On a server without this route, the controller gives the reason. */
async function requireRepository({ api, signal }: Session, volume: string): Promise<void> {
  const context = await callRoute(api, USER_CONTEXT, { signal }).catch(ignoreApiError(403, 404))
  const refusal = context?.backupRefusal
  if (refusal !== undefined) throw new Error(printable(`cannot back up ${volume}: ${refusal}`))
}

/** Prints the progress, and resolves with the finished backup. */
async function followBackup(session: Session, created: VolumeBackup): Promise<VolumeBackup> {
  return await follow(session, {
    subject: 'the backup',
    initial: created,
    read: readerOf(session, VOLUME_BACKUPS, created),
    check: (backup, { elapsedMs }) => {
      if (!backup.status?.phase && elapsedMs > CONTROLLER_WAIT_MS)
        throw new Error('the backup has not started; check "flotilla status"')
      return isFinished(backup) ? backup : undefined
    },
    describe: (backup) => backup.status?.message && `${sourceKey(sourceOf(backup))}: ${backup.status.message}`,
    onDeleted: () => {
      throw new Error('the backup was canceled')
    },
    continuation: continuationOf(created),
  })
}
