/** The digests that a fleet-wide image had in its archive or in the user's Docker, before a transfer repacked it. */
import { createHash } from 'node:crypto'
import type { LoadedImage } from '../../../crds/image/loaded-image.ts'
import { normalizeReference, splitReference } from '../../../crds/image/reference.ts'
import { SOURCE_DIGESTS, SOURCE_MANIFESTS, SOURCE_REPOSITORY } from '../../../crds/keys/images.ts'
import { SourceManifestsJson } from '../../../crds/keys/json/images.ts'

export interface SourceDigests {
  /** Those by which a workload can name the image, as in `web@sha256:...`. */
  readonly digests: readonly string[]
  /** The indexes and manifests that lead from these digests to the image's configuration. */
  readonly manifests: readonly string[]
}

export interface DigestedImage {
  /** Normalized. */
  readonly references: readonly string[]
  readonly digests?: readonly string[] | undefined
}

/** An object's annotations are limited to 256 KiB. A manifest with 127 layers, Docker's maximum, has about 30 KiB. */
const MAX_MANIFESTS_BYTES = 192 * 1024

export function toDigestAnnotations(id: string, sources: readonly SourceDigests[]): Record<string, string> {
  const digests = new Set(sources.flatMap((source) => source.digests))
  if (digests.size === 0) return {}
  const manifests = JSON.stringify({ manifests: [...new Set(sources.flatMap((source) => source.manifests))] })
  const fits = Buffer.byteLength(manifests) <= MAX_MANIFESTS_BYTES
  return { [SOURCE_DIGESTS]: [id, ...digests].join(), ...(fits && { [SOURCE_MANIFESTS]: manifests }) }
}

export function toDigestLabels(reference: string, sources: readonly SourceDigests[]): Record<string, string> {
  return sources.some(({ digests }) => digests.length > 0) ? { [SOURCE_REPOSITORY]: hashRepository(reference) } : {}
}

/** The label selector for the LoadedImages that can match this name. See `matchesDigest`. */
export function toDigestSelector(name: string): string {
  const at = name.indexOf('@')
  return at === -1 ? SOURCE_REPOSITORY : `${SOURCE_REPOSITORY}=${hashRepository(name.slice(0, at))}`
}

function hashRepository(name: string): string {
  const { repository } = splitReference(normalizeReference(name))
  return createHash('sha256').update(repository).digest('hex').slice(0, 16)
}

export function readSourceDigests({ metadata, spec }: Readonly<LoadedImage>): string[] {
  const [id, ...digests] = metadata.annotations?.[SOURCE_DIGESTS]?.split(',') ?? []
  return id === spec.id && spec.namespace === undefined ? digests : []
}

/** They may be those of an earlier build, so look them up by digest. */
export function readSourceManifests(image: Readonly<LoadedImage>): Buffer[] {
  const stored = SourceManifestsJson.read(image)
  return (stored?.manifests ?? []).map((manifest) => Buffer.from(manifest))
}

/** Matches `web@DIGEST`, `web:TAG@DIGEST` with any tag, and `DIGEST`, as the containerd store does. */
export function matchesDigest({ references, digests }: DigestedImage, name: string): boolean {
  const at = name.indexOf('@')
  if (!digests?.includes(name.slice(at + 1))) return false
  if (at === -1) return references.length > 0
  const { repository } = splitReference(normalizeReference(name.slice(0, at)))
  return references.some((reference) => splitReference(reference).repository === repository)
}
