/** Takes a host away from the site, and judges the outage by what the customer and the database see. */
import { isDeepStrictEqual } from 'node:util'
import { until } from '../../../support/until.ts'
import { HOSTS, type PowerFleet } from '../../power/fleet.ts'
import type { Order } from './client.ts'
import { findPrimary } from './leaders.ts'
import { NAMESPACE, type Site } from './setup.ts'

/** Ten seconds of orders, which reach every proxy and every replica of the application. */
const STEADY_ORDERS = 40
/** Far above the benchmark's targets, and far below the two hours of TCP's keepalive. */
const RECOVERY = { timeoutMs: 240_000 }
const REBOOTS_TIMEOUT_MS = 900_000
const REPLICATION = "SELECT count(*), bool_or(sync_state = 'sync') FROM pg_stat_replication WHERE state = 'streaming'"

export interface Fault {
  readonly name: string
  begin(fleet: PowerFleet, host: string): Promise<void>
  end(fleet: PowerFleet, host: string): Promise<void>
}

export const POWER_CUT: Fault = {
  name: 'power cut',
  async begin(fleet, host) {
    // The cable goes first: the kernel closes the sockets of killed processes, which a host without power cannot do.
    await fleet.hosts.machine(host).cut()
    await fleet.cut([host])
  },
  end: (fleet, host) => fleet.boot([host]),
}

/** The customer and the DNS server can still reach the host. */
export const PARTITION: Fault = {
  name: 'partition',
  begin: (fleet, host) => fleet.hosts.machine(host).isolate(),
  end: (fleet, host) => fleet.hosts.machine(host).heal(),
}

/** Both times count from the start of the fault. */
export interface Outage {
  /** Until orders through the other hosts have stopped failing. */
  readonly ordersMs: number
  /** Until the DNS server no longer has the host's record. */
  readonly recordMs: number
}

export const hasFailed = ({ error }: Order): boolean => error !== undefined

/** The longest time between two acknowledgments. */
export function findLongestPauseMs(orders: readonly Order[]): number {
  const times = orders.flatMap((order) => (hasFailed(order) ? [] : [order.endMs])).sort((a, b) => a - b)
  const startMs = orders[0]?.startMs ?? 0
  return Math.max(...times.map((endMs, index) => endMs - (times[index - 1] ?? startMs)))
}

/** The site's orders are the clock of an observation. */
export async function observeUntil({ client }: Site, endMs: number): Promise<void> {
  await until(() => client.ordersSince(endMs).length > 0, { what: 'more orders', ...RECOVERY })
}

export async function waitForSteadyOrders({ client }: Site): Promise<void> {
  const sinceMs = performance.now()
  const isSteady = (): boolean => {
    const latest = client.ordersSince(sinceMs).slice(-STEADY_ORDERS)
    const failure = latest.findLast(hasFailed)
    if (failure) throw new Error(`${failure.address}: ${failure.error}`)
    return latest.length === STEADY_ORDERS
  }
  await until(isSteady, { what: 'orders succeed', ...RECOVERY })
}

export async function waitForRecords({ fleet, client }: Site, hosts: readonly string[]): Promise<void> {
  const expected = hosts.map((host) => fleet.address(host)).sort()
  const hasRecords = async (): Promise<boolean> => {
    const addresses = await client.resolve()
    if (!isDeepStrictEqual(addresses, expected)) throw new Error(addresses.join(', '))
    return true
  }
  await until(hasRecords, { what: `the records of ${hosts.join(', ')}`, ...RECOVERY })
}

export async function waitForReplication({ fleet }: Site): Promise<void> {
  const isReplicating = async (): Promise<boolean> => {
    const { pod } = await findPrimary(fleet)
    const state = await fleet.kubectl(`exec -q -n ${NAMESPACE} ${pod} -- psql -U postgres -Atc "${REPLICATION}"`)
    return state === '2|t'
  }
  await until(isReplicating, { what: 'two standbys, of which one is synchronous', ...RECOVERY })
}

/** Waits until the site could lose another host. */
export async function waitUntilRedundant(site: Site): Promise<void> {
  await site.fleet.waitUntilBack()
  await waitForRecords(site, HOSTS)
  await waitForReplication(site)
  await waitForSteadyOrders(site)
}

/** Clears the hosts' counts of failures, so that a hold-back does not grow with each fault of a run. */
export async function declareRepaired(fleet: PowerFleet): Promise<void> {
  await fleet.waitUntilBack()
  await fleet.flotilla(`uncordon ${HOSTS.join(' ')}`)
}

/** Resolves when the site works without the host, which stays away. */
export async function loseHost(site: Site, host: string, fault: Fault): Promise<Outage> {
  const { fleet, client } = site
  const others = HOSTS.filter((other) => other !== host)
  const startMs = performance.now()
  await fault.begin(fleet, host)
  await waitForRecords(site, others)
  const recordMs = performance.now() - startMs
  await waitForSteadyOrders(site)

  const orders = client.ordersSince(startMs).filter(({ address }) => address !== fleet.address(host))
  const firstSteady = orders[orders.findLastIndex(hasFailed) + 1] as Order
  return { ordersMs: firstSteady.endMs - startMs, recordMs }
}

export async function rebootAllHosts({ fleet }: Site): Promise<void> {
  const listBoots = () => HOSTS.map((host) => fleet.hosts.machine(host).bootId())
  const firstBoots = listBoots()
  await fleet.apply({ apiVersion: 'flotilla.dev/v1', kind: 'UpdatePolicy', metadata: { name: 'all' }, spec: {} })
  await fleet.flotilla(`reboot ${HOSTS.join(' ')}`)
  const haveRebooted = () => listBoots().every((boot) => boot !== undefined && !firstBoots.includes(boot))
  await until(haveRebooted, { what: 'every host has rebooted', timeoutMs: REBOOTS_TIMEOUT_MS })
}

/** Returns the IDs of the acknowledged orders that the site does not list. */
export async function findLostOrders({ client }: Site): Promise<number[]> {
  const acknowledged = client.ordersSince(0).filter((order) => !hasFailed(order))
  const [address = ''] = await client.resolve()
  const stored = new Set((await client.request(address, 'GET')).split('\n').map(Number))
  return acknowledged.map(({ id }) => id).filter((id) => !stored.has(id))
}
