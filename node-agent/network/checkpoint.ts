/** Decides when the Subnets are saved for a boot without a server. */
import type { Logger } from 'pino'
import type { Subnet } from '../../crds/subnet/subnet.ts'
import { formatBackend } from '../../lib/domain/network/backend.ts'
import type { Network } from '../../lib/domain/network/subnet-network.ts'
import { type CacheWriter, createCacheWriter } from '../cache-writer.ts'
import type { Checkpoint } from '../last-known.ts'

interface Deps {
  readonly checkpoint: Checkpoint<readonly Readonly<Subnet>[]>
  readonly subnets: () => readonly Readonly<Subnet>[]
  readonly log: Logger
}

/** In a larger fleet, leases change too often to checkpoint each change. */
const MAX_LEASES_FOR_PROMPT_CHECKPOINT = 100

/** The returned function never rejects. */
export function createCheckpointSaver(
  { checkpoint, subnets, log }: Deps,
  isInNetwork: () => boolean,
): (network: Network, leaseCount: number, signal: AbortSignal) => Promise<void> {
  let writeCache: CacheWriter | undefined
  let savedSettings: string | undefined
  return ({ root, backend }, leaseCount, signal) => {
    // After a crash without a server, a stale checkpoint would restore plain text or a revoked key.
    const settings = `${root.metadata.generation} ${formatBackend(backend)}`
    const hasKeys = backend.type === 'wireguard' && leaseCount <= MAX_LEASES_FOR_PROMPT_CHECKPOINT
    writeCache ??= createCacheWriter('Subnets', log, signal)
    return writeCache(async () => {
      if (!isInNetwork()) return
      await checkpoint.save(subnets(), hasKeys || settings !== savedSettings)
      savedSettings = settings
    })
  }
}
