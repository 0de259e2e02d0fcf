/** The loaded images that are kept only because they may be newer than the backup of a restored server. */
import { LoadedImage } from '../../../crds/image/loaded-image.ts'
import { Machine } from '../../../crds/index.ts'
import { RECOVERED } from '../../../crds/keys/images.ts'
import { isKeptAfterRestore } from '../../../lib/domain/images/holders.ts'
import { groupBy } from '../../../lib/util/group-by.ts'
import { abbreviateList } from '../../../lib/util/text.ts'
import type { View } from '../view.ts'
import type { Warning } from './result.ts'

type Image = Readonly<LoadedImage>

const MAX_NAMES = 5

/** The first one of each owner stands for all of them, because a project can have many builds. */
export function findRecoveredImages(view: View): Image[] {
  return [...groupByOwner(view).values()].flatMap((images) => images.slice(0, 1))
}

export function checkRecoveredImage({ metadata, spec }: Image, view: View): Warning[] {
  const images = groupByOwner(view).get(spec.namespace ?? '') ?? []
  if (!images.some((image) => image.metadata.name === metadata.name)) return []
  const names = [...new Set(images.map((image) => image.spec.reference))]
  const message =
    `these images may be newer than the backup from which the server was restored: ${abbreviateList(names, MAX_NAMES)}. ` +
    'They are kept until you deploy them again, or delete them with "flotilla image remove NAME"'
  const since = metadata.annotations?.[RECOVERED]
  return [{ reason: 'ImagesRecovered', message, since, next: 'flotilla image list' }]
}

function groupByOwner(view: View): ReadonlyMap<string, readonly Image[]> {
  return view.memoize('recovered images', () => {
    const machines = view.unrestricted().list<Machine>(Machine)
    const kept = view.list<LoadedImage>(LoadedImage).filter((image) => isKeptAfterRestore(image, machines))
    return groupBy(kept, ({ spec }) => spec.namespace ?? '')
  })
}
