/** The loaded images that are kept only because they may be newer than the backup of a restored server. */
import { LoadedImage } from '../../../crds/image/loaded-image.ts'
import { RECOVERED } from '../../../crds/image/recovery.ts'
import { Machine } from '../../../crds/index.ts'
import { isKeptAfterRestore } from '../../../lib/images/holders.ts'
import { groupBy } from '../../../lib/util/group-by.ts'
import { abbreviateList } from '../../../lib/util/text.ts'
import type { View } from '../view.ts'
import type { Warning } from './result.ts'

const MAX_NAMES = 5

/** One warning for each owner, on its first image, because a project can have many builds. */
export function findRecoveredImages(view: View): [Readonly<LoadedImage>, Warning][] {
  const machines = view.unrestricted().list<Machine>(Machine)
  const kept = view.list<LoadedImage>(LoadedImage).filter((image) => isKeptAfterRestore(image, machines))
  const byOwner = groupBy(kept, ({ spec }) => spec.namespace ?? '')
  return [...byOwner.values()].flatMap((images) =>
    images.slice(0, 1).map((first): [Readonly<LoadedImage>, Warning] => [first, toWarning(images)]),
  )
}

function toWarning(images: readonly Readonly<LoadedImage>[]): Warning {
  const names = [...new Set(images.map(({ spec }) => spec.reference))]
  const message =
    `these images may be newer than the backup from which the server was restored: ${abbreviateList(names, MAX_NAMES)}. ` +
    'They are kept until you deploy them again, or delete them with "flotilla image remove NAME"'
  return { reason: 'ImagesRecovered', message, since: images[0]?.metadata.annotations?.[RECOVERED] }
}
