/** Reads and changes DataCopies for the volume commands. */
import { type BackupSource, sourceKey, UNIT_BACKUP_NAMESPACE } from '../../../crds/backup/volume-backup.ts'
import { ignoreApiError, isApiError } from '../../../lib/client/api-error.ts'
import { DATA_COPIES, objectPath } from '../../../lib/client/resources.ts'
import { type Copy, copiesOf } from '../../../lib/data-copies/copies.ts'
import { sleep, systemClock } from '../../../lib/time/clock.ts'
import { retryTransient } from '../client/retry.ts'
import type { Session } from '../client/session.ts'
import { list, listIfAllowed } from './backups.ts'

export const NO_RECORDS = 'the server is too old to record copies of data; run "flotilla upgrade" first'
/** How long the controller may take to update the records after a change. */
export const RECORD_WAIT_MS = 15_000
const POLL_MS = 250

/** Whether the server is of release 0.4.0 or older. Unlike a list, discovery needs no permission on DataCopies. */
export async function isLegacyServer({ api, signal }: Session): Promise<boolean> {
  const { value } = await api.request('GET', `/apis/${DATA_COPIES.group}/${DATA_COPIES.version}`, { signal })
  const { resources } = value as { resources: readonly { name: string }[] }
  return !resources.some(({ name }) => name === DATA_COPIES.plural)
}

/** Includes those of a deleted namespace, if the caller may read them. Undefined if the server has no such records. */
export async function listCopies(session: Session, namespace: string | undefined): Promise<Copy[] | undefined> {
  const own = await list<Copy>(session, DATA_COPIES, namespace).catch(async (error: unknown) => {
    // No role of an older server includes DataCopies.
    const isUnknownKind = isApiError(error, 404) || (isApiError(error, 403) && (await isLegacyServer(session)))
    if (!isUnknownKind) throw error
    return undefined
  })
  if (own === undefined || namespace === undefined) return own
  const isSystem = namespace === UNIT_BACKUP_NAMESPACE
  const relocated = isSystem ? [] : await listIfAllowed<Copy>(session, DATA_COPIES, UNIT_BACKUP_NAMESPACE)
  return [...own, ...relocated].filter(({ spec }) => spec.owner.namespace === namespace)
}

/** Newest first. Undefined if the server has no such records. */
export async function readCopies(session: Session, owner: BackupSource): Promise<Copy[] | undefined> {
  const copies = await listCopies(session, owner.namespace)
  return copies && copiesOf(copies, owner)
}

/** Also undefined if the caller has a custom role that does not include DataCopies. */
export async function readCopiesIfAllowed(session: Session, owner: BackupSource): Promise<Copy[] | undefined> {
  return await readCopies(session, owner).catch(ignoreApiError(403))
}

export async function requireCopies(session: Session, owner: BackupSource): Promise<Copy[]> {
  const copies = await readCopies(session, owner)
  if (copies === undefined) throw new Error(NO_RECORDS)
  return copies
}

/** Throws if the owner has no copy of that name. */
export function getNamedCopy(copies: readonly Copy[], owner: BackupSource, name: string): Copy {
  const copy = copies.find(({ metadata }) => metadata.name === name)
  if (copy) return copy
  const key = sourceKey(owner)
  throw new Error(`${key} has no copy "${name}"; "flotilla volume list ${key}" shows its copies`)
}

export async function patchCopy({ api, signal }: Session, copy: Copy, spec: Partial<Copy['spec']>): Promise<void> {
  const path = objectPath(DATA_COPIES, copy.metadata.name, copy.metadata.namespace)
  const contentType = 'application/merge-patch+json'
  await api.request('PATCH', path, { body: { spec }, contentType, signal })
}

/** Resolves with the namespace's records once `isDone` accepts them, or as they are at the timeout. */
export async function pollCopies(
  session: Session,
  namespace: string | undefined,
  isDone: (copies: readonly Copy[]) => boolean,
  timeoutMs = RECORD_WAIT_MS,
): Promise<Copy[]> {
  const { signal } = session
  const untilMs = performance.now() + timeoutMs
  for (;;) {
    const copies = await retryTransient(signal, () => listCopies(session, namespace), { untilMs })
    if (copies === undefined) throw new Error(NO_RECORDS)
    if (isDone(copies) || performance.now() >= untilMs) return copies
    await sleep(systemClock, POLL_MS, signal)
    signal.throwIfAborted()
  }
}
