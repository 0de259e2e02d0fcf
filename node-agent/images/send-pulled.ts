/** Exports a pulled image for a drain; see controllers/drain/copy-image.ts. */
import type { Readable } from 'node:stream'
import { toCopyReference } from '../../lib/domain/images/pulled-copies.ts'
import type { ImageContext } from './context.ts'
import { readImageId, saveImage } from './local-store.ts'

export interface PulledImage {
  /** The digest of its configuration. */
  readId(signal: AbortSignal): Promise<string>
  save(): Promise<Readable>
}

/** Rejects unless the registry has served the image to this namespace, or without a login. */
export async function openPulledImage(context: ImageContext, namespace: string, name: string): Promise<PulledImage> {
  const { engine, integrity } = await context.openStore()
  const pulled = await engine.image(name)
  const image = pulled ?? (await engine.image(toCopyReference(namespace, name)))
  if (image === undefined) throw new Error('it does not have the image')
  const isPermitted =
    pulled === undefined ||
    context.anonymousPulls.list().includes(image.id) ||
    context.privatePulls.list().includes(toPrivatePull(namespace, image.id))
  if (!isPermitted) throw new Error(`it has no record that the namespace ${namespace} may pull the image`)
  await integrity.check(image.id, 'now')
  if (!integrity.isExportable(image.id)) throw new Error('its copy is damaged')
  return {
    readId: async (signal) => (await integrity.readImage(image.id))?.id ?? readImageId(engine, image.id, signal),
    save: () => saveImage(engine, image.id),
  }
}

export function toPrivatePull(namespace: string, localId: string): string {
  return `${namespace}/${localId}`
}
