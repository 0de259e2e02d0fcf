/** The bounds on the images of a namespace, and the choice of old builds that make room for new ones. Pure. */
import type { LoadedImage, LoadedImageSpec } from '../../crds/image/loaded-image.ts'
import { isComposeBuild, splitReference } from '../../crds/image/reference.ts'
import { MAX_IMAGE_SIZE, MAX_IMAGE_STORAGE } from '../../crds/keys/images.ts'
import { quantityNumber } from '../../crds/kind/quantity.ts'
import { isRecovered } from '../../lib/domain/images/recovery.ts'
import { findImageUsers, type ImageUser } from '../../lib/domain/images/usage.ts'
import { ImageRestrictionError } from '../../lib/domain/server-api/namespace-images.ts'
import { formatBytes } from '../../lib/util/quantities.ts'

export interface ImageLimits {
  readonly namespace: string
  readonly imageBytes: number
  readonly totalBytes: number
}

export interface RoomRequest {
  /** The namespace's images, without those that `incoming` replaces. */
  readonly stored: readonly LoadedImage[]
  readonly incoming: readonly LoadedImageSpec[]
  readonly users: readonly ImageUser[]
  readonly keep: readonly string[]
}

export const LIMIT_SETTINGS = {
  imageBytes: { annotation: MAX_IMAGE_SIZE, initial: '4Gi', scope: 'one image' },
  totalBytes: { annotation: MAX_IMAGE_STORAGE, initial: '16Gi', scope: 'all images' },
} as const
type Limit = keyof typeof LIMIT_SETTINGS

/** Each name is an object that every machine watches. */
const MAX_NAMES = 200
/** The client that has just loaded an image may not have written its workload yet. */
const FRESH_MS = 10 * 60_000

/** Throws if an annotation is invalid. */
export function parseLimits(namespace: string, annotations: Readonly<Record<string, string>> = {}): ImageLimits {
  const parse = (limit: Limit): number => {
    const { annotation, initial } = LIMIT_SETTINGS[limit]
    const bytes = quantityNumber(annotations[annotation] ?? initial)
    if (bytes >= 0) return bytes
    throw new Error(`the annotation ${annotation} of the namespace ${namespace} must be a size, such as ${initial}`)
  }
  return { namespace, imageBytes: parse('imageBytes'), totalBytes: parse('totalBytes') }
}

export function requireWithin(limits: ImageLimits, limit: Limit, bytes: number, subject: string): void {
  if (bytes > limits[limit]) throw new ImageRestrictionError(`${subject} exceeds ${describeLimit(limits, limit)}`)
}

function describeLimit(limits: ImageLimits, limit: Limit): string {
  const { annotation, scope } = LIMIT_SETTINGS[limit]
  const command = `kubectl annotate --overwrite namespace ${limits.namespace} ${annotation}=SIZE`
  return `the namespace's limit of ${formatBytes(limits[limit])} for ${scope}; an administrator can raise it with "${command}"`
}

/** The old builds to remove so that the incoming images fit. Throws if removing all of them is not enough. */
export function planRoom(request: RoomRequest, limits: ImageLimits, now: Date): LoadedImage[] {
  const candidates = listOldBuilds(request, now)
  const removed: LoadedImage[] = []
  for (;;) {
    const remaining = request.stored.filter((image) => !removed.includes(image))
    const specs = [...remaining.map(({ spec }) => spec), ...request.incoming]
    const sizesById = new Map(specs.map(({ id, sizeBytes }) => [id, sizeBytes]))
    const totalBytes = [...sizesById.values()].reduce((sum, size) => sum + size, 0)
    if (totalBytes <= limits.totalBytes && specs.length <= MAX_NAMES) return removed
    const next = candidates.shift()
    if (next === undefined) {
      const limit = specs.length > MAX_NAMES ? `the limit of ${MAX_NAMES} names` : describeLimit(limits, 'totalBytes')
      const subject = `with ${formatBytes(totalBytes)}, the new and the current images together`
      const remedy = `"flotilla image list -n ${limits.namespace}" shows what uses them`
      throw new ImageRestrictionError(`${subject} exceed ${limit}. ${remedy}`)
    }
    removed.push(next)
  }
}

/** Those that nothing needs come before those that a rollback needs, and older ones before newer ones. */
function listOldBuilds({ stored, incoming, users, keep }: RoomRequest, now: Date): LoadedImage[] {
  const removable = stored.filter((image) => !isRecovered(image))
  const all = [...removable.map(({ spec }) => spec), ...incoming]
  const unused: LoadedImage[] = []
  const forRollback: LoadedImage[] = []
  for (const image of removable.toSorted((a, b) => Date.parse(a.spec.loadedAt) - Date.parse(b.spec.loadedAt))) {
    const { spec } = image
    const imageUsers = findImageUsers(spec, users)
    const isOld = isComposeBuild(spec) || all.some((other) => supersedes(other, spec))
    if (!isOld || keep.includes(spec.reference) || imageUsers.some(({ isRevision }) => !isRevision)) continue
    if (imageUsers.length > 0) forRollback.push(image)
    else if (now.getTime() - Date.parse(spec.loadedAt) >= FRESH_MS) unused.push(image)
  }
  return [...unused, ...forRollback]
}

/** Whether `newer` is a later tag of the same repository. */
export function supersedes(newer: LoadedImageSpec, older: LoadedImageSpec): boolean {
  return (
    splitReference(newer.reference).repository === splitReference(older.reference).repository &&
    newer.architecture === older.architecture &&
    Date.parse(newer.loadedAt) > Date.parse(older.loadedAt)
  )
}
