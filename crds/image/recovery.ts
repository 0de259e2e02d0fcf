/** How a LoadedImage that a restored server has lost returns from a machine. docs/design/loaded-images.md has the reasons. */
import * as z from 'zod'
import type { Metadata } from '../kind/kind.ts'
import type { LoadedImage } from './loaded-image.ts'

/**
 * The subresource to which a machine posts an `ImageRecord`. The server responds with 409 if the record is obsolete, and
 * with 422 if it did not sign it.
 */
export const IMAGE_RECOVERY = 'recovery'
/** LoadedImage annotation, `REVISION.SIGNATURE`: the store revision of the load. The server sets it. */
export const RECEIPT = 'flotilla.dev/receipt'
/** LoadedImage annotation: the time of the server's restore. It is removed when the image is used or loaded again. */
export const RECOVERED = 'flotilla.dev/recovered'
/** An annotation of `RESTORES_NAMESPACE`: the latest `Restore`s, as JSON. */
export const RESTORES = 'flotilla.dev/image-restores'
export const RESTORES_NAMESPACE = 'kube-system'

/** The part of a LoadedImage that a machine stores with the image. */
export interface ImageRecord extends Pick<LoadedImage, 'spec'> {
  readonly metadata: Pick<Metadata, 'name' | 'labels' | 'annotations'>
}

const Restore = z.object({
  time: z.string(),
  /** The loads between these two revisions were lost. */
  backupRevision: z.int(),
  /** Set when the server first runs. */
  resumedRevision: z.int().optional(),
  /** The `toNameHash` of each image from before the restore that the server has had since. */
  known: z.array(z.string()),
})
export type Restore = z.output<typeof Restore>

interface Annotated {
  readonly metadata: Pick<Metadata, 'annotations'>
}

export function readRestores({ metadata }: Annotated): Restore[] {
  try {
    return z.array(Restore).parse(JSON.parse(metadata.annotations?.[RESTORES] ?? '[]'))
  } catch {
    return [] // a damaged annotation is replaced by the next restore
  }
}

/** The latest restore that has lost the write with this store revision. */
export function findRestoreOfRevision(restores: readonly Restore[], revision: number): Restore | undefined {
  return restores.findLast(
    ({ backupRevision, resumedRevision = Number.POSITIVE_INFINITY }) =>
      backupRevision < revision && revision <= resumedRevision,
  )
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
