/** Decides which loaded images are still needed, and which machines should copy them. Pure. */
import {
  currentImageStatus,
  isObsolete,
  type LoadedImage,
  type LoadedImageStatus,
} from '../../../crds/image/loaded-image.ts'
import { isComposeBuild } from '../../../crds/image/reference.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { canReceiveCopy, holdsImage, isKeptAfterRestore, isLastingHolder } from '../../../lib/domain/images/holders.ts'
import { isRecovered } from '../../../lib/domain/images/recovery.ts'
import { type ImageUser, nameUsers } from '../../../lib/domain/images/usage.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import { supersedes } from '../../images/limits.ts'

type Image = Readonly<LoadedImage>

const HOUR_MS = 3_600_000
/** How long a generated build is kept for a workload that was never created. */
const NEW_BUILD_MS = 24 * HOUR_MS
/** How long an obsolete image is kept, unless a disk is full. */
const OBSOLETE_MS = HOUR_MS
const MAX_LISTED_USERS = 5

/** `users` are those that name the image. */
export function planStatus(
  image: Image,
  all: readonly Image[],
  users: readonly ImageUser[],
  now: Date,
  machines: readonly Readonly<Machine>[] = [],
): LoadedImageStatus {
  const before = currentImageStatus(image)
  const active = users.filter(({ isRevision }) => !isRevision)
  let usage: LoadedImageStatus['usage']
  if (users.length === 0) usage = classifyUnused(image, all, now)
  else usage = active.length > 0 ? 'InUse' : 'Rollback'
  if (usage === 'Obsolete' && isKeptAfterRestore(image, machines)) usage = 'Unused'
  return {
    usage,
    since: before?.usage === usage ? before.since : now.toISOString(),
    usedBy: nameUsers(active.length > 0 ? active : users).slice(0, MAX_LISTED_USERS),
    ...(before?.backup && { backup: before.backup }),
    observedGeneration: image.metadata.generation ?? 0,
  }
}

/** An image that the user named is an old build only if it has been used, and another tag was loaded after it. */
function classifyUnused(image: Image, all: readonly Image[], now: Date): LoadedImageStatus['usage'] {
  const { usage = 'New', since = now.toISOString() } = currentImageStatus(image) ?? {}
  const isGenerated = isComposeBuild(image.spec)
  if (usage === 'New') return isGenerated && now.getTime() - Date.parse(since) >= NEW_BUILD_MS ? 'Obsolete' : 'New'
  const isSuperseded = all.some((other) => !isRecovered(other) && supersedes(other.spec, image.spec))
  return isGenerated || isSuperseded ? 'Obsolete' : 'Unused'
}

export function isExpired({ usage, since }: LoadedImageStatus, now: Date): boolean {
  return usage === 'Obsolete' && now.getTime() - Date.parse(since) >= OBSOLETE_MS
}

/**
 * The names of the LoadedImages that each machine should copy. All suitable machines are asked, so that one whose copy
 * keeps failing does not hold up the rest.
 */
export function planCopies(images: readonly Image[], machines: readonly Readonly<Machine>[]): Map<string, string[]> {
  const wanted = new Map(machines.map(({ metadata }): [string, string[]] => [metadata.name, []]))
  for (const image of images) {
    const { id, copies } = image.spec
    const holders = machines.filter((machine) => holdsImage(machine, id))
    const hasSource = holders.some(isMachineReady)
    if (isObsolete(image) || !hasSource || holders.filter(isLastingHolder).length >= copies) continue
    for (const machine of machines)
      if (!holders.includes(machine) && canReceiveCopy(machine, image.spec))
        wanted.get(machine.metadata.name)?.push(image.metadata.name)
  }
  return wanted
}
