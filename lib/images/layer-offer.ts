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
import { attachImageSession } from '../agent-api/images.ts'
import { captureOutput } from '../client/exec.ts'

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

export const LayerReport = z.object({
  /** The offered chain IDs that the upload may omit. */
  present: z.array(z.string()),
})
export type LayerReport = z.infer<typeof LayerReport>

/** `socket` was opened with the parameter `LAYER_OFFER`. */
export async function offerLayers(socket: WebSocket, offer: LayerOffer, signal: AbortSignal): Promise<LayerReport> {
  const stdin = Readable.from([Buffer.from(JSON.stringify(offer))], { objectMode: false })
  const { stdout } = await captureOutput((output) => attachImageSession(socket, { ...output, stdin }, signal))
  return LayerReport.parse(JSON.parse(stdout))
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
