/** Reads and writes LoadedImages on behalf of a namespace, whose users have no access to that kind. */
import { LoadedImage, type LoadedImageSpec } from '../../crds/image/loaded-image.ts'
import type { Kind } from '../../crds/kind/kind.ts'
import { recordName } from '../../lib/images/record-name.ts'
import { ignoreStatus } from './errors.ts'
import type { ObjectLocation, Registry } from './registry.ts'
import { createRelatedLookup } from './related-objects.ts'

function locate(name: string): ObjectLocation {
  return { kind: LoadedImage as Kind, namespace: undefined, name }
}

export function listLoadedImages(registry: Registry): LoadedImage[] {
  return createRelatedLookup(registry, undefined).list(LoadedImage) as LoadedImage[]
}

export async function writeLoadedImage(registry: Registry, spec: LoadedImageSpec): Promise<void> {
  const place = locate(recordName(spec))
  const { apiVersion, kind } = LoadedImage
  if (registry.find(place)) await registry.update(place, (current) => ({ ...current, spec }), undefined)
  else await registry.create(place.kind, undefined, { apiVersion, kind, metadata: { name: place.name }, spec })
}

export async function deleteLoadedImages(registry: Registry, images: readonly LoadedImage[]): Promise<void> {
  for (const { metadata } of images) await registry.delete(locate(metadata.name)).catch(ignoreStatus(404))
}
