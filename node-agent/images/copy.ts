/** Copies a loaded image from another machine, through the API server. */

import type { Readable } from 'node:stream'
import type { Logger } from 'pino'
import type { LoadedImage } from '../../crds/image/loaded-image.ts'
import { hasAgentFeature, IMAGE_LAYERS } from '../../crds/machine/agent-features.ts'
import { Machine } from '../../crds/machine/machine.ts'
import { isApiError } from '../../lib/client/api-error.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import { holdsImage, lacksDocker } from '../../lib/domain/images/holders.ts'
import { computeChainIds, readDiffIds } from '../../lib/domain/images/layer-offer.ts'
import { fetchConfig, machineSource, transferImage } from '../../lib/domain/images/transfer.ts'
import { isMachineWritable } from '../../lib/domain/machines/state.ts'
import { DeadlineError, withDeadline } from '../../lib/time/deadline.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import type { Fetched } from './integrity/index.ts'
import { hasLayer, listLocalImages } from './local-layers.ts'
import { type LocalStore, TRANSFER_TIMEOUT_MS } from './local-store.ts'
import { type LoadedArchive, loadPartial } from './partial-load.ts'

interface CopyOptions {
  readonly client: ApiClient
  readonly store: LocalStore
  readonly machineName: string
  readonly isRepair: boolean
  readonly log: Logger
}

interface LayerRequest {
  readonly machine: string
  readonly image: Readonly<LoadedImage>
  /** The number of lowest layers that this machine has. */
  readonly omittedCount: number
}

/** The image has no name yet. */
export interface CopyResult extends Fetched {
  readonly source: string
}

const CONFIG_TIMEOUT_MS = 45_000

/** The API server was reachable, but no machine delivered the image. */
export class NoSourceError extends Error {}

/** Tries each machine that reports the image. */
export async function copyImage(
  image: Readonly<LoadedImage>,
  options: CopyOptions,
  signal: AbortSignal,
): Promise<CopyResult> {
  const { client, machineName } = options
  const { items: machines } = await client.list(Machine, { signal })
  const holders = machines.filter(
    (machine) => machine.metadata.name !== machineName && holdsImage(machine, image.spec.id),
  )
  if (holders.length === 0) throw new NoSourceError('no machine has it any more')
  const failures: string[] = []
  for (const holder of orderSources(holders)) {
    const source = holder.metadata.name
    try {
      const receive = (deadline: AbortSignal): Promise<Fetched> => receiveFrom(holder, image, options, deadline)
      return { source, ...(await withDeadline(signal, TRANSFER_TIMEOUT_MS, receive)) }
    } catch (error) {
      signal.throwIfAborted()
      failures.push(`${source}: ${errorMessage(error)}`)
    }
  }
  throw new NoSourceError(`no machine that has it could send it (${failures.join('; ')})`)
}

/** Healthy machines first, and in random order to spread the load. */
function orderSources(holders: readonly Readonly<Machine>[]): Readonly<Machine>[] {
  const ranked = holders.map((machine) => ({
    machine,
    rank: (isMachineWritable(machine) && !lacksDocker(machine) ? 0 : 1) + Math.random(),
  }))
  return ranked.toSorted((a, b) => a.rank - b.rank).map(({ machine }) => machine)
}

/** Fetches only the missing layers if it can, and otherwise all of them. */
async function receiveFrom(
  holder: Readonly<Machine>,
  image: Readonly<LoadedImage>,
  options: CopyOptions,
  signal: AbortSignal,
): Promise<Fetched> {
  const machine = holder.metadata.name
  if (!options.isRepair && hasAgentFeature(holder, IMAGE_LAYERS)) {
    try {
      const count = (deadline: AbortSignal): Promise<number> => countPresentLayers(machine, image, options, deadline)
      const omittedCount = await withDeadline(signal, scaledTimeout(CONFIG_TIMEOUT_MS), count)
      if (omittedCount > 0) return await receiveLayers({ machine, image, omittedCount }, options, signal)
    } catch (err) {
      const isUnreachable = isApiError(err, 503) || err instanceof DeadlineError
      if (signal.aborted || isUnreachable) throw err
      options.log.info({ err, image: image.spec.reference, source: machine }, 'copying all layers of the image')
    }
  }
  return receiveLayers({ machine, image, omittedCount: 0 }, options, signal)
}

async function countPresentLayers(
  machine: string,
  image: Readonly<LoadedImage>,
  { client, store }: CopyOptions,
  signal: AbortSignal,
): Promise<number> {
  const [config, localImages] = await Promise.all([fetchConfig(client, machine, image, signal), listLocalImages(store)])
  const chainIds = computeChainIds(readDiffIds(config))
  return chainIds.findLastIndex((chainId) => localImages.some((local) => hasLayer(local, chainId))) + 1
}

async function receiveLayers(
  { machine, image, omittedCount }: LayerRequest,
  { client, store }: CopyOptions,
  signal: AbortSignal,
): Promise<Fetched> {
  const source = machineSource(client, machine, image, { format: 'gzip', omit: `${omittedCount}` })
  const consume = async (archive: Readable): Promise<LoadedArchive> =>
    omittedCount > 0 ? loadPartial(store, archive, signal) : { names: await store.engine.load(archive, signal) }
  const { names, reusedLayers } = await transferImage({ id: image.spec.id, omittedCount, source, consume }, signal)
  const [localId] = names
  if (localId === undefined) throw new Error('Docker loaded no image')
  return { localId, reusedLayers }
}
