/** The name of a LoadedImage. */
import { createHash } from 'node:crypto'
import type { LoadedImageSpec } from '../../../crds/image/loaded-image.ts'

const MAX_SLUG_LENGTH = 48

/** The same for every load of a name and architecture. */
export function recordName({
  reference,
  architecture = '',
}: Pick<LoadedImageSpec, 'reference' | 'architecture'>): string {
  const lastPart = reference.slice(reference.lastIndexOf('/') + 1).slice(0, MAX_SLUG_LENGTH)
  const words = lastPart.toLowerCase().match(/[a-z0-9]+/g) ?? []
  const hash = createHash('sha256').update(`${reference} ${architecture}`).digest('hex').slice(0, 12)
  return [...words, hash].join('-')
}
