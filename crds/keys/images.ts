/** The keys of loaded images. */
import { annotation, type KeyDeclaration, label } from './declaration.ts'

export const MAX_IMAGE_SIZE = 'flotilla.dev/max-image-size'
export const MAX_IMAGE_STORAGE = 'flotilla.dev/max-image-storage'
export const WANTED_IMAGES = 'flotilla.dev/wanted-images'
/** The stored ID invalidates the annotation if a writer replaces only the spec. */
export const ORIGINAL_ID = 'flotilla.dev/original-id'
/** The value begins with the image's ID, because an older client keeps the annotation when it loads another build. */
export const SOURCE_DIGESTS = 'flotilla.dev/source-digests'
export const SOURCE_MANIFESTS = 'flotilla.dev/source-manifests'
/** With a label per digest, each load would leave the previous ones behind. */
export const SOURCE_REPOSITORY = 'flotilla.dev/source-repository'
export const RECEIPT = 'flotilla.dev/receipt'
export const RECOVERED = 'flotilla.dev/recovered'

export function declareImageKeys(): KeyDeclaration[] {
  return [
    annotation(
      MAX_IMAGE_SIZE,
      { on: ['Namespace'], writers: ['user'], value: 'text', undo: 'restore', isPublic: true },
      'The limit on the unpacked size of one loaded image, such as `4Gi`.',
    ),
    annotation(
      MAX_IMAGE_STORAGE,
      { on: ['Namespace'], writers: ['user'], value: 'text', undo: 'restore', isPublic: true },
      "The limit on the total size of the namespace's loaded images; `0` forbids loads.",
    ),
    annotation(
      WANTED_IMAGES,
      { on: ['Machine'], writers: ['server'], value: 'list', undo: 'restore' },
      'The LoadedImages that the machine is asked to copy.',
    ),
    annotation(
      ORIGINAL_ID,
      { on: ['LoadedImage'], writers: ['server'], value: 'text', undo: 'none' },
      "`ORIGINAL=STORED`: the image's ID before and after the server added the owner's label.",
    ),
    annotation(
      SOURCE_DIGESTS,
      { on: ['LoadedImage'], writers: ['command'], value: 'list', undo: 'none' },
      "The image's ID, followed by the digests that it had before it was loaded.",
    ),
    annotation(
      SOURCE_MANIFESTS,
      { on: ['LoadedImage'], writers: ['command'], value: 'json', undo: 'none' },
      "The indexes and manifests that lead from the source digests to the image's configuration.",
    ),
    label(
      SOURCE_REPOSITORY,
      { on: ['LoadedImage'], writers: ['command'], value: 'text' },
      'A hash of the repository, which limits the search for a digest.',
    ),
    annotation(
      RECEIPT,
      { on: ['LoadedImage'], writers: ['server'], value: 'text', undo: 'none' },
      '`REVISION.SIGNATURE`: the store revision of the load, signed by the server.',
    ),
    annotation(
      RECOVERED,
      { on: ['LoadedImage'], writers: ['server', 'command'], value: 'time', undo: 'none' },
      "The time of the server's restore, until the image is used or loaded again.",
    ),
  ]
}
