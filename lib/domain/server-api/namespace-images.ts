/**
 * `namespaces/NAME/images`: the loaded images that only the pods of one namespace may run. GET lists them, DELETE
 * removes those in the parameter `images`, and a WebSocket session loads the uncompressed archive on its stdin. A
 * session with the parameter `offer` precedes a load, and finds out what need not be sent.
 */
import * as z from 'zod'
import type { FleetImage } from '../images/listing.ts'

export const IMAGES_SUBRESOURCE = 'images'

export function namespaceImagesPath(namespace: string): string {
  return `/api/v1/namespaces/${encodeURIComponent(namespace)}/${IMAGES_SUBRESOURCE}`
}

export interface NamespaceImageList {
  readonly items: readonly FleetImage[]
  /** Those of the names in the parameter `shared` that are loaded for the whole fleet, and stored on a Ready machine. */
  readonly shared: readonly string[]
}

/** The parameter `request` of a load, as JSON. */
export const LoadRequest = z.object({
  architecture: z.string().regex(/^\w{1,32}$/),
  /** `id` is the digest of a configuration in the archive. The server adds the namespace's prefix to the names. */
  images: z.array(z.object({ id: z.string(), references: z.array(z.string()).min(1).readonly() })).min(1),
  /** Images that the client is about to use, and that must not be removed to make room. */
  keep: z.array(z.string()).readonly().default([]),
  /** For each image that omits layers, the chain ID of the highest one; see lib/domain/images/layer-offer.ts. */
  omitted: z.array(z.string()).readonly().optional(),
})
export type LoadRequest = z.infer<typeof LoadRequest>

/** The parameter `offer`, as JSON: images that the client could send. The server names those that the fleet has. */
export const ImageOffer = LoadRequest.pick({ images: true, keep: true }).extend({ dryRun: z.boolean().default(false) })
export type ImageOffer = z.infer<typeof ImageOffer>

/** The stdout of an offer, as JSON. */
export interface OfferResult {
  /** The offered names that need no upload, with the namespace's prefix. */
  readonly reused: readonly string[]
  readonly warnings: readonly string[]
}

/** The archive breaks a rule that does not apply to fleet-wide images, such as a size limit. */
export class ImageRestrictionError extends Error {}
/** The exit code of a load that has failed with an `ImageRestrictionError`, whose message is on stderr. */
export const RESTRICTION_EXIT_CODE = 2

export interface MachineProblem {
  readonly machine: string
  readonly reason: string
}

/** The stdout of a load, as JSON. */
export interface LoadResult {
  readonly loaded: readonly { readonly machine: string; readonly names: readonly string[] }[]
  /** Machines that cannot run the images, or are down and copy them later. */
  readonly skipped: readonly MachineProblem[]
  readonly failed: readonly MachineProblem[]
  /** The names that stood for another build before. */
  readonly replaced: readonly string[]
  readonly warnings: readonly string[]
}
