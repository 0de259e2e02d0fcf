/** Where the builds of a Compose project go: to its namespace, or to the whole fleet if the server is of release 0.4.0. */
import type { Readable } from 'node:stream'
import {
  type ImageOffer,
  ImageRestrictionError,
  type LoadResult,
  type OfferResult,
} from '../../../lib/server-api/namespace-images.ts'
import { hasFeature } from '../client/fleet-info.ts'
import type { Session } from '../client/session.ts'
import { type ArchiveFile, spoolArchive } from './archive-file.ts'
import { listFleetImages } from './list.ts'
import {
  listNamespaceImages,
  NOTHING_REUSED,
  offerToNamespace,
  requireNamespaceLoad,
  sendToNamespace,
} from './namespace.ts'
import { requireFleetLoad, sendArchiveFile } from './send.ts'

export interface ProjectStore {
  /** The names that a Ready machine has: the project's own, and at least these of the fleet-wide ones. */
  listAvailable(sharedNames: readonly string[]): Promise<Set<string>>
  /** Rejects if the user may not `send`. */
  requirePermission(): Promise<void>
  /** Names the offered images that the fleet already has. The others must be sent. */
  offer(offer: ImageOffer): Promise<OfferResult>
  /** Rejects unless a machine has received the archive. The images in `keep` are not removed to make room. */
  send(archive: Readable, keep: readonly string[]): Promise<LoadResult>
}

export async function openProjectStore(session: Session, namespace: string): Promise<ProjectStore> {
  const isNamespaced = await hasFeature(session, 'NamespaceImages')
  return {
    listAvailable: async (sharedNames) => {
      const { items, shared } = isNamespaced
        ? await listNamespaceImages(session, namespace, sharedNames)
        : { items: await listFleetImages(session), shared: [] }
      const stored = items.filter(({ machines }) => machines.length > 0)
      return new Set([...stored.map(({ name }) => name), ...shared])
    },
    requirePermission: () => (isNamespaced ? requireNamespaceLoad(session, namespace) : requireFleetLoad(session)),
    offer: async (offer) => (isNamespaced ? offerToNamespace(session, namespace, offer) : NOTHING_REUSED),
    send: async (archive, keep) => {
      await using file = await spoolArchive(session, archive)
      const result = isNamespaced
        ? await sendToNamespace(session, file, namespace, keep).catch((error: unknown) =>
            retryFleetWide(session, file, error),
          )
        : await sendArchiveFile(session, file)
      if (result.loaded.length > 0) return result
      const reasons = [...result.failed, ...result.skipped].map(({ machine, reason }) => `${machine}: ${reason}`)
      throw new Error(['no machine received the image:', ...reasons].join('\n  '))
    },
  }
}

/** The restrictions of a namespace do not stop a user who may load any image. Otherwise rejects with `refusal`. */
async function retryFleetWide(session: Session, file: ArchiveFile, refusal: unknown): Promise<LoadResult> {
  if (!(refusal instanceof ImageRestrictionError)) throw refusal
  await requireFleetLoad(session).catch(() => Promise.reject(refusal))
  const result = await sendArchiveFile(session, file)
  const warning = `the build was loaded for the whole fleet, where any namespace can run it, because ${refusal.message}`
  return { ...result, warnings: [...result.warnings, warning] }
}
