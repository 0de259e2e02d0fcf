/** Where the builds of a Compose project go: to its namespace, or to the whole fleet if the server is of release 0.4.0. */

import { hasFeature } from '../../../lib/domain/operations/client/fleet-info.ts'
import {
  type ImageOffer,
  ImageRestrictionError,
  type LoadResult,
  type OfferResult,
} from '../../../lib/domain/server-api/namespace-images.ts'
import type { Session } from '../client/session.ts'
import type { DockerImage } from './docker.ts'
import { withDockerSource } from './docker-source.ts'
import { listFleetImages } from './list.ts'
import {
  listNamespaceImages,
  NOTHING_REUSED,
  offerToNamespace,
  requireNamespaceLoad,
  sendToNamespace,
} from './namespace.ts'
import { requireFleetLoad, sendToFleet } from './send.ts'
import { createTransfer, type Transfer } from './transfer.ts'

interface SendResult extends LoadResult {
  /** How much was sent and skipped. */
  readonly summary: string
}

export interface ProjectStore {
  /** The names that a Ready machine has: the project's own, and at least these of the fleet-wide ones. */
  listAvailable(sharedNames: readonly string[]): Promise<Set<string>>
  /** Rejects if the user may not `send`. */
  requirePermission(): Promise<void>
  /** Names the offered images that the fleet already has. The others must be sent. */
  offer(offer: ImageOffer): Promise<OfferResult>
  /** Rejects unless a machine has received the images. Those in `keep` are not removed to make room. */
  send(images: readonly DockerImage[], platform: string | undefined, keep: readonly string[]): Promise<SendResult>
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
    send: (images, platform, keep) =>
      withDockerSource(session, images, platform, async (source) => {
        const transfer = createTransfer(source)
        const result = isNamespaced
          ? await sendToNamespace(session, transfer, namespace, keep).catch((error: unknown) =>
              retryFleetWide(session, transfer, error),
            )
          : await sendToFleet(session, transfer)
        if (result.loaded.length > 0) return { ...result, summary: transfer.describe() }
        const reasons = [...result.failed, ...result.skipped].map(({ machine, reason }) => `${machine}: ${reason}`)
        throw new Error(['no machine received the image:', ...reasons].join('\n  '))
      }),
  }
}

/** The restrictions of a namespace do not stop a user who may load any image. Otherwise rejects with `refusal`. */
async function retryFleetWide(session: Session, transfer: Transfer, refusal: unknown): Promise<LoadResult> {
  if (!(refusal instanceof ImageRestrictionError)) throw refusal
  await requireFleetLoad(session).catch(() => Promise.reject(refusal))
  const result = await sendToFleet(session, transfer)
  const warning = `the build was loaded for the whole fleet, where any namespace can run it, because ${refusal.message}`
  return { ...result, warnings: [...result.warnings, warning] }
}
