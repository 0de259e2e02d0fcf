/** Passes the changes of one watch through the conversion webhook, in order. */
import type { Kind } from '../../crds/kind/kind.ts'
import { Change } from './changes.ts'
import type { Entry } from './entry.ts'
import { expired } from './errors.ts'
import type { KindCache } from './kind-cache.ts'
import type { Registry } from './registry.ts'

interface Options {
  readonly namespace?: string | undefined
  readonly failed?: (error: unknown) => void
}

/** A watch whose webhook falls this far behind ends, and its client lists again. */
const MAX_PENDING_BYTES = 32 * 1024 * 1024

export class ChangeConverter {
  readonly #registry: Registry
  readonly #kind: Kind
  readonly #options: Options
  /** Includes the changes that are being converted. */
  readonly #pending: Change[] = []
  #pendingBytes = 0
  #deliver: ((change: Change) => void) | undefined
  #isBusy = false
  #isStopped = false

  constructor(registry: Registry, kind: Kind, options: Options) {
    this.#registry = registry
    this.#kind = kind
    this.#options = options
  }

  /** A bookmark must not pass a change that is still pending. */
  get sentVersion(): bigint {
    const [next] = this.#pending
    return next ? next.version - 1n : this.#registry.feed.revision
  }

  /** Drops the changes in other namespaces. */
  async convert(all: readonly Change[]): Promise<Change[]> {
    const changes = all.filter((change) => this.#isWatched(change))
    const entries = changes.flatMap(({ entry, previous }) => [entry, previous].filter((one) => one !== undefined))
    const converted = await this.#registry.conversion.entries(this.#kind, entries)
    const byEntry = new Map<Entry | undefined, Entry | undefined>(entries.map((entry, at) => [entry, converted[at]]))
    return changes.map(({ version, entry, previous }) => new Change(version, byEntry.get(entry), byEntry.get(previous)))
  }

  /** Queues the cache's changes until `start`. Returns a function that ends the subscription. */
  subscribe(cache: KindCache, end: () => void): () => void {
    const cancel = cache.watchers.add({ deliver: (change) => this.#add(change), end }, undefined)
    return () => {
      this.#isStopped = true
      cancel()
    }
  }

  start(deliver: (change: Change) => void): void {
    this.#deliver = deliver
    void this.#drain()
  }

  #isWatched({ key }: Change): boolean {
    const { namespace } = this.#options
    return namespace === undefined || key.startsWith(`${namespace}/`)
  }

  #add(change: Change): void {
    if (this.#isStopped || !this.#isWatched(change)) return
    this.#pending.push(change)
    this.#pendingBytes += change.sizeBytes
    if (this.#pendingBytes > MAX_PENDING_BYTES) this.#fail(expired('the conversion webhook is too slow for this watch'))
    else void this.#drain()
  }

  async #drain(): Promise<void> {
    if (this.#isBusy || this.#deliver === undefined) return
    this.#isBusy = true
    try {
      while (this.#pending.length > 0 && !this.#isStopped) {
        const count = this.#pending.length
        const converted = await this.convert(this.#pending)
        if (this.#isStopped) return
        for (const change of converted) this.#deliver(change)
        for (const change of this.#pending.splice(0, count)) this.#pendingBytes -= change.sizeBytes
      }
    } catch (error) {
      this.#fail(error)
    } finally {
      this.#isBusy = false
    }
  }

  #fail(error: unknown): void {
    this.#isStopped = true
    this.#options.failed?.(error)
  }
}
