/** A customer's resolver, which keeps the addresses of the site's name for their TTL. */
import { Resolver } from 'node:dns/promises'

export const SITE = 'shop.example'

export class SiteResolver {
  readonly #resolver = new Resolver({ timeout: 2_000 })
  #cache = { addresses: [] as string[], expiryMs: 0 }

  constructor(nameServer: string) {
    this.#resolver.setServers([nameServer])
  }

  /** Bypasses the cache. */
  async resolve(): Promise<string[]> {
    return (await this.#resolver.resolve4(SITE)).sort()
  }

  async resolveCached(): Promise<string[]> {
    if (performance.now() < this.#cache.expiryMs) return this.#cache.addresses
    const records = await this.#resolver.resolve4(SITE, { ttl: true })
    const expiryMs = performance.now() + (records[0]?.ttl ?? 0) * 1_000
    this.#cache = { addresses: records.map(({ address }) => address), expiryMs }
    return this.#cache.addresses
  }
}
