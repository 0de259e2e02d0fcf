/** The images of one namespace. The server checks, distributes and records them. */
import type { Readable } from 'node:stream'
import { shortImageId } from '../../../crds/image/reference.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { captureOutput } from '../../../lib/client/exec.ts'
import { attachImageSession } from '../../../lib/domain/agent-api/images.ts'
import { LAYER_OFFER, type LayerOffer, offerLayers } from '../../../lib/domain/images/layer-offer.ts'
import { requireFeature } from '../../../lib/domain/operations/client/fleet-info.ts'
import { callRoute, type Route } from '../../../lib/domain/operations/client/objects.ts'
import { requirePermissions } from '../../../lib/domain/operations/client/permissions.ts'
import {
  IMAGES_SUBRESOURCE,
  type ImageOffer,
  ImageRestrictionError,
  type LoadRequest,
  type LoadResult,
  type NamespaceImageList,
  namespaceImagesPath,
  type OfferResult,
  RESTRICTION_EXIT_CODE,
} from '../../../lib/domain/server-api/namespace-images.ts'
import { groupBy } from '../../../lib/util/group-by.ts'
import type { Session } from '../client/session.ts'
import { fleetArchitectures } from './fleet.ts'
import { requireBuilds } from './source.ts'
import { listChainIds, planUpload, sendUntilIntact, showProgress, type Transfer, type UploadPlan } from './transfer.ts'

export const NOTHING_REUSED: OfferResult = { reused: [], warnings: [] }

function listImagesRoute(namespace: string): Route<NamespaceImageList> {
  return { method: 'GET', path: namespaceImagesPath(namespace) }
}

/** The result has the names of the removed images. */
function removeImagesRoute(namespace: string): Route<readonly string[]> {
  return { method: 'DELETE', path: namespaceImagesPath(namespace) }
}

/** Also reports which of `sharedNames` are available as fleet-wide images. */
export async function listNamespaceImages(
  session: Session,
  namespace: string,
  sharedNames: readonly string[] = [],
): Promise<NamespaceImageList> {
  const { api, signal } = session
  await requireFeature(session, 'NamespaceImages')
  const query = { shared: sharedNames.join() }
  return await callRoute(api, listImagesRoute(namespace), { query, signal })
}

export async function removeNamespaceImages(
  session: Session,
  namespace: string,
  words: readonly string[],
  force: boolean,
): Promise<void> {
  const { api, out, signal } = session
  await requireFeature(session, 'NamespaceImages')
  const query = { images: words.join(), force: String(force) }
  const names = await callRoute(api, removeImagesRoute(namespace), { query, signal })
  for (const name of names) await out.line(`${name} removed`)
}

export async function requireNamespaceLoad(session: Session, namespace: string): Promise<void> {
  await requireFeature(session, 'NamespaceImages')
  const permission = { verb: 'create', resource: 'namespaces', subresource: IMAGES_SUBRESOURCE }
  await requirePermissions(session, [{ ...permission, namespace, name: namespace }])
}

/** Has the server assign the offered names to images that the fleet already has. */
export async function offerToNamespace(
  { api, signal }: Session,
  namespace: string,
  offer: ImageOffer,
): Promise<OfferResult> {
  const query = new URLSearchParams({ offer: JSON.stringify(offer) })
  // A server that predates offers responds with 400.
  const socket = await api.openSocket(`${namespaceImagesPath(namespace)}?${query}`, signal).catch(ignoreApiError(400))
  if (socket === undefined) return NOTHING_REUSED
  const { code, stdout } = await captureOutput((output) => attachImageSession(socket, output, signal))
  // The upload reports an exceeded limit, or loads an administrator's image for the whole fleet.
  return code === RESTRICTION_EXIT_CODE ? NOTHING_REUSED : JSON.parse(stdout)
}

/** Sends one archive for each architecture. The server does not remove the images in `keep` to make room. */
export async function sendToNamespace(
  session: Session,
  transfer: Transfer,
  namespace: string,
  keep: readonly string[] = [],
): Promise<LoadResult> {
  const needed = requireBuilds(transfer.source, await fleetArchitectures(session))
  const unnamed = needed.find(({ references }) => references.length === 0)
  if (unnamed) throw new Error(`the image ${shortImageId(unnamed.id)} has no name; save it with "docker save NAME:TAG"`)
  const results: LoadResult[] = []
  // A repeated load does not report again which images the first one replaced or removed.
  const attempts: LoadResult[] = []
  using _progress = showProgress(session, transfer)
  for (const [architecture = 'unknown', builds] of groupBy(needed, (build) => build.architecture)) {
    const images = builds.map(({ id, references }) => ({ id, references }))
    const send = async (plan: UploadPlan): Promise<LoadResult> => {
      const request = { architecture, images, keep, omitted: plan.omitted }
      const result = await transfer.send(plan, (archive) => upload(session, namespace, request, archive))
      attempts.push(result)
      return result
    }
    const present = await findPresentLayers(session, namespace, { architecture, chainIds: listChainIds(builds) })
    results.push(await sendUntilIntact(planUpload(builds, present), send, listFailures))
  }
  return {
    loaded: results.flatMap(({ loaded }) => loaded),
    skipped: results.flatMap(({ skipped }) => skipped),
    failed: results.flatMap(({ failed }) => failed),
    replaced: [...new Set(attempts.flatMap(({ replaced }) => replaced))],
    warnings: [...new Set(attempts.flatMap(({ warnings }) => warnings))],
  }
}

/** A load succeeds if any machine has received it, even if another one needs the archive again. */
function listFailures({ failed }: LoadResult): string[] {
  return failed.map(({ reason }) => reason)
}

/** Finds none if the offer fails, as on an older server. If the cause also prevents the load, the upload reports it. */
async function findPresentLayers({ api, signal }: Session, namespace: string, offer: LayerOffer): Promise<string[]> {
  try {
    const socket = await api.openSocket(`${namespaceImagesPath(namespace)}?${LAYER_OFFER}=true`, signal)
    return (await offerLayers(socket, offer, signal)).present
  } catch {
    signal.throwIfAborted()
    return []
  }
}

async function upload(
  { api, signal }: Session,
  namespace: string,
  request: LoadRequest,
  stdin: Readable,
): Promise<LoadResult> {
  const query = new URLSearchParams({ request: JSON.stringify(request) })
  const socket = await api.openSocket(`${namespaceImagesPath(namespace)}?${query}`, signal)
  const { code, stdout, stderr } = await captureOutput((output) =>
    attachImageSession(socket, { ...output, stdin }, signal),
  )
  if (code === RESTRICTION_EXIT_CODE) throw new ImageRestrictionError(stderr)
  return JSON.parse(stdout)
}
