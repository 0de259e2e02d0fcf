/** Reads and changes DataCopies for the volume commands. */

import { type BackupSource, sourceKey, UNIT_BACKUP_NAMESPACE } from '../../../crds/backup/volume-backup.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { DATA_COPIES, NAMESPACES } from '../../../lib/client/resources.ts'
import { type Copy, copiesOf } from '../../../lib/domain/data-copies/copies.ts'
import { hasFeature, requireFeature } from '../../../lib/domain/operations/client/fleet-info.ts'
import { follow } from '../../../lib/domain/operations/client/follow.ts'
import { warnIfForbidden } from '../../../lib/domain/operations/client/forbidden.ts'
import { listObjects, patchObject, readObject } from '../../../lib/domain/operations/client/objects.ts'
import type { Session } from '../client/session.ts'
import { listRelocated } from './backups.ts'

/** How long the controller may take to update the records after a change. */
const RECORD_WAIT_MS = 15_000

/** Undefined if the server has no such records. */
export async function listCopies(
  session: Session,
  namespace: string | undefined,
): Promise<readonly Copy[] | undefined> {
  return (await hasFeature(session, 'DataCopies')) ? await listRecords(session, namespace) : undefined
}

/** Includes those of a deleted namespace. Rejects if the server has no such records. */
export async function listRecords(session: Session, namespace: string | undefined): Promise<readonly Copy[]> {
  const { api, signal } = session
  await requireFeature(session, 'DataCopies')
  const { items: own } = await listObjects(api, DATA_COPIES, { namespace, signal })
  if (namespace === undefined) return own
  const isSystem = namespace === UNIT_BACKUP_NAMESPACE
  const relocated = isSystem ? [] : await listRelocated(session, DATA_COPIES)
  return [...own, ...relocated].filter(({ spec }) => spec.owner.namespace === namespace)
}

/** Newest first. Undefined if the server has no such records. */
export async function readCopies(session: Session, owner: BackupSource): Promise<Copy[] | undefined> {
  const copies = await listCopies(session, owner.namespace)
  return copies && copiesOf(copies, owner)
}

/** Also undefined for a custom role that was written for release 0.4.0, and therefore lacks DataCopies. */
export async function readCopiesIfAllowed(session: Session, owner: BackupSource): Promise<Copy[] | undefined> {
  return await readCopies(session, owner).catch(warnIfForbidden(session, 'lost and kept copies are not considered'))
}

export async function requireCopies(session: Session, owner: BackupSource): Promise<Copy[]> {
  return copiesOf(await listRecords(session, owner.namespace), owner)
}

/**
 * Returns the owner's copies once the controller has given each a role and moved it into its namespace, which takes a
 * moment after the namespace is recreated. At the timeout, returns them as they are. A transfer waits for the records
 * too, but the command needs them earlier, to choose the copy.
 */
export async function settleCopies(session: Session, owner: BackupSource, copies: Copy[]): Promise<Copy[]> {
  const isElsewhere = ({ metadata, spec }: Copy): boolean => metadata.namespace !== spec.owner.namespace
  const willReturn = copies.some(isElsewhere) && (await isActiveNamespace(session, owner.namespace))
  const isSettled = (copy: Copy): boolean => copy.status?.role !== undefined && !(willReturn && isElsewhere(copy))
  if (copies.every(isSettled)) return copies
  session.out.note(`${sourceKey(owner)}: waiting for the records of its copies`)
  const records = await pollCopies(session, owner.namespace, (all) => copiesOf(all, owner).every(isSettled))
  return copiesOf(records, owner)
}

async function isActiveNamespace({ api, signal }: Session, name: string | undefined): Promise<boolean> {
  if (name === undefined) return false
  const namespace = await readObject(api, NAMESPACES, name, { signal }).catch(ignoreApiError(403, 404))
  return namespace !== undefined && namespace.metadata.deletionTimestamp === undefined
}

/** Throws if the owner has no copy of that name. */
export function getNamedCopy(copies: readonly Copy[], owner: BackupSource, name: string): Copy {
  const copy = copies.find(({ metadata }) => metadata.name === name)
  if (copy) return copy
  const key = sourceKey(owner)
  throw new Error(`${key} has no copy "${name}"; "flotilla volume list ${key}" shows its copies`)
}

export async function patchCopy({ api, signal }: Session, copy: Copy, spec: Partial<Copy['spec']>): Promise<void> {
  const { name, namespace } = copy.metadata
  await patchObject(api, DATA_COPIES, name, { namespace, body: { spec }, signal })
}

/** Resolves with the namespace's records once `isDone` accepts them, or as they are at the timeout. */
export async function pollCopies(
  session: Session,
  namespace: string | undefined,
  isDone: (copies: readonly Copy[]) => boolean,
  timeoutMs = RECORD_WAIT_MS,
): Promise<readonly Copy[]> {
  return await follow(session, {
    subject: 'the records of the copies',
    read: () => listRecords(session, namespace),
    check: (copies) => (isDone(copies) ? copies : undefined),
    timeoutMs,
    onTimeout: (copies) => copies,
  })
}
