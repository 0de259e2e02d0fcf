/** Decides which loaded images to upload to the repository, and which to restore from it. Pure. */
import { currentImageStatus, type LoadedImage, NEEDED_USAGES } from '../../../crds/image/loaded-image.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { canReceiveCopy, canSendImage, selectBuild } from '../../../lib/domain/images/holders.ts'
import { findImageSnapshot } from '../../../lib/domain/restic/images.ts'
import type { Snapshot } from '../../../lib/domain/restic/snapshots.ts'
import { groupBy } from '../../../lib/util/group-by.ts'

type Image = Readonly<LoadedImage>

export interface ImageJob {
  readonly image: Image
  /** The machines that can send the image for an upload, or receive it for a restore. Never empty. */
  readonly machines: readonly string[]
}

export function planUploads(images: readonly Image[], fleet: readonly Readonly<Machine>[]): ImageJob[] {
  const unsaved = selectNeeded(images).filter((image) => readSnapshotID(image) === undefined)
  return toJobs(unsaved, ({ spec }) => fleet.filter((machine) => canSendImage(machine, spec.id)))
}

export function planRestores(images: readonly Image[], fleet: readonly Readonly<Machine>[]): ImageJob[] {
  const isMissing = ({ spec }: Image): boolean => !fleet.some((machine) => canSendImage(machine, spec.id))
  const restorable = selectNeeded(images).filter((image) => readSnapshotID(image) !== undefined && isMissing(image))
  return toJobs(restorable, (image) => {
    // A machine keeps only one build of a name.
    const builds = images.filter(({ spec }) => spec.reference === image.spec.reference)
    return fleet.filter(
      (machine) => canReceiveCopy(machine, image.spec) && selectBuild(builds, machine.status?.architecture) === image,
    )
  })
}

/** Returns the images whose `status.backup` disagrees with the repository's snapshots. */
export function findStaleBackupStatuses(images: readonly Image[], snapshots: readonly Snapshot[]): Image[] {
  return images.filter(
    (image) => currentImageStatus(image) && readSnapshotID(image) !== findImageSnapshot(snapshots, image.spec.id)?.id,
  )
}

export function readSnapshotID(image: Image): string | undefined {
  return currentImageStatus(image)?.backup?.snapshotID
}

/** Most urgent first. */
function selectNeeded(images: readonly Image[]): Image[] {
  return NEEDED_USAGES.flatMap((usage) => images.filter((image) => currentImageStatus(image)?.usage === usage))
}

/** An image with several names gets one job. */
function toJobs(images: readonly Image[], findMachines: (image: Image) => Readonly<Machine>[]): ImageJob[] {
  const jobs = images.map((image) => ({ image, machines: findMachines(image).map(({ metadata }) => metadata.name) }))
  const possible = jobs.filter(({ machines }) => machines.length > 0)
  return [...groupBy(possible, ({ image }) => image.spec.id).values()].flatMap((same) => same.slice(0, 1))
}
