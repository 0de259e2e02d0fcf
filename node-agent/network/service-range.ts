/** Follows the fleet's Service range, and its overlap with this machine's networks. */

import { isIPv4 } from 'node:net'
import { isDeepStrictEqual } from 'node:util'
import type { Logger } from 'pino'
import { Service } from '../../crds/kubernetes/index.ts'
import { parseRange } from '../../crds/subnet/ipv4-range.ts'
import { DEFAULT_SERVICE_RANGE, publishedServiceRange, type ServiceRange } from '../../crds/subnet/service-range.ts'
import type { Subnet } from '../../crds/subnet/subnet.ts'
import type { ApiReader } from '../../lib/client/client.ts'
import { createInformer } from '../../lib/client/informer.ts'
import type { ServerList } from '../../lib/client/server-list.ts'
import { DONE, type Result } from '../../lib/controller/controller.ts'
import { createLoop } from '../../lib/controller/loop.ts'
import { fieldEquals } from '../../lib/http/query.ts'
import { readHostNetworks } from '../../lib/os/host-networks.ts'
import { systemClock } from '../../lib/time/clock.ts'
import { createCacheWriter } from '../cache-writer.ts'
import { type Checkpoint, createCheckpoint } from '../last-known.ts'
import { machineAddresses, planServiceNetwork, type ServiceNetwork, withoutOverlap } from './service-overlap.ts'

export interface ServiceRangeOptions {
  readonly client: ApiReader
  readonly dataDir: string
  readonly servers?: { readonly list: Pick<ServerList, 'inOrder'> } | undefined
  readonly log: Logger
}

export interface ServiceRangeWatcher {
  start(signal: AbortSignal): Promise<void>
  /** The default range until `isKnown`. Keeps its identity while nothing changes. */
  current(): ServiceNetwork
  /** Whether the range has been read from the API server or the checkpoint. */
  isKnown(): boolean
  /** Compares the range with the machine's networks again. */
  refresh(): void
}

const RESYNC_MS = 60_000

export function serviceRangeCheckpoint(dataDir: string): Checkpoint<ServiceRange> {
  return createCheckpoint(dataDir, 'service-range', systemClock.monotonicMs)
}

/** The range changes only when another fleet's backup is restored, or the machine joins another fleet. */
export function watchServiceRange(
  { client, dataDir, servers, log }: ServiceRangeOptions,
  subnets: () => readonly Readonly<Subnet>[],
  onChange: () => void,
): ServiceRangeWatcher {
  const loop = createLoop()
  const fieldSelector = fieldEquals('metadata.name', 'kubernetes')
  const informer = createInformer({
    client,
    kind: Service,
    namespace: 'default',
    fieldSelector,
    onChange: loop.wake,
    log,
  })
  const checkpoint = serviceRangeCheckpoint(dataDir)
  let range: ServiceRange | undefined
  let isKnown = false
  let current = withoutOverlap(DEFAULT_SERVICE_RANGE)
  const refresh = (): void => {
    const serverHosts = servers?.list.inOrder().map(({ host }) => host) ?? []
    const next = planServiceNetwork(range ?? DEFAULT_SERVICE_RANGE, readHostNetworks(), [
      ...serverHosts,
      ...machineAddresses(subnets()),
    ])
    if (isDeepStrictEqual(next, current) && isKnown === (range !== undefined)) return
    current = next
    isKnown = range !== undefined
    onChange()
  }
  const start = async (signal: AbortSignal): Promise<void> => {
    const watching = informer.start(signal)
    let isSynced = false
    void informer.ready.then(() => {
      isSynced = true
      loop.wake()
    })
    range = await checkpoint.read(isComplete)
    const writeCache = createCacheWriter('the Service range', log, signal)
    const sync = async (): Promise<Result> => {
      if (isSynced) range = publishedServiceRange(informer.list()[0]) ?? range ?? DEFAULT_SERVICE_RANGE
      refresh()
      await writeCache(async () => range && checkpoint.save(range, true))
      return DONE
    }
    await loop.run({ sync, resyncMs: RESYNC_MS }, signal)
    await watching
  }
  return { start, refresh, current: () => current, isKnown: () => isKnown }
}

function isComplete({ cidr, range, apiAddress, dnsAddress }: ServiceRange): boolean {
  return isDeepStrictEqual(parseRange(cidr), range) && [apiAddress, dnsAddress].every((address) => isIPv4(address))
}
