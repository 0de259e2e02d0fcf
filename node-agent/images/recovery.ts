/** Reads LoadedImages, after returning those that a restored server has lost. Only the server can tell a loss from a removal. */
import type { Logger } from 'pino'
import { LoadedImage } from '../../crds/image/loaded-image.ts'
import { Machine } from '../../crds/machine/machine.ts'
import { isApiError } from '../../lib/client/api-error.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import type { EventRecorder } from '../../lib/controller/events.ts'
import { IMAGE_RECOVERY, type ImageRecord, loadRevision } from '../../lib/domain/images/recovery.ts'
import { fieldEquals } from '../../lib/http/query.ts'
import type { Inventory } from './inventory.ts'

interface RecoveryOptions {
  readonly client: ApiClient
  readonly machineName: string
  readonly events?: Pick<EventRecorder, 'record'>
  readonly log: Logger
  readonly inventory: Inventory
  readonly serialize: (change: () => Promise<void>) => Promise<void>
}

/** Lists all of them, or those with the normalized name `reference`. */
export async function listRecords(
  options: RecoveryOptions,
  reference: string | undefined,
  signal: AbortSignal,
): Promise<readonly LoadedImage[]> {
  const { client, inventory } = options
  const selection = reference === undefined ? {} : { fieldSelector: fieldEquals('spec.reference', reference) }
  const { items } = await client.list(LoadedImage, { ...selection, signal })
  const revisions = new Map(items.map((item) => [item.metadata.name, loadRevision(item)]))
  const newer = inventory
    .list()
    .flatMap(({ records = [] }) => records)
    .filter(({ spec }) => reference === undefined || spec.reference === reference)
    .filter((record) => loadRevision(record) > (revisions.get(record.metadata.name) ?? 0))
  if (newer.length === 0) return items
  for (const record of newer) await offerRecord(options, record, signal)
  // Even if the offers were declined, because another machine's may have been accepted.
  return (await client.list(LoadedImage, { ...selection, signal })).items
}

async function offerRecord(options: RecoveryOptions, record: ImageRecord, signal: AbortSignal): Promise<void> {
  const { client, log } = options
  try {
    await client.post(LoadedImage, record.metadata.name, { subresource: IMAGE_RECOVERY, body: record, signal })
    log.info({ image: record.spec.reference }, 'returned a loaded image to the restored server')
  } catch (error) {
    if (isApiError(error, 422)) return disown(options, record)
    // A server of release 0.5.0 responds with 403.
    if (!isApiError(error, 403, 409)) throw error
  }
}

/** Leaves the image in Docker, like one that a user has built on the machine. */
async function disown(options: RecoveryOptions, { spec }: ImageRecord): Promise<void> {
  const { machineName, inventory, serialize, events, log } = options
  await serialize(() => inventory.replace(inventory.list().filter(({ id }) => id !== spec.id)))
  const message =
    `the restored server cannot verify the image ${spec.reference}, which stays in this machine's Docker; ` +
    'load it again from "docker save", or delete it with "docker rmi"'
  log.warn(message)
  const machine = { apiVersion: Machine.apiVersion, kind: Machine.kind, metadata: { name: machineName } }
  events?.record(machine, { type: 'Warning', reason: 'ImageNotRecovered', message })
}
