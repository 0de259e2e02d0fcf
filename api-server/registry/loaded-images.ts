/** Reads and writes LoadedImages on behalf of a namespace, whose users have no access to that kind. */
import { LoadedImage, type LoadedImageSpec } from '../../crds/image/loaded-image.ts'
import { ORIGINAL_ID } from '../../crds/keys/images.ts'
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import { recordName } from '../../lib/domain/images/record-name.ts'
import { ignoreStatus } from './errors.ts'
import type { ObjectLocation, Registry } from './registry.ts'
import { createRelatedLookup } from './related-objects.ts'

function locate(name: string): ObjectLocation {
  return { kind: LoadedImage as Kind, namespace: undefined, name }
}

export function listLoadedImages(registry: Registry): LoadedImage[] {
  return createRelatedLookup(registry, undefined).list(LoadedImage) as LoadedImage[]
}

/** Whether the image has this ID, or had it before the server added the owner's label. */
export function matchesImageId({ metadata, spec }: LoadedImage, id: string): boolean {
  return spec.id === id || metadata.annotations?.[ORIGINAL_ID] === `${id}=${spec.id}`
}

/** `originalId` is the image's ID on the client. */
export async function writeLoadedImage(registry: Registry, spec: LoadedImageSpec, originalId: string): Promise<void> {
  const place = locate(recordName(spec))
  const { apiVersion, kind } = LoadedImage
  const annotations = { [ORIGINAL_ID]: `${originalId}=${spec.id}` }
  const replace = (current: ApiObject): ApiObject => {
    const metadata = { ...current.metadata, annotations: { ...current.metadata.annotations, ...annotations } }
    return { ...current, metadata, spec }
  }
  if (registry.find(place)) await registry.update(place, replace, undefined)
  else
    await registry.create(place.kind, undefined, {
      apiVersion,
      kind,
      metadata: { name: place.name, annotations },
      spec,
    })
}

export async function deleteLoadedImages(registry: Registry, images: readonly LoadedImage[]): Promise<void> {
  for (const { metadata } of images) await registry.delete(locate(metadata.name)).catch(ignoreStatus(404))
}
