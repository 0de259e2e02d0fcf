/** Lists and removes the images of a namespace. No response names an object outside it. */
import { isNamespaceReference, toNamespaceReference } from '../../../crds/image/reference.ts'
import { Machine, Namespace } from '../../../crds/index.ts'
import { describeImages, findImages } from '../../../lib/domain/images/listing.ts'
import { describeImageNeed, isUsedOutside } from '../../../lib/domain/images/usage.ts'
import { IMAGES_SUBRESOURCE, type NamespaceImageList } from '../../../lib/domain/server-api/namespace-images.ts'
import { isTrue } from '../../../lib/http/query.ts'
import { badRequest, forbidden, methodNotAllowed, StatusError } from '../../registry/errors.ts'
import { listImageUsers } from '../../registry/image-users.ts'
import { deleteLoadedImages, listLoadedImages } from '../../registry/loaded-images.ts'
import { createRelatedLookup } from '../../registry/related-objects.ts'
import type { Call } from '../call.ts'
import { sendBytes } from '../reply.ts'
import type { ResourceRequest } from '../request.ts'

type ImageCall = Pick<Call, 'registry' | 'target' | 'query' | 'reply'>

export function isNamespaceImages({ kind, subresource }: ResourceRequest): boolean {
  return kind === Namespace && subresource === IMAGES_SUBRESOURCE
}

export async function serveNamespaceImages(call: ImageCall, verb: string): Promise<void> {
  if (verb !== 'get' && verb !== 'delete') throw methodNotAllowed()
  const namespace = call.target.name ?? ''
  const result = verb === 'get' ? await listImages(call, namespace) : await removeImages(call, namespace)
  sendBytes(call.reply, 200, JSON.stringify(result))
}

/** Includes the fleet-wide builds that release 0.4.0 loaded for the namespace's project. */
async function listImages({ registry, query }: ImageCall, namespace: string): Promise<NamespaceImageList> {
  await registry.cacheSync.ensure()
  const machines = createRelatedLookup(registry, undefined).list(Machine) as Machine[]
  const records = listLoadedImages(registry)
  const own = records.filter(({ spec }) => isNamespaceReference(namespace, spec.reference))
  const items = describeImages(own, machines).map((image) => ({
    ...image,
    usedBy: image.usedBy.filter((user) => user.includes(`/${namespace}/`)),
  }))
  const requested = query.get('shared')?.split(',') ?? []
  const shared = records.filter(({ spec }) => spec.namespace === undefined && requested.includes(spec.reference))
  const available = describeImages(shared, machines).filter((image) => image.machines.length > 0)
  return { items, shared: available.map(({ name }) => name) }
}

/** Removes all of the images, or none if one is unknown or needed. Returns their names. */
async function removeImages({ registry, query }: ImageCall, namespace: string): Promise<string[]> {
  const words = query.get('images')?.split(',')
  if (words === undefined) throw badRequest('the parameter "images" must list names or IDs, separated by commas')
  const users = await listImageUsers(registry)
  const own = listLoadedImages(registry).filter(({ spec }) => isNamespaceReference(namespace, spec.reference))
  const selected = words.flatMap((word) => {
    const found = findImages(own, toNamespaceReference(namespace, word), word)
    if (found.length > 0) return found
    const message = `no loaded image is named "${word}"; run "flotilla image list -n ${namespace}"`
    throw new StatusError(404, 'NotFound', message)
  })
  for (const { spec } of selected) {
    if (isUsedOutside(namespace, spec, users))
      throw forbidden(`${spec.reference} is needed outside the namespace; an administrator can remove it without -n`)
    const need = isTrue(query.get('force')) ? undefined : describeImageNeed(spec, users)
    if (need) throw forbidden(`${need}; pass --force to remove it anyway`)
  }
  if (!query.has('dryRun')) await deleteLoadedImages(registry, selected)
  return [...new Set(selected.map(({ spec }) => spec.reference))]
}
