/**
 * The snapshots of loaded images, and how long they are needed. They have neither a `source` nor a `set` tag, so release
 * 0.4.0 does not list or delete them. Pure.
 */
import type { LoadedImage } from '../../../crds/image/loaded-image.ts'
import { shortImageId } from '../../../crds/image/reference.ts'
import type { Snapshot, SnapshotTags } from './snapshots.ts'

/** The only file of a snapshot, which `docker load` accepts. */
export const IMAGE_FILE = 'image.tar'
export const IMAGE_TRIGGER = 'image'

/** The default interval of the server's scheduled backups. */
const REGULAR_INTERVAL_MS = 6 * 3_600_000
const SEPARATOR = '.'
/** An empty tag would be omitted, like that of a server that does not record its images. */
const NO_IMAGES = 'none'

export function imageTags({ metadata, spec }: Readonly<LoadedImage>): SnapshotTags {
  return { image: spec.id, imageName: spec.reference, imageSince: metadata.creationTimestamp ?? undefined }
}

/** The `images` tag of a server's backup. */
export function encodeImageList(images: readonly Readonly<LoadedImage>[]): string {
  const ids = new Set(images.map(({ spec }) => shortImageId(spec.id)))
  return [...ids].join(SEPARATOR) || NO_IMAGES
}

export function findImageSnapshot(snapshots: readonly Snapshot[], id: string): Snapshot | undefined {
  return snapshots.find(({ image, isRewritten }) => image === id && !isRewritten)
}

/**
 * Omits the server's backups that only an image caused, so that deployments do not use up `keepLast`. Each of them also
 * postpones the next scheduled backup, so one per interval takes its place. Both lists are newest first.
 */
export function selectRegularBackups(serverSnapshots: readonly Snapshot[]): Snapshot[] {
  const regular: Snapshot[] = []
  for (const snapshot of serverSnapshots.toReversed()) {
    const gapMs = snapshot.timeMs - (regular.at(-1)?.timeMs ?? 0)
    if (snapshot.trigger !== IMAGE_TRIGGER || gapMs >= REGULAR_INTERVAL_MS) regular.push(snapshot)
  }
  return regular.toReversed()
}

/** The snapshots of the images that neither the fleet nor any backup of its server has a record of. */
export function findExpiredImages(
  imageSnapshots: readonly Snapshot[],
  serverSnapshots: readonly Snapshot[],
  loadedIds: ReadonlySet<string>,
): Snapshot[] {
  const listedIds = new Set(serverSnapshots.flatMap(({ images }) => images?.split(SEPARATOR) ?? []))
  const withoutList = serverSnapshots.filter(({ images }) => images === undefined)
  return imageSnapshots.filter(({ image = '', imageSince = '', timeMs }) => {
    if (loadedIds.has(image) || listedIds.has(shortImageId(image))) return false
    const sinceMs = Date.parse(imageSince) || 0
    if (withoutList.some((server) => server.timeMs >= sinceMs)) return false
    // Otherwise, the first backup that lists the image may still be uploading.
    return serverSnapshots.some((server) => server.timeMs > timeMs)
  })
}
