/** Streams an image from a machine into the repository, and records the repository's images in their status. */
import type { Readable, Writable } from 'node:stream'
import { LoadedImage } from '../../../crds/image/loaded-image.ts'
import { drained } from '../../../lib/async/drained.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { machineSource, transferImage } from '../../../lib/domain/images/transfer.ts'
import { findImageSnapshot, IMAGE_FILE, imageTags } from '../../../lib/domain/restic/images.ts'
import { restic } from '../../../lib/domain/restic/run.ts'
import { listSnapshots, type Snapshot, tagOptions } from '../../../lib/domain/restic/snapshots.ts'
import type { Session } from '../repository/context.ts'
import { findStaleBackupStatuses } from './plan.ts'

export async function uploadImage(image: Readonly<LoadedImage>, machine: string, session: Session): Promise<void> {
  const { client, repository, cacheDir, log, signal } = session
  const { id, reference } = image.spec
  const feed = (input: Writable, feeding: AbortSignal): Promise<void> => {
    // `pipeline` may close the input after a failure, and restic would save the partial archive.
    const consume = async (archive: Readable): Promise<void> => {
      for await (const chunk of archive) if (!input.destroyed && !input.write(chunk)) await drained(input)
    }
    return transferImage({ id, source: machineSource(client, machine, image), consume }, feeding)
  }
  const args = ['backup', '--stdin', '--stdin-filename', IMAGE_FILE, ...tagOptions(imageTags(image))]
  await restic(repository, args, { cacheDir, isBackground: true, feed, onLine: () => {}, signal })
  if (!findImageSnapshot(await refreshStatuses(session), id)) throw new Error('the repository does not list the upload')
  log.info({ image: reference, machine }, 'backed up a loaded image')
}

/** Returns the listing on which the statuses are now based. */
export async function refreshStatuses(session: Session): Promise<Snapshot[]> {
  const { repository, cacheDir, signal } = session
  const snapshots = await listSnapshots(repository, { cacheDir, signal })
  await writeStatuses(snapshots, session)
  return snapshots
}

export async function writeStatuses(
  snapshots: readonly Snapshot[],
  { client, images, signal }: Pick<Session, 'client' | 'images' | 'signal'>,
): Promise<void> {
  for (const { metadata, spec } of findStaleBackupStatuses(images.list(), snapshots)) {
    const snapshot = findImageSnapshot(snapshots, spec.id)
    const backup = snapshot ? { snapshotID: snapshot.id, time: new Date(snapshot.timeMs).toISOString() } : null
    // The name may stand for another build by now. After a conflict, the change that caused it triggers another pass.
    const body = { metadata: { resourceVersion: metadata.resourceVersion }, status: { backup } }
    await client
      .patch(LoadedImage, metadata.name, { type: 'merge', subresource: 'status', body, signal })
      .catch(ignoreApiError(404, 409))
  }
}
