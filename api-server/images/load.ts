/** Loads an archive for a namespace: checks it on its way to the machines, and then records its images. */

import { DEFAULT_COPIES, LoadedImage, type LoadedImageSpec } from '../../crds/image/loaded-image.ts'
import { hasAgentFeature, NAMESPACE_IMAGES } from '../../crds/machine/agent-features.ts'
import { Machine } from '../../crds/machine/machine.ts'
import { childController } from '../../lib/async/abort.ts'
import { waitFor } from '../../lib/async/wait-for.ts'
import { holdsImage, lacksDocker } from '../../lib/domain/images/holders.ts'
import { recordName } from '../../lib/domain/images/record-name.ts'
import type { LoadRequest, LoadResult } from '../../lib/domain/server-api/namespace-images.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import { deleteLoadedImages, writeLoadedImage } from '../registry/loaded-images.ts'
import { requireNamespace } from '../registry/namespaces.ts'
import type { Registry } from '../registry/registry.ts'
import { createRelatedLookup } from '../registry/related-objects.ts'
import { checkArchive } from './archive.ts'
import { planUpload } from './base-layers.ts'
import { lockLoads } from './lock.ts'
import { type OpenAgentSocket, openReceivers, requestCopies } from './receivers.ts'
import { listMachines, listRemovalWarnings, planRecords, qualifyNames, readLimits } from './records.ts'

export interface Load {
  readonly namespace: string
  readonly request: LoadRequest
  readonly archive: AsyncIterable<Buffer>
  /** Ignored once the archive is complete, so that no machine keeps an image that is not recorded. */
  readonly disconnected: AbortSignal
}

const CONFIRMATION_TIMEOUT_MS = 30_000
const POLL_MS = 20

/** The caller aborts `signal` afterwards, which closes the sessions of a load that has failed. */
export async function loadForNamespace(
  registry: Registry,
  openSocket: OpenAgentSocket,
  load: Load,
  signal: AbortSignal,
): Promise<LoadResult> {
  const { namespace } = load
  const request = qualifyNames(load.request, namespace)
  const { architecture, keep } = request
  const names = request.images.flatMap(({ references }) => references)
  await using lock = await lockLoads(registry, namespace, load.disconnected)
  requireNamespace(registry, LoadedImage, namespace, names.join())
  const limits = readLimits(registry, namespace)

  const { candidates, copiers, silent, baseSizes } = await planUpload(
    { registry, openSocket, namespace },
    request,
    load.disconnected,
  )
  // A machine that has stopped reading must not keep the lock after the client has given up.
  const sessions = childController(signal)
  const cancel = (): void => sessions.abort()
  load.disconnected.addEventListener('abort', cancel)
  const receivers = await openReceivers(
    openSocket,
    candidates,
    { namespace, isPartial: baseSizes.size > 0 },
    sessions.signal,
  )
  const { images, trailer } = await checkArchive(load.archive, request, limits, receivers.write, baseSizes)
  load.disconnected.removeEventListener('abort', cancel)
  const common = { namespace, architecture, loadedAt: new Date().toISOString(), copies: DEFAULT_COPIES }
  const records = images.flatMap(({ references, originalId, ...image }) =>
    references.map((reference) => ({ originalId, spec: { reference, ...image, ...common } })),
  )
  const specs = records.map(({ spec }) => spec)
  await planRecords(registry, specs, limits, keep)
  const machines = await receivers.finish(trailer)

  // A workload may have been rolled back to an old build while Docker was loading.
  await lock.renew()
  const { removed, replaced } = await planRecords(registry, specs, limits, keep)
  requireNamespace(registry, LoadedImage, namespace, names.join())
  await deleteLoadedImages(registry, removed)
  for (const { spec, originalId } of records) await writeLoadedImage(registry, spec, originalId)

  const confirmed = await awaitConfirmation(registry, machines, specs)
  const unreachable = receivers.unreachable.map(({ machine }) => machine)
  const others = copiers.filter((machine) => !machines.includes(machine) && !unreachable.includes(machine))
  const copying = others.slice(0, DEFAULT_COPIES - machines.length)
  const failedCopies = await requestCopies(openSocket, copying, specs.map(recordName), load.disconnected)
  const copied = copying.filter((name) => !failedCopies.some(({ machine }) => machine === name))
  confirmed.push(...(await awaitConfirmation(registry, copied, specs)))
  const failedLoads = receivers.failed.filter(({ machine }) => !copying.includes(machine))
  const unconfirmed = [...machines, ...copied]
    .filter((machine) => !confirmed.includes(machine))
    .map((machine) => ({ machine, reason: "it received the archive, but has not confirmed the image's ID" }))
  return {
    loaded: confirmed.toSorted().map((machine) => ({ machine, names })),
    skipped: [...receivers.unreachable, ...(confirmed.length < DEFAULT_COPIES ? silent : [])],
    failed: [...failedLoads, ...failedCopies, ...unconfirmed],
    replaced,
    warnings: listWarnings(removed, listMachines(registry)),
  }
}

/** Returns those of the machines that report the images in time. */
async function awaitConfirmation(
  registry: Registry,
  machines: readonly string[],
  specs: readonly LoadedImageSpec[],
): Promise<string[]> {
  const { find } = createRelatedLookup(registry, undefined)
  const hasConfirmed = (name: string): boolean => {
    const machine = find(Machine, name) as Machine | undefined
    return machine !== undefined && specs.every(({ id }) => holdsImage(machine, id))
  }
  const options = { what: 'the machines', timeoutMs: scaledTimeout(CONFIRMATION_TIMEOUT_MS), everyMs: POLL_MS }
  await waitFor(() => machines.every(hasConfirmed) || undefined, options).catch(() => {})
  return machines.filter(hasConfirmed)
}

function listWarnings(removed: readonly LoadedImage[], machines: readonly Machine[]): string[] {
  const warnings = listRemovalWarnings(removed)
  if (machines.some((machine) => !lacksDocker(machine) && !hasAgentFeature(machine, NAMESPACE_IMAGES)))
    warnings.push(
      'some agents are too old to keep other namespaces from running the image by its ID; an administrator must run "flotilla upgrade"',
    )
  return warnings
}
