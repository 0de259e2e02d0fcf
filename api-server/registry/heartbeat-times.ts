/** When each machine's last heartbeat arrived. A Lease has only the machine's own time, and that clock may be wrong. */
import { MACHINE_LEASES } from '../../crds/group.ts'
import type { Entry } from './entry.ts'
import type { KindCache } from './kind-cache.ts'

export interface Arrival {
  readonly atMs: number
  /** False if the heartbeat was already stored when the server loaded its cache, which is then the time. */
  readonly isObserved: boolean
}

const KEY_PREFIX = `${MACHINE_LEASES}/`

export class HeartbeatTimes {
  readonly #arrivalsMs = new WeakMap<Entry, number>()
  #loadedMs = 0

  recordLoad(): void {
    this.#loadedMs = Date.now()
  }

  /** Call it after a change has been applied to the cache. */
  recordChange(cache: KindCache, key: string): void {
    const entry = key.startsWith(KEY_PREFIX) ? cache.entries.get(key) : undefined
    if (entry) this.#arrivalsMs.set(entry, Date.now())
  }

  findArrival(lease: Entry): Arrival {
    const atMs = this.#arrivalsMs.get(lease)
    return { atMs: atMs ?? this.#loadedMs, isObserved: atMs !== undefined }
  }
}
