/** `POST loadedimages/NAME/recovery`: a machine returns a record that the server lacks. */
import * as z from 'zod'
import { LoadedImage, type LoadedImageSpec } from '../../../crds/image/loaded-image.ts'
import { IMAGE_RECOVERY } from '../../../lib/domain/images/recovery.ts'
import { recoverImage } from '../../images/recovery.ts'
import { badRequest, methodNotAllowed } from '../../registry/errors.ts'
import { decodeBody, mediaTypeOf } from '../body.ts'
import type { Call } from '../call.ts'
import { SUCCESS } from '../handlers/write.ts'
import { sendStatus } from '../reply.ts'
import type { ResourceRequest } from '../request.ts'

const Strings = z.record(z.string(), z.string())
/** The receipt vouches for the fields of the spec. */
const Offer = z.object({
  metadata: z.object({ labels: Strings, annotations: Strings }),
  spec: z.record(z.string(), z.union([z.string(), z.number()])),
})

export function isImageRecovery({ kind, subresource }: ResourceRequest): boolean {
  return kind === LoadedImage && subresource === IMAGE_RECOVERY
}

export async function serveImageRecovery(
  { registry, target, request, reply }: Pick<Call, 'registry' | 'target' | 'request' | 'reply'>,
  verb: string,
): Promise<void> {
  if (verb !== 'create') throw methodNotAllowed()
  const { value } = await decodeBody(request.body, mediaTypeOf(request.headers['content-type']), LoadedImage.kind)
  const offer = Offer.safeParse(value).data
  if (offer === undefined) throw badRequest('the body must have the labels, annotations and spec of a LoadedImage')
  const metadata = { ...offer.metadata, name: target.name ?? '' }
  await recoverImage(registry, { metadata, spec: offer.spec as LoadedImageSpec })
  sendStatus(reply, { ...SUCCESS, code: 201 })
}
