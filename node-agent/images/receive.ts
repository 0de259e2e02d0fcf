/** Loads an archive that a user sends to this machine, or copies its images from a machine that has received it. */

import type { Readable } from 'node:stream'
import { LoadedImage } from '../../crds/image/loaded-image.ts'
import { normalizeReference } from '../../crds/image/reference.ts'
import { RESEND_ARCHIVE } from '../../lib/domain/agent-api/images.ts'
import { canRun, selectBuild } from '../../lib/domain/images/holders.ts'
import { machineArchitecture } from '../machine/facts.ts'
import type { ImageContext } from './context.ts'
import { findImageId, hasName, listImages } from './integrity/names.ts'
import { addPending, assignRecord, type LocalStore, readImageId, removeUntracked, toLocalId } from './local-store.ts'
import { type LoadedArchive, loadPartial } from './partial-load.ts'

export interface LoadOptions {
  readonly isRecorded: boolean
  /** The archive omits layers. */
  readonly isPartial: boolean
  /** The owner of the images, unless they are for the whole fleet. */
  readonly namespace: string | undefined
}

/**
 * Resolves with the names of the images, or the IDs of those without one. Unless the client will record them
 * (`isRecorded`), a name that a LoadedImage reserves for another build fails the load, because pods would ignore it.
 */
export async function receiveArchive(
  context: ImageContext,
  archive: Readable,
  { isRecorded, isPartial, namespace }: LoadOptions,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const store = await context.openStore()
  const names = await loadDurably(store, archive, isPartial, signal).catch(async (error: unknown) => {
    // Docker loads nothing from an archive that the server has cut off.
    if (namespace !== undefined && archive.readableEnded)
      await context.serialize(() => removeUntracked(store, namespace))
    throw error
  })
  const conflicts: string[] = []
  for (const name of names.filter((text) => !text.startsWith('sha256:'))) {
    const image = await store.engine.image(name)
    if (image === undefined) throw new Error(`Docker does not have ${name} after loading it`)
    const builds = isRecorded ? [] : await context.lookUp(normalizeReference(name)).catch(() => [])
    const recorded = selectBuild(builds, machineArchitecture())
    if (!isRecorded && recorded === undefined) continue
    const content = await store.integrity.readImage(image.id)
    const id = content?.id ?? (await readImageId(store.engine, image.id, signal))
    await context.serialize(() => addPending(store, id, image.id))
    if (recorded && recorded.spec.id !== id) conflicts.push(name)
  }
  if (conflicts.length === 0) return names
  throw new Error(
    `the fleet keeps another build of ${conflicts.join(', ')}; load a tar or gzip archive of "docker save" with a current version of flotilla`,
  )
}

/** The agent does not keep the archive, so the client must send it again after a damaged layer has been removed. */
async function loadDurably(
  store: LocalStore,
  archive: Readable,
  isPartial: boolean,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const { engine, integrity } = store
  await integrity.prepare()
  const imagesBefore = await listImages(engine)
  signal.throwIfAborted()
  const begunMs = Date.now()
  const { names, reusedLayers }: LoadedArchive = isPartial
    ? await loadPartial(store, archive, signal)
    : { names: await engine.load(archive, signal) }
  const found = await Promise.all(names.map((name) => findImageId(engine, name)))
  const localIds = [...new Set(found)].filter((id) => id !== undefined)
  const supersededIds = imagesBefore.filter((image) => names.some((name) => hasName(image, name))).map(({ Id }) => Id)
  if (!(await integrity.commit({ localIds, supersededIds, begunMs, reusedLayers }))) throw new Error(RESEND_ARCHIVE)
  return names
}

/** Like a load, replaces a damaged copy. Takes the name of a LoadedImage, and resolves with that of its image. */
export async function receiveCopy(context: ImageContext, recordName: string, signal: AbortSignal): Promise<string> {
  const image = await context.client.get(LoadedImage, recordName, { signal })
  const { id, reference, architecture } = image.spec
  if (!canRun(machineArchitecture(), architecture))
    throw new Error(`its architecture is ${machineArchitecture()}, but the image is for ${architecture}`)
  const store = await context.openStore()
  const damage = await store.integrity.verify(toLocalId(store.inventory, id), { isThorough: true })
  const present = damage ? undefined : await context.serialize(() => assignRecord(store, image))
  if (present === undefined || context.isCopying(id)) await context.copy(image)
  return reference
}
