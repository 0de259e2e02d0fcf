/** The applications' clients. They reach each through the Ingress of a machine, and never repeat a failed request. */
import { setTimeout as delay } from 'node:timers/promises'
import type { SiteResolver } from '../../faults/failover/site/resolver.ts'
import { send } from '../../support/ingress/objects.ts'
import {
  APPLICATIONS,
  type ApplicationName,
  hasRows,
  hostNameOf,
  isStore,
  type NameWithRows,
  SHOP,
} from './applications.ts'
import type { Evidence, Reading } from './evidence.ts'
import type { Fleet } from './fleet.ts'

const REQUEST_TIMEOUT_MS = 15_000
const PAGE_PAUSE_MS = 200
const ROW_PAUSE_MS = 500
const STATUS_PAUSE_MS = 8_000
const SHOWN_CHARACTERS = 80

/** The README's site is the default backend, so a status of 200 alone proves nothing. */
function isOwnResponse(application: ApplicationName, body: string): boolean {
  if (application === SHOP) return /^[\d\n]*$/.test(body)
  if (isStore(application)) return body.endsWith('\nok\n')
  return application === 'site' ? body.startsWith('hello from ') : /^\w+ \d+\n$/.test(body)
}

function pathOf(application: ApplicationName, query: string): string {
  if (application === SHOP) return `/orders/${query}`
  return isStore(application) ? `/cgi-bin/${application}?${query}` : '/'
}

export function parseRows(text: string): number[] {
  return (text.match(/^\d+$/gm) ?? []).map(Number)
}

export class Clients {
  readonly #fleet: Fleet
  readonly #evidence: Evidence
  readonly #resolver: SiteResolver
  readonly #turns = new Map<ApplicationName, number>()
  readonly #nextRows = new Map<ApplicationName, number>()

  constructor(fleet: Fleet, evidence: Evidence, resolver: SiteResolver) {
    this.#fleet = fleet
    this.#evidence = evidence
    this.#resolver = resolver
  }

  /** Returns a page, or the result of a store's health check. Rejects unless the application has answered. */
  async fetch(application: ApplicationName, host?: string): Promise<string> {
    return this.#request(application, host ?? (await this.#nextHost(application)), 'GET', 'health')
  }

  async createShopTable(): Promise<void> {
    await this.#request(SHOP, await this.#nextHost(SHOP), 'PUT', '')
  }

  /** The hosts that the shop's name points to, as its customer has cached them. An unknown one keeps its address. */
  async resolveShop(): Promise<string[]> {
    const addresses = await this.#resolver.resolveCached()
    const machines = this.#fleet.hosts.lab.machines()
    return addresses.map((address) => machines.find((machine) => machine.address === address)?.name ?? address)
  }

  async readRows(store: NameWithRows): Promise<Reading> {
    const fromMs = Date.now()
    const rows = parseRows(await this.#request(store, await this.#nextHost(store), 'GET', ''))
    return { store, fromMs, toMs: Date.now(), rows }
  }

  /** The row that the store's client writes next. */
  nextRow(store: NameWithRows): number {
    return this.#nextRows.get(store) ?? 0
  }

  /** Returns a row that no other caller writes. */
  takeRow(store: NameWithRows): number {
    const row = this.nextRow(store)
    this.#nextRows.set(store, row + 1)
    return row
  }

  /** Requests the pages, writes rows and polls `flotilla status`, until `isOver`. */
  async run(isOver: () => boolean): Promise<void> {
    const repeat = async (pauseMs: number, action: () => Promise<unknown>): Promise<void> => {
      for (; !isOver(); await delay(pauseMs)) await action()
    }
    const pollStatus = async (): Promise<void> => {
      const { output, fromMs, toMs } = await this.#fleet.shell('flotilla status --all')
      this.#evidence.reports.push({ output, fromMs, toMs })
    }
    await Promise.all([
      ...APPLICATIONS.map((name) => repeat(hasRows(name) ? ROW_PAUSE_MS : PAGE_PAUSE_MS, () => this.#record(name))),
      repeat(STATUS_PAUSE_MS, pollStatus),
    ])
  }

  async #record(application: ApplicationName): Promise<void> {
    const row = hasRows(application) ? this.takeRow(application) : undefined
    const fromMs = Date.now()
    let host: string | undefined
    let failure: { error: string } | undefined
    try {
      host = await this.#nextHost(application)
      await this.#request(application, host, row === undefined ? 'GET' : 'POST', String(row))
    } catch (error) {
      failure = { error: (error as Error).message }
    }
    const result = { application, host, fromMs, toMs: Date.now(), ...(row !== undefined && { row }), ...failure }
    this.#evidence.requests.push(result)
  }

  async #nextHost(application: ApplicationName): Promise<string> {
    const { published, members } = this.#fleet
    const listed = published.size > 0 ? published : members.keys()
    const hosts = application === SHOP ? await this.resolveShop() : [...listed]
    const turn = (this.#turns.get(application) ?? 0) + 1
    this.#turns.set(application, turn)
    return hosts[turn % hosts.length] ?? ''
  }

  async #request(application: ApplicationName, host: string, method: string, query: string): Promise<string> {
    const url = `http://${hostNameOf(application)}${pathOf(application, query)}`
    const { address } = this.#fleet.hosts.machine(host)
    const { status, body } = await send(address, url, { method, timeout: REQUEST_TIMEOUT_MS })
    if (status === 200 && isOwnResponse(application, body)) return body
    throw new Error(`status ${status}: ${body.slice(0, SHOWN_CHARACTERS).replaceAll('\n', ' ').trim()}`)
  }
}
