/** Copies a loaded image from another machine, through the API server. */

import type { Readable } from 'node:stream'
import type { LoadedImage } from '../../crds/image/loaded-image.ts'
import { Machine } from '../../crds/machine/machine.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import { holdsImage, lacksDocker } from '../../lib/images/holders.ts'
import { machineSource, transferImage } from '../../lib/images/transfer.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { isMachineWritable } from '../../lib/workloads/machine-state.ts'
import type { Engine } from '../pods/engine.ts'
import { TRANSFER_TIMEOUT_MS } from './local-store.ts'

interface CopyOptions {
  readonly client: ApiClient
  readonly engine: Engine
  readonly machineName: string
}

export interface CopyResult {
  readonly source: string
  /** Docker's ID for the image, which has no name yet. */
  readonly localId: string
}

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
  for (const source of orderSources(holders)) {
    try {
      const receive = (deadline: AbortSignal): Promise<string> => receiveFrom(source, image, options, deadline)
      return { source, localId: await withDeadline(signal, TRANSFER_TIMEOUT_MS, receive) }
    } catch (error) {
      signal.throwIfAborted()
      failures.push(`${source}: ${errorMessage(error)}`)
    }
  }
  throw new NoSourceError(`no machine that has it could send it (${failures.join('; ')})`)
}

/** Healthy machines first, and in random order to spread the load. */
function orderSources(holders: readonly Readonly<Machine>[]): string[] {
  const ranked = holders.map((machine) => ({
    name: machine.metadata.name,
    rank: (isMachineWritable(machine) && !lacksDocker(machine) ? 0 : 1) + Math.random(),
  }))
  return ranked.toSorted((a, b) => a.rank - b.rank).map(({ name }) => name)
}

async function receiveFrom(
  machine: string,
  image: Readonly<LoadedImage>,
  { client, engine }: CopyOptions,
  signal: AbortSignal,
): Promise<string> {
  const source = machineSource(client, machine, image)
  const consume = (archive: Readable): Promise<readonly string[]> => engine.load(archive, signal)
  const [localId] = await transferImage({ id: image.spec.id, source, consume }, signal)
  if (localId === undefined) throw new Error('Docker loaded no image')
  return localId
}
