/** Decides which LoadedImages a restored server takes back from the machines. */

import { isDeepStrictEqual } from 'node:util'
import { LoadedImage } from '../../crds/image/loaded-image.ts'
import { RESTORES } from '../../crds/keys/backups.ts'
import { RECOVERED } from '../../crds/keys/images.ts'
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import {
  findRestoreOfRevision,
  RESTORES_NAMESPACE,
  type Restore,
  readRestores,
} from '../../lib/domain/backups/server-restores.ts'
import {
  IMAGE_RECOVERY,
  type ImageRecord,
  loadRevision,
  toImageRecord,
  toNameHash,
} from '../../lib/domain/images/recovery.ts'
import { objectOf } from '../registry/entry.ts'
import { StatusError } from '../registry/errors.ts'
import { listLoadedImages } from '../registry/loaded-images.ts'
import { namespaceLocation } from '../registry/namespaces.ts'
import type { Registry } from '../registry/registry.ts'

/** The restore that lost this load. Undefined if the server knew the load, or has since replaced or removed its name. */
export function findLosingRestore(
  offered: ImageRecord,
  current: ImageRecord | undefined,
  restores: readonly Restore[],
): Restore | undefined {
  const revision = loadRevision(offered)
  const restore = findRestoreOfRevision(restores, revision)
  const isObsolete = current ? loadRevision(current) >= revision : restore?.known.includes(toNameHash(offered))
  return isObsolete ? undefined : restore
}

/** Rejects as `IMAGE_RECOVERY` describes. */
export async function recoverImage(registry: Registry, offered: ImageRecord): Promise<void> {
  await registry.cacheSync.ensure()
  const { metadata, spec } = toImageRecord(offered)
  const place = { kind: LoadedImage as Kind, namespace: undefined, name: metadata.name }
  const toRecovered = (current: ApiObject | undefined): ApiObject => {
    const restore = findLosingRestore(offered, current as LoadedImage | undefined, listRestores(registry))
    if (restore === undefined) throw new StatusError(409, 'Conflict', 'the image was removed or replaced')
    const annotations = { ...metadata.annotations, [RECOVERED]: restore.time }
    const { apiVersion, kind } = LoadedImage
    return { ...current, apiVersion, kind, metadata: { ...current?.metadata, ...metadata, annotations }, spec }
  }
  // Admission verifies the receipt.
  const options = { viaSubresource: IMAGE_RECOVERY }
  if (registry.find(place)) await registry.update(place, toRecovered, undefined, options)
  else await registry.create(place.kind, undefined, toRecovered(undefined), options)
  await noteKnownImages(registry)
}

/** Once a name is noted, its absence means that it was removed, and no machine can bring it back. */
export async function noteKnownImages(registry: Registry): Promise<void> {
  const restores = listRestores(registry)
  if (restores.length === 0) return
  const images = listLoadedImages(registry)
  const addImages = (restore: Restore): Restore => {
    const { resumedRevision = Number(registry.feed.revision) } = restore
    const earlier = images.filter((image) => loadRevision(image) <= resumedRevision)
    return { ...restore, resumedRevision, known: [...new Set([...restore.known, ...earlier.map(toNameHash)])] }
  }
  if (isDeepStrictEqual(restores, restores.map(addImages))) return
  const change = (namespace: ApiObject): ApiObject => {
    const value = JSON.stringify(readRestores(namespace).map(addImages))
    const annotations = { ...namespace.metadata.annotations, [RESTORES]: value }
    return { ...namespace, metadata: { ...namespace.metadata, annotations } }
  }
  await registry.update(namespaceLocation(RESTORES_NAMESPACE), change, undefined)
}

function listRestores(registry: Registry): Restore[] {
  const entry = registry.find(namespaceLocation(RESTORES_NAMESPACE))
  return entry ? readRestores(objectOf(entry)) : []
}
