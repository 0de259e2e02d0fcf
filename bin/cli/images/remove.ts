/** `flotilla image remove` */
import { currentImageStatus, type LoadedImage } from '../../../crds/image/loaded-image.ts'
import { normalizeReference } from '../../../crds/image/reference.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { LOADED_IMAGES } from '../../../lib/client/resources.ts'
import { holdsImage } from '../../../lib/domain/images/holders.ts'
import { findImages } from '../../../lib/domain/images/listing.ts'
import { describeImageNeed, type ImageUser, toNamedImage } from '../../../lib/domain/images/usage.ts'
import { hasFeature } from '../../../lib/domain/operations/client/fleet-info.ts'
import { type DeleteOptions, deleteObject } from '../../../lib/domain/operations/client/objects.ts'
import { abbreviateList } from '../../../lib/util/text.ts'
import type { Session } from '../client/session.ts'
import { awaitMachines, listImageUsers, listRecords, requireFleetImages } from './fleet.ts'
import { removeNamespaceImages } from './namespace.ts'

/** Removes all of the images, or none if one is unknown or needed. */
export async function removeImages(
  session: Session,
  words: readonly string[],
  { force = false, namespace }: { readonly force?: boolean; readonly namespace?: string },
): Promise<void> {
  if (namespace) return removeNamespaceImages(session, namespace, words, force)
  const { api, out, signal } = session
  await requireFleetImages(session, ['delete'])
  const records = await listRecords(session)
  const selected = new Set(words.flatMap((word) => requireImages(records, word)))
  if (!force && !(await hasFeature(session, 'NamespaceImages'))) {
    const users = await listImageUsers(session)
    for (const record of selected) requireUnused(record, users)
  }
  const options: DeleteOptions = { propagationPolicy: 'Background', gracePeriodSeconds: force ? 0 : undefined, signal }
  for (const isDryRun of [true, false])
    for (const { metadata } of selected)
      await deleteObject(api, LOADED_IMAGES, metadata.name, { ...options, isDryRun }).catch(ignoreApiError(404))

  const keptIds = new Set(records.filter((record) => !selected.has(record)).map(({ spec }) => spec.id))
  const removedIds = [...selected].map(({ spec }) => spec.id).filter((id) => !keptIds.has(id))
  const pending = await awaitMachines(session, (machine) => removedIds.some((id) => holdsImage(machine, id)))
  for (const reference of new Set([...selected].map(({ spec }) => spec.reference)))
    await out.line(`${reference} removed`)
  for (const { metadata } of pending) out.note(`${metadata.name} has not responded; it deletes its copy when it does`)
}

/** A word is a name, or else the beginning of an ID. */
function requireImages(records: readonly LoadedImage[], word: string): LoadedImage[] {
  const found = findImages(records, normalizeReference(word), word)
  if (found.length === 0) throw new Error(`no loaded image is named "${word}"; run "flotilla image list"`)
  return found
}

/** A server of release 0.4.0 deletes any image. */
function requireUnused(record: LoadedImage, users: readonly ImageUser[]): void {
  const need = describeImageNeed(toNamedImage(record), users) ?? describeReportedNeed(record)
  if (need) throw new Error(`${need}; pass --force to remove it anyway, after which new pods pull it from a registry`)
}

/** Only the server knows the history, the ConfigMaps and the other kinds. */
function describeReportedNeed(record: LoadedImage): string | undefined {
  const { usage, usedBy = [] } = currentImageStatus(record) ?? {}
  if (usedBy.length === 0) return undefined
  const need = usage === 'InUse' ? 'is in use by' : 'is needed to roll back'
  return `${record.spec.reference} ${need} ${abbreviateList(usedBy, 3)}`
}
