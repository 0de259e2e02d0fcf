/** A customer who resolves the site's name, keeps the answer for its TTL, and places orders without retrying. */
import { Resolver } from 'node:dns/promises'
import { send } from '../../../support/ingress/objects.ts'

export const SITE = 'shop.example'
const ORDER_INTERVAL_MS = 250
const ORDER_TIMEOUT_MS = 5_000

export interface Order {
  readonly id: number
  /** Undefined if the name did not resolve. */
  readonly address: string | undefined
  readonly startMs: number
  readonly endMs: number
  /** Undefined if the site acknowledged the order. */
  readonly error: string | undefined
}

export class OrderClient implements Disposable {
  readonly #resolver = new Resolver({ timeout: 2_000 })
  readonly #ca: string
  readonly #finished: Order[] = []
  /** The start times of the orders in progress, by ID. */
  readonly #pending = new Map<number, number>()
  #cache = { addresses: [] as string[], expiryMs: 0 }
  #lastId = 0
  #timer: NodeJS.Timeout | undefined

  constructor(nameServer: string, ca: string) {
    this.#resolver.setServers([nameServer])
    this.#ca = ca
  }

  start(): void {
    this.#timer = setInterval(() => void this.#placeOrder(), ORDER_INTERVAL_MS)
  }

  /** Bypasses the cache. */
  async resolve(): Promise<string[]> {
    return (await this.#resolver.resolve4(SITE)).sort()
  }

  /** Rejects unless the response has the status 200. */
  async request(address: string, method: string, path = '/orders'): Promise<string> {
    const options = { method, ca: this.#ca, rejectUnauthorized: true, timeout: ORDER_TIMEOUT_MS }
    const { status, body } = await send(address, `https://${SITE}${path}`, options)
    if (status !== 200) throw new Error(`status ${status}: ${body.split('\n')[0]}`)
    return body
  }

  /** In the order of their start, up to the first one that is still in progress. */
  ordersSince(sinceMs: number): Order[] {
    const firstPendingMs = Math.min(...this.#pending.values())
    const orders = this.#finished.filter(({ startMs }) => startMs >= sinceMs && startMs < firstPendingMs)
    return orders.sort((a, b) => a.id - b.id)
  }

  async #resolveCached(): Promise<string[]> {
    if (performance.now() < this.#cache.expiryMs) return this.#cache.addresses
    const records = await this.#resolver.resolve4(SITE, { ttl: true })
    const expiryMs = performance.now() + (records[0]?.ttl ?? 0) * 1_000
    this.#cache = { addresses: records.map(({ address }) => address), expiryMs }
    return this.#cache.addresses
  }

  async #placeOrder(): Promise<void> {
    const id = ++this.#lastId
    const startMs = performance.now()
    let address: string | undefined
    let error: string | undefined
    this.#pending.set(id, startMs)
    try {
      const addresses = await this.#resolveCached()
      address = addresses[id % addresses.length] as string
      await this.request(address, 'POST', `/orders/${id}`)
    } catch (cause) {
      error = (cause as Error).message.replace(`/${id}`, '')
    }
    this.#pending.delete(id)
    this.#finished.push({ id, address, startMs, endMs: performance.now(), error })
  }

  [Symbol.dispose](): void {
    clearInterval(this.#timer)
  }
}
