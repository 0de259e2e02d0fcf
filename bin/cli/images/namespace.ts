/** The images of one namespace. The server checks, distributes and records them. */
import type { Readable } from 'node:stream'
import { shortImageId } from '../../../crds/image/reference.ts'
import { attachImageSession, RESEND_ARCHIVE } from '../../../lib/agent-api/images.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { captureOutput } from '../../../lib/client/exec.ts'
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
} from '../../../lib/server-api/namespace-images.ts'
import { groupBy } from '../../../lib/util/group-by.ts'
import { requireFeature } from '../client/fleet-info.ts'
import { requirePermissions } from '../client/permissions.ts'
import type { Session } from '../client/session.ts'
import type { ArchiveFile } from './archive-file.ts'
import { fleetArchitectures } from './fleet.ts'
import { inspectArchive } from './inspect-archive.ts'
import { requireArchitecture } from './send.ts'
import { sendUntilIntact, showProgress } from './upload.ts'

export const NOTHING_REUSED: OfferResult = { reused: [], warnings: [] }

/** Also reports which of `sharedNames` are available as fleet-wide images. */
export async function listNamespaceImages(
  session: Session,
  namespace: string,
  sharedNames: readonly string[] = [],
): Promise<NamespaceImageList> {
  const { api, signal } = session
  await requireFeature(session, 'NamespaceImages')
  const query = { shared: sharedNames.join() }
  return (await api.request('GET', namespaceImagesPath(namespace), { query, signal })).value as NamespaceImageList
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
  const { value: names } = await api.request('DELETE', namespaceImagesPath(namespace), { query, signal })
  for (const name of names as string[]) await out.line(`${name} removed`)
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

/** Sends the archive once for each architecture. The server does not remove the images in `keep` to make room. */
export async function sendToNamespace(
  session: Session,
  file: ArchiveFile,
  namespace: string,
  keep: readonly string[] = [],
): Promise<LoadResult> {
  const architectures = await fleetArchitectures(session)
  const archive = await inspectArchive(file, architectures, session.signal)
  for (const image of archive.images) {
    requireArchitecture(image, architectures)
    if (image.references.length === 0)
      throw new Error(`the image ${shortImageId(image.id)} has no name; save it with "docker save NAME:TAG"`)
  }
  let sentBytes = 0
  async function* readCounted(): AsyncGenerator<Buffer> {
    sentBytes = 0
    for await (const chunk of file.read()) {
      sentBytes += chunk.length
      yield chunk
    }
  }
  const results: LoadResult[] = []
  // A repeated load does not report again which images the first one replaced or removed.
  const attempts: LoadResult[] = []
  const stopProgress = showProgress(session, () =>
    sentBytes < file.sizeBytes
      ? `sent ${Math.floor((sentBytes / file.sizeBytes) * 100)} %`
      : 'waiting for the machines',
  )
  try {
    for (const [architecture = 'unknown', images] of groupBy(archive.images, (image) => image.architecture)) {
      const request = { architecture, images: images.map(({ id, references }) => ({ id, references })), keep }
      const send = async (): Promise<LoadResult> => {
        const result = await upload(session, namespace, request, archive.decompress(readCounted()))
        attempts.push(result)
        return result
      }
      results.push(await sendUntilIntact(send, hasDamagedCopy))
    }
  } finally {
    stopProgress()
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
function hasDamagedCopy({ failed }: LoadResult): boolean {
  return failed.some(({ reason }) => reason.includes(RESEND_ARCHIVE))
}

async function upload(
  { api, signal }: Session,
  namespace: string,
  request: LoadRequest,
  stdin: Readable,
): Promise<LoadResult> {
  // An interruption during the handshake also fails the stream, which has no reader yet.
  stdin.on('error', () => {})
  try {
    const query = new URLSearchParams({ request: JSON.stringify(request) })
    const socket = await api.openSocket(`${namespaceImagesPath(namespace)}?${query}`, signal)
    const { code, stdout, stderr } = await captureOutput((output) =>
      attachImageSession(socket, { ...output, stdin }, signal),
    )
    if (code === RESTRICTION_EXIT_CODE) throw new ImageRestrictionError(stderr)
    return JSON.parse(stdout)
  } finally {
    stdin.destroy()
  }
}
