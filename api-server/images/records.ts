/** The rules for adding LoadedImages to a namespace, whether they are uploaded or reused. */
import type { LoadedImage, LoadedImageSpec } from '../../crds/image/loaded-image.ts'
import { isValidNamespaceReference, toNamespaceReference } from '../../crds/image/reference.ts'
import { Machine } from '../../crds/machine/machine.ts'
import { recordName } from '../../lib/domain/images/record-name.ts'
import { isUsedOutside } from '../../lib/domain/images/usage.ts'
import type { LoadRequest } from '../../lib/domain/server-api/namespace-images.ts'
import { abbreviateList } from '../../lib/util/text.ts'
import { objectOf } from '../registry/entry.ts'
import { listImageUsers } from '../registry/image-users.ts'
import { listLoadedImages } from '../registry/loaded-images.ts'
import { namespaceLocation } from '../registry/namespaces.ts'
import type { Registry } from '../registry/registry.ts'
import { createRelatedLookup } from '../registry/related-objects.ts'
import { type ImageLimits, parseLimits, planRoom } from './limits.ts'

interface RecordPlan {
  readonly removed: readonly LoadedImage[]
  readonly replaced: readonly string[]
}

export function readLimits(registry: Registry, namespace: string): ImageLimits {
  return parseLimits(namespace, objectOf(registry.get(namespaceLocation(namespace))).metadata.annotations)
}

export function qualifyNames<T extends Pick<LoadRequest, 'images'>>(request: T, namespace: string): T {
  const seen = new Set<string>()
  const qualify = (name: string): string => {
    const reference = toNamespaceReference(namespace, name)
    if (!isValidNamespaceReference(reference)) throw new Error(`"${reference}" is not a valid image name`)
    if (seen.has(reference)) throw new Error(`the archive has the name ${reference} twice`)
    seen.add(reference)
    return reference
  }
  return {
    ...request,
    images: request.images.map(({ id, references }) => ({ id, references: references.map(qualify) })),
  }
}

/** Rejects if the images do not fit, or would change what runs outside the namespace. */
export async function planRecords(
  registry: Registry,
  incoming: readonly LoadedImageSpec[],
  limits: ImageLimits,
  keep: readonly string[],
): Promise<RecordPlan> {
  const { namespace } = limits
  const users = await listImageUsers(registry)
  const records = listLoadedImages(registry)
  const replaced: string[] = []
  for (const spec of incoming) {
    const previous = records.find(({ metadata }) => metadata.name === recordName(spec))?.spec
    // A build for another architecture can also take the place of the current one.
    const namesakes = records.map((record) => record.spec).filter(({ reference }) => reference === spec.reference)
    const isShared = [spec, ...namesakes].some((each) => isUsedOutside(namespace, each, users))
    const hasCollision = previous !== undefined && previous.reference !== spec.reference
    if (hasCollision || (isShared && previous?.id !== spec.id))
      throw new Error(`the name ${spec.reference} is in use outside the namespace ${namespace}; choose another tag`)
    if (previous && previous.id !== spec.id) replaced.push(spec.reference)
  }
  const incomingNames = new Set(incoming.map(recordName))
  const stored = records.filter(
    ({ metadata, spec }) => spec.namespace === namespace && !incomingNames.has(metadata.name),
  )
  return { removed: planRoom({ stored, incoming, users, keep }, limits, new Date()), replaced }
}

export function listRemovalWarnings(removed: readonly LoadedImage[]): string[] {
  if (removed.length === 0) return []
  const names = removed.map(({ spec }) => spec.reference)
  return [`old builds were removed to make room, and a rollback cannot use them: ${abbreviateList(names, 5)}`]
}

export function listMachines(registry: Registry): Machine[] {
  return createRelatedLookup(registry, undefined).list(Machine) as Machine[]
}
