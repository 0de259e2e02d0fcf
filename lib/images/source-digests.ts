/**
 * The digests that a fleet-wide image had in its archive or in the user's Docker. A transfer changes the manifest, so the
 * Docker of a machine does not know them.
 */
import type { LoadedImage } from '../../crds/image/loaded-image.ts'

/** The value begins with the image's ID, because an older client keeps the annotation when it loads another build. */
const SOURCE_DIGESTS = 'flotilla.dev/source-digests'

export function toDigestAnnotations(id: string, digests: readonly string[]): Record<string, string> {
  return digests.length > 0 ? { [SOURCE_DIGESTS]: [id, ...new Set(digests)].join() } : {}
}

export function readSourceDigests({ metadata, spec }: Readonly<LoadedImage>): string[] {
  const [id, ...digests] = metadata.annotations?.[SOURCE_DIGESTS]?.split(',') ?? []
  return id === spec.id && spec.namespace === undefined ? digests : []
}
