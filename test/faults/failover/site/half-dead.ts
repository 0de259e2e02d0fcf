/** Faults that leave a host running, and their effect on a customer who resolves the site's name. */
import { setTimeout as delay } from 'node:timers/promises'
import { labNames } from '../../../../bin/lab/names.ts'
import { dropFrames } from '../../../support/lab/lab-network-faults.ts'
import { HOSTS, type PowerFleet } from '../../power/fleet.ts'
import type { Order } from './client.ts'
import { findPrimary, findSynchronousStandby } from './leaders.ts'
import {
  declareRepaired,
  findLongestPauseMs,
  findLostOrders,
  hasFailed,
  observeUntil,
  waitForSteadyOrders,
  waitUntilRedundant,
} from './outage.ts'
import type { Site } from './setup.ts'

export const VICTIMS = ['primary', 'synchronous standby'] as const
export type Victim = (typeof VICTIMS)[number]

interface Target {
  readonly fleet: PowerFleet
  readonly host: string
  /** The host of the other member that takes part in each commit. */
  readonly partner: string
}

type Repair = () => Promise<unknown>

export interface PartialFault {
  readonly name: string
  /** Matches the entry of `status --since` that names the cause. */
  readonly cause: RegExp
  begin(target: Target): Promise<Repair>
}

const FLAP_MS = 10_000
const PAUSE_MS = 60_000
const SMALLER_MTU = 1_280
/** Covers four interruptions of the flapping link, and the end of the pause. */
export const OBSERVATION_MS = 75_000
const ENTRY_START = /^(?= {2}\d\d:\d\d:\d\d )/m

async function drop(fleet: PowerFleet, matches: readonly string[]): Promise<Repair> {
  const names = await labNames(fleet.hosts.dataDir)
  await dropFrames(names, matches)
  return () => dropFrames(names, [])
}

function unplug({ fleet, host }: Target): Promise<Repair> {
  return drop(fleet, [`ip saddr ${fleet.address(host)}`, `ip daddr ${fleet.address(host)}`])
}

async function hangDisk({ fleet, host }: Target): Promise<Repair> {
  await fleet.disk(host).hang()
  return () => fleet.disk(host).thaw()
}

async function makeReadOnly({ fleet, host }: Target): Promise<Repair> {
  await fleet.disk(host).makeReadOnly()
  return async () => {
    await fleet.cut([host])
    await fleet.boot([host])
  }
}

async function flap(target: Target): Promise<Repair> {
  let isRepaired = false
  const run = async (): Promise<void> => {
    while (!isRepaired) {
      const plugIn = await unplug(target)
      await delay(FLAP_MS)
      await plugIn()
      await delay(FLAP_MS)
    }
  }
  const running = run()
  return () => {
    isRepaired = true
    return running
  }
}

/** No ICMP message tells the sender, as behind a misconfigured tunnel. */
function dropLargePackets({ fleet, host }: Target): Promise<Repair> {
  const own = fleet.address(host)
  const all = `{ ${HOSTS.map((name) => fleet.address(name)).join(', ')} }`
  const isLarge = `meta length > ${SMALLER_MTU}`
  return drop(fleet, [`ip saddr ${own} ip daddr ${all} ${isLarge}`, `ip saddr ${all} ip daddr ${own} ${isLarge}`])
}

/** Like a paused VM, the host neither runs nor answers packets. It resumes by itself. */
async function pause(target: Target): Promise<Repair> {
  const machine = target.fleet.hosts.machine(target.host)
  const plugIn = await unplug(target)
  await machine.freeze()
  const resumed = delay(PAUSE_MS).then(machine.thaw).then(plugIn)
  return () => resumed
}

export const DROPPED_UDP: PartialFault = {
  name: 'dropped UDP',
  cause: /allow UDP port/,
  begin: ({ fleet, host }) => drop(fleet, [`ip daddr ${fleet.address(host)} ip protocol udp`]),
}

export const ONE_WAY_LINK: PartialFault = {
  name: 'one-way link',
  cause: /lost its direct link/,
  begin: ({ fleet, host, partner }) =>
    drop(fleet, [`ip saddr ${fleet.address(partner)} ip daddr ${fleet.address(host)}`]),
}

export const FLAPPING_LINK: PartialFault = {
  name: 'flapping link',
  cause: /lost repeatedly|keeps failing|recent failures/,
  begin: flap,
}

export const PARTIAL_FAULTS: readonly PartialFault[] = [
  { name: 'hung disk', cause: /disk.*does not respond/, begin: hangDisk },
  { name: 'read-only disk', cause: /read-only/, begin: makeReadOnly },
  DROPPED_UDP,
  ONE_WAY_LINK,
  FLAPPING_LINK,
  { name: 'smaller MTU', cause: /smaller MTU/, begin: dropLargePackets },
  { name: 'pause of 60 s', cause: /stopped renewing its lease/, begin: pause },
]

export interface Effect {
  readonly host: string
  /** From the start of the fault until no more orders fail, at any address that the name has returned. */
  readonly recoveryMs: number
  /** The longest time without an acknowledged order. */
  readonly pauseMs: number
  readonly failedOrders: number
  readonly lostOrders: readonly number[]
  /** The output of `status --since`, and its entry that names the host and the cause. */
  readonly timeline: string
  readonly cause: string | undefined
}

/** Returns the entry in the output of `status --since` that names the host and the cause of its fault. */
export function findCause(timeline: string, fault: PartialFault, host: string): string | undefined {
  const entries = timeline.split(ENTRY_START).map((entry) => entry.trim().replace(/\s+/g, ' '))
  // The problems of other machines mention the host too.
  const subject = new RegExp(`(machine/|pods of |link to )${host}`)
  return entries.findLast((entry) => subject.test(entry) && fault.cause.test(entry))
}

/** Keeps the fault until the site has recovered by itself. Then repairs the host, as an operator would. */
export async function endureFault(site: Site, fault: PartialFault, victim: Victim): Promise<Effect> {
  const { fleet, client } = site
  await waitUntilRedundant(site)
  const primary = await findPrimary(fleet)
  const standby = await findSynchronousStandby(fleet)
  const [{ host }, partner] = victim === 'primary' ? [primary, standby] : [standby, primary]

  const startMs = performance.now()
  const repair = await fault.begin({ fleet, host, partner: partner.host })
  try {
    await observeUntil(site, startMs + OBSERVATION_MS)
    await waitForSteadyOrders(site)
    const orders = client.ordersSince(startMs)
    const failures = orders.filter(hasFailed)
    const firstSteady = orders[orders.findLastIndex(hasFailed) + 1] as Order
    const recoveryMs = firstSteady.endMs - startMs

    const seconds = Math.ceil((performance.now() - startMs) / 1_000)
    const { output: timeline } = await fleet.shell(`flotilla status --since ${seconds}s`)
    const cause = findCause(timeline, fault, host)
    // An order fits into a small packet, but the list of all orders does not.
    for (const address of await client.resolve()) await client.request(address, 'GET')
    const lostOrders = await findLostOrders(site)
    const pauseMs = findLongestPauseMs(orders)
    return { host, recoveryMs, pauseMs, failedOrders: failures.length, lostOrders, timeline, cause }
  } finally {
    await repair()
    await declareRepaired(fleet)
  }
}
