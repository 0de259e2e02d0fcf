/** How a LoadedImage that a restored server has lost returns from a machine. docs/design/loaded-images.md has the reasons. */

import type { LoadedImage } from '../../../crds/image/loaded-image.ts'
import { RECEIPT, RECOVERED } from '../../../crds/keys/images.ts'
import type { Metadata } from '../../../crds/kind/kind.ts'

/**
 * The subresource to which a machine posts an `ImageRecord`. The server responds with 409 if the record is obsolete, and
 * with 422 if it did not sign it.
 */
export const IMAGE_RECOVERY = 'recovery'

/** The part of a LoadedImage that a machine stores with the image. */
export interface ImageRecord extends Pick<LoadedImage, 'spec'> {
  readonly metadata: Pick<Metadata, 'name' | 'labels' | 'annotations'>
}

interface Annotated {
  readonly metadata: Pick<Metadata, 'annotations'>
}

/** 0 for an image that a release up to 0.5.0 recorded. */
export function loadRevision({ metadata }: Annotated): number {
  return Number.parseInt(metadata.annotations?.[RECEIPT] ?? '', 10) || 0
}

export function isRecovered({ metadata }: Annotated): boolean {
  return metadata.annotations?.[RECOVERED] !== undefined
}

/** Omits `RECOVERED`, which the receipt does not cover. */
export function toImageRecord({ metadata, spec }: ImageRecord): ImageRecord {
  const { [RECOVERED]: _recovered, ...annotations } = metadata.annotations ?? {}
  return { metadata: { name: metadata.name, labels: metadata.labels ?? {}, annotations }, spec }
}

/** The name of a LoadedImage ends with a hash of its reference and architecture. */
export function toNameHash({ metadata }: ImageRecord): string {
  return metadata.name.slice(-12)
}
