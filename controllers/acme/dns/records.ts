/** Publishes and removes the TXT records of DNS-01 challenges. Imported on first use. */

import { getServers } from 'node:dns'
import { forEachConcurrently } from '../../../lib/async/concurrently.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { challengeName, checkNamespace, findZone, type Zone } from '../../../lib/domain/acme/zones.ts'
import { query } from '../../../lib/domain/dns/exchange.ts'
import { openProvider } from '../../../lib/domain/dns/open.ts'
import type { Provider } from '../../../lib/domain/dns/provider.ts'
import { sleep, systemClock } from '../../../lib/time/clock.ts'
import { readCredential } from '../account.ts'
import type { Pending, TxtRecord } from '../pending.ts'

const MAX_CNAMES = 8
const CONCURRENCY = 8
const POLL_MS = 1_000
const PROPAGATION_MS = 120_000
/** The wait for servers that the controller cannot query. The CA may still reach them. */
const UNVERIFIED_MS = 20_000

interface Context {
  readonly client: ApiClient
  readonly zones: readonly Zone[]
  readonly pending: Pending
  readonly signal: AbortSignal
}

type Challenge = { readonly host: string; readonly value: string }

export class ChallengeRecords {
  readonly #context: Context
  readonly #providers = new Map<string, Promise<Provider>>()

  constructor(context: Context) {
    this.#context = context
  }

  /** Resolves once the authoritative servers have the records, because a CA validates only once. */
  async publish(namespace: string, challenges: readonly Challenge[]): Promise<void> {
    const { pending } = this.#context
    const records: TxtRecord[] = []
    await forEachConcurrently(challenges, CONCURRENCY, async ({ host, value }) => {
      records.push({ ...(await this.#locate(namespace, host)), value })
    })
    // Saved first, so that they are removed after a crash.
    const earlier = pending.records.filter(
      (old) => !records.some((one) => one.name === old.name && one.value === old.value),
    )
    await pending.save({ records: [...earlier, ...records] })
    for (const { zone, name, value } of records)
      await (await this.#provider(zone)).update({ add: [{ name, type: 'TXT', value }] })
    const startMs = systemClock.monotonicMs()
    const servers = new Map<string, readonly TxtRecord[]>()
    for (const record of records)
      for (const server of await this.#nameservers(record.zone))
        servers.set(server, [...(servers.get(server) ?? []), record])
    await Promise.all([...servers].map(([server, expected]) => this.#waitFor(server, expected, startMs)))
  }

  /** Forgets the records of zones that are no longer configured. */
  async removeAll(): Promise<void> {
    const { pending, zones } = this.#context
    for (const { zone, name, value } of pending.records)
      if (zones.some((each) => each.name === zone && each.provider !== 'delegated'))
        await (await this.#provider(zone)).update({ remove: [{ name, type: 'TXT', value }] })
    await pending.save({ records: [] })
  }

  /** Follows the CNAME records that delegate the host's challenge. */
  async #locate(namespace: string, host: string): Promise<Omit<TxtRecord, 'value'>> {
    const { zones } = this.#context
    let name = challengeName(host)
    for (let count = 0; count < MAX_CNAMES; count++) {
      const zone = findZone(zones, name)
      if (!zone)
        throw new Error(`the challenge of ${host} is delegated to ${name}; add its zone with "flotilla acme zone set"`)
      const denied = checkNamespace(zones, namespace, [name])
      if (denied !== undefined) throw new Error(denied)
      const target = await this.#findCname(zone, name)
      if (zone.provider === 'delegated') {
        if (!target) throw new Error(`found no CNAME record for ${name}; create one, or check the zone's --nameservers`)
        // A CNAME that comes from a wildcard record is not a delegation, and the TXT record overrides it.
      } else if (!target || target === (await this.#findCname(zone, `_flotilla${name.slice(name.indexOf('.'))}`)))
        return { zone: zone.name, name }
      name = target
    }
    throw new Error(`the CNAME records of the challenge of ${host} form a loop`)
  }

  async #findCname(zone: Zone, name: string): Promise<string | undefined> {
    const ask = async (server: string) => {
      const { rcode, answers = [] } = await query(server, name, 'CNAME', this.#context.signal)
      if (rcode !== 'NOERROR' && rcode !== 'NXDOMAIN') throw new Error(rcode)
      return answers.flatMap((answer) => (answer.type === 'CNAME' ? answer.data.toLowerCase() : []))[0]
    }
    // Without any response, the name is assumed to have no CNAME.
    return await Promise.any((await this.#nameservers(zone.name)).map(ask)).catch(() => undefined)
  }

  async #waitFor(server: string, records: readonly TxtRecord[], startMs: number): Promise<void> {
    const { signal } = this.#context
    for (const { name, value } of records)
      for (;;) {
        const response = await query(server, name, 'TXT', signal).catch(() => undefined)
        if (response?.answers?.some((answer) => answer.type === 'TXT' && String(answer.data) === value)) break
        const elapsedMs = systemClock.monotonicMs() - startMs
        if (!response?.flag_aa && elapsedMs > UNVERIFIED_MS) return
        if (elapsedMs > PROPAGATION_MS)
          throw new Error(
            `the name server ${server} does not have the TXT record ${name} after ${PROPAGATION_MS / 1_000} s; check the zone transfers, or set the zone's --nameservers if the CA sees other servers`,
          )
        await sleep(systemClock, POLL_MS, signal)
        signal.throwIfAborted()
      }
  }

  async #nameservers(name: string): Promise<readonly string[]> {
    const { nameservers, provider } = findZone(this.#context.zones, name) as Zone
    return nameservers ?? (provider === 'delegated' ? getServers() : (await this.#provider(name)).nameservers)
  }

  #provider(name: string): Promise<Provider> {
    const { client, zones, signal } = this.#context
    const zone = findZone(zones, name) as Zone
    const open = (key: string): Promise<Provider> => openProvider(zone, key, signal)
    const provider = this.#providers.get(name) ?? readCredential(client, name, signal).then(open)
    this.#providers.set(name, provider)
    return provider
  }
}
