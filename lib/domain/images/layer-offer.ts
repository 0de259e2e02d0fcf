/**
 * Finds out which layers an upload may omit. A layer is identified by its chain ID, because Docker reuses it only on top
 * of the same layers. An image thus omits its lowest layers: manifest.json still names a file for each, but the archive
 * lacks it. Such an archive is a plain tar in Docker's format, in which each layer may be gzipped.
 *
 * - For a namespace, offer at `namespaces/NAME/images` (an older server responds with 400), and set
 *   `LoadRequest.omitted`. The server supplies the machines.
 * - For the fleet, offer at `machines/NAME/images` of the agents with the feature `IMAGE_LAYERS`, and upload to one of
 *   them with `PARTIAL_LOAD`. Once it reports the recorded images, the others fetch what they lack with `COPY_IMAGE`.
 */

import { createHash } from 'node:crypto'
import { Readable } from 'node:stream'
import type WebSocket from 'ws'
import * as z from 'zod'
import { captureOutput } from '../../client/exec.ts'
import { tryParseObject } from '../../encoding/json.ts'
import { readResponseBody } from '../../http/response-body.ts'
import { attachImageSession } from '../agent-api/images.ts'

/** The parameter that selects the session. The offer is its stdin, because it can exceed the size of a URL. */
export const LAYER_OFFER = 'layers'
/** The failure of a load that the client should repeat with all layers. Clients match this text. */
export const MISSING_LAYERS = 'an omitted layer is no longer available; send the whole image'

export const LayerOffer = z.object({
  /** Of all layers of all images in the upload. */
  chainIds: z.array(z.string()).readonly(),
  architecture: z.string(),
})
export type LayerOffer = z.infer<typeof LayerOffer>

/** What the server adds for a namespace. */
export const MachineLayerOffer = LayerOffer.extend({
  /** Limits the report to the loaded images with these IDs, and to images that were pulled without a login. */
  permittedIds: z.array(z.string()).optional(),
  withSizes: z.boolean().optional(),
})
export type MachineLayerOffer = z.infer<typeof MachineLayerOffer>

const MAX_OFFER_BYTES = 1024 * 1024

export const LayerReport = z.object({
  /** The offered chain IDs that the upload may omit. */
  present: z.array(z.string()),
  /** By chain ID: the unpacked size of a layer together with those below it. */
  sizes: z.record(z.string(), z.int().min(0)).optional(),
})
export type LayerReport = z.infer<typeof LayerReport>

/** `socket` was opened with the parameter `LAYER_OFFER`. */
export async function offerLayers(
  socket: WebSocket,
  offer: MachineLayerOffer,
  signal: AbortSignal,
): Promise<LayerReport> {
  const stdin = Readable.from([Buffer.from(JSON.stringify(offer))], { objectMode: false })
  const { stdout } = await captureOutput((output) => attachImageSession(socket, { ...output, stdin }, signal))
  return LayerReport.parse(JSON.parse(stdout))
}

/** Reads the stdin of the session. */
export async function readLayerOffer<T>(stdin: AsyncIterable<Buffer>, schema: z.ZodType<T>): Promise<T> {
  const body = await readResponseBody(stdin, MAX_OFFER_BYTES, () => new Error('the offer has too many layers'))
  const offer = schema.safeParse(tryParseObject(body.toString())).data
  if (offer === undefined) throw new Error('the offer must list the chain IDs of the layers, and their architecture')
  return offer
}

const RootFs = z.looseObject({ diff_ids: z.array(z.string()) }).refine((rootfs) => hasOneSpelling(rootfs, 'diff_ids'))
const LayeredConfig = z.looseObject({ rootfs: RootFs }).refine((config) => hasOneSpelling(config, 'rootfs'))

/** Docker ignores the case of keys, so it could take the layers from `RootFS`, and never check those in `rootfs`. */
function hasOneSpelling(object: object, key: string): boolean {
  return Object.keys(object).every((other) => other === key || other.toUpperCase() !== key.toUpperCase())
}

/** Empty if the image's configuration is corrupt or ambiguous. */
export function readDiffIds(config: Buffer | string): string[] {
  return LayeredConfig.safeParse(tryParseObject(config.toString())).data?.rootfs.diff_ids ?? []
}

/** `diffIds` are the digests of the uncompressed layers, lowest first. */
export function computeChainIds(diffIds: readonly string[]): string[] {
  const chainIds: string[] = []
  for (const diffId of diffIds) {
    const parent = chainIds.at(-1)
    chainIds.push(parent ? `sha256:${createHash('sha256').update(`${parent} ${diffId}`).digest('hex')}` : diffId)
  }
  return chainIds
}
