/** A customer who resolves the site's name, keeps the answer for its TTL, and places orders without retrying. */
import { send } from '../../../support/ingress/objects.ts'
import { SITE, SiteResolver } from './resolver.ts'

export const ORDER_INTERVAL_MS = 250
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

/** Returns the method and the path of the request with this ID. */
export type Route = (id: number) => readonly [method: string, path: string]

const PLACE_ORDER: Route = (id) => ['POST', `/orders/${id}`]

export class OrderClient implements Disposable {
  readonly #resolver: SiteResolver
  readonly #ca: string
  readonly #nameServer: string
  readonly #route: Route
  readonly #finished: Order[] = []
  /** The start times of the orders in progress, by ID. */
  readonly #pending = new Map<number, number>()
  #lastId = 0
  #timer: NodeJS.Timeout | undefined

  constructor(nameServer: string, ca: string, route = PLACE_ORDER) {
    this.#resolver = new SiteResolver(nameServer)
    this.#nameServer = nameServer
    this.#ca = ca
    this.#route = route
  }

  /** Starts another customer, who reads a page instead of placing orders. */
  startVisitor(path: string): OrderClient {
    const visitor = new OrderClient(this.#nameServer, this.#ca, () => ['GET', path])
    visitor.start()
    return visitor
  }

  start(): void {
    this.#timer = setInterval(() => void this.#placeOrder(), ORDER_INTERVAL_MS)
  }

  stop(): void {
    clearInterval(this.#timer)
  }

  /** Bypasses the cache. */
  resolve(): Promise<string[]> {
    return this.#resolver.resolve()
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

  async #placeOrder(): Promise<void> {
    const id = ++this.#lastId
    const startMs = performance.now()
    let address: string | undefined
    let error: string | undefined
    this.#pending.set(id, startMs)
    try {
      const addresses = await this.#resolver.resolveCached()
      address = addresses[id % addresses.length] as string
      await this.request(address, ...this.#route(id))
    } catch (cause) {
      error = (cause as Error).message.replace(`/${id}`, '')
    }
    this.#pending.delete(id)
    this.#finished.push({ id, address, startMs, endMs: performance.now(), error })
  }

  [Symbol.dispose](): void {
    this.stop()
  }
}
