/** Copies the agents' usage to this server, so that it stays visible when a machine is lost or removed. */
import type { Logger } from 'pino'
import * as z from 'zod'
import { forEachConcurrently } from '../../lib/async/concurrently.ts'
import { isIntact, MAX_BLOCK_BYTES, splitBlocks } from '../../lib/domain/usage/block.ts'
import { MINUTE_MS, RETENTION_HOURS } from '../../lib/domain/usage/points.ts'
import type { UsageStore } from '../../lib/domain/usage/store.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import type { BlockList, Peer } from './peers.ts'

/** The agents have recorded a minute this long after its end. */
const OFFSET_MS = 3_000
/** During its first minute, a server is still connecting to the agents. */
const STARTUP_INTERVAL_MS = 5_000
/** What a crash loses is copied again, so saves can be rare. */
const SAVE_INTERVAL_MS = 15 * MINUTE_MS
/** Catching up continues in the next round, so that it does not delay the newest points. */
const CATCH_UP_MS = 30_000
const PEER_CATCH_UP_MS = 5_000
/** Each past hour that an agent changes costs a rewrite of its file. */
const MAX_CHANGED_HOURS = 2
const CONCURRENCY = 8

const Revision = z.int().min(0).max(8e15)
const Export = z.object({
  revisions: z.array(z.tuple([z.int(), Revision])).max(RETENTION_HOURS + 1),
  block: z
    .string()
    .max(2 * MAX_BLOCK_BYTES)
    .optional(),
})

export interface CollectorDeps {
  readonly store: UsageStore
  /** The machines that this server can reach. */
  readonly listMachines: () => readonly string[]
  /** Requests STATS_USAGE, with a timeout. */
  readonly fetchHour: (machine: string, hour: number, signal: AbortSignal) => Promise<unknown>
  readonly log: Pick<Logger, 'debug'>
  /** By machine: the past hours that its agent has and this server lacks. The collector maintains it. */
  readonly missingHours: Map<string, readonly number[]>
}

export interface Peers {
  /** The URLs of the servers. */
  readonly list: () => readonly string[]
  readonly connect: (url: string) => Peer
}

export async function runCollector(deps: CollectorDeps, peers: Peers, signal: AbortSignal): Promise<void> {
  const startedMs = performance.now()
  const delayMs = (): number =>
    performance.now() - startedMs < MINUTE_MS ? STARTUP_INTERVAL_MS : MINUTE_MS - ((Date.now() - OFFSET_MS) % MINUTE_MS)
  let savedMs = startedMs
  let previous: readonly string[] = []
  const checkedPeers = new Set<string>()
  while (await sleep(systemClock, delayMs(), signal)) {
    const answered = await collect(deps, signal)
    const isMachineLost = previous.some((machine) => !answered.has(machine))
    previous = [...answered]
    if (isMachineLost || performance.now() - savedMs >= SAVE_INTERVAL_MS) {
      await deps.store.save()
      savedMs = performance.now()
      checkedPeers.clear()
    }
    for (const url of peers.list().filter((each) => !checkedPeers.has(each))) {
      using peer = peers.connect(url)
      if (await copyFromPeer(deps, peer, answered, signal)) checkedPeers.add(url)
    }
  }
  await deps.store.save()
}

/** Copies the current hour, and then the past hours that differ, newest first. Returns the machines that answered. */
export async function collect(deps: CollectorDeps, signal: AbortSignal): Promise<ReadonlySet<string>> {
  const { store, missingHours } = deps
  const [currentHour = 0, ...pastHours] = store.hours()
  const wanted = new Map<string, ReadonlySet<number>>()
  await forEachConcurrently(deps.listMachines(), CONCURRENCY, async (machine) => {
    const offered = await copyHour(deps, machine, currentHour, signal)
    if (offered) wanted.set(machine, await findOutdatedHours(deps, machine, pastHours, offered))
  })
  const deadlineMs = performance.now() + CATCH_UP_MS
  for (const hour of pastHours) {
    const machines = [...wanted.keys()].filter((machine) => wanted.get(machine)?.has(hour))
    if (machines.length === 0) continue
    await forEachConcurrently(machines, CONCURRENCY, async (machine) => {
      if (!(await copyHour(deps, machine, hour, signal))) wanted.delete(machine)
    })
    if (!(await store.save()) || performance.now() > deadlineMs) break
  }
  for (const [machine, hours] of missingHours) {
    const retained = hours.filter((hour) => pastHours.includes(hour))
    const remaining: number[] = []
    for (const hour of retained) if (!(await store.revisions(hour)).has(machine)) remaining.push(hour)
    if (remaining.length > 0) missingHours.set(machine, remaining)
    else missingHours.delete(machine)
  }
  return new Set(wanted.keys())
}

/**
 * Copies the blocks that this server lacks, and newer ones of the machines that did not answer. Resolves false if the
 * next round must continue.
 */
export async function copyFromPeer(
  { store, log }: Pick<CollectorDeps, 'store' | 'log'>,
  peer: Pick<Peer, 'get'>,
  answered: ReadonlySet<string>,
  signal: AbortSignal,
): Promise<boolean> {
  const deadlineMs = performance.now() + PEER_CATCH_UP_MS
  const retained = new Set(store.hours())
  try {
    const list = (await peer.get({}, signal)) as BlockList
    for (const [hour, offered] of list.filter(([each]) => retained.has(each))) {
      const own = await store.revisions(hour)
      const wanted = offered.filter(([machine, revision]) =>
        answered.has(machine) ? !own.has(machine) : revision > (own.get(machine) ?? 0),
      )
      if (wanted.length === 0) continue
      for (const [machine] of wanted)
        await mergeExport(store, machine, hour, await peer.get({ machine, hour: String(hour) }, signal))
      if (!(await store.save()) || performance.now() > deadlineMs) return false
    }
    return true
  } catch (err) {
    log.debug({ err }, 'failed to copy the usage history from another server')
    return false
  }
}

async function findOutdatedHours(
  { store, missingHours }: CollectorDeps,
  machine: string,
  hours: readonly number[],
  offered: ReadonlyMap<number, number>,
): Promise<Set<number>> {
  const missing: number[] = []
  const changed: number[] = []
  for (const hour of hours.filter((each) => offered.has(each))) {
    const revision = (await store.revisions(hour)).get(machine)
    if (revision === undefined) missing.push(hour)
    else if (revision !== offered.get(hour)) changed.push(hour)
  }
  missingHours.set(machine, missing)
  return new Set([...missing, ...changed.slice(0, MAX_CHANGED_HOURS)])
}

/** Returns the agent's revisions by hour, or undefined on failure. Reports name the machines that lack data. */
async function copyHour(
  { store, fetchHour, log }: CollectorDeps,
  machine: string,
  hour: number,
  signal: AbortSignal,
): Promise<ReadonlyMap<number, number> | undefined> {
  try {
    return await mergeExport(store, machine, hour, await fetchHour(machine, hour, signal))
  } catch (err) {
    log.debug({ err, machine }, 'failed to collect the usage history')
    return undefined
  }
}

/** Returns the sender's revisions by hour. Rejects an invalid export. */
async function mergeExport(
  store: UsageStore,
  machine: string,
  hour: number,
  exported: unknown,
): Promise<ReadonlyMap<number, number>> {
  const response = Export.parse(exported)
  if (response.block !== undefined) {
    const [block] = splitBlocks(Buffer.from(response.block, 'base64'))
    if (block?.machine !== machine || block.hour !== hour || !isIntact(block))
      throw new Error('the block is damaged, or belongs to another machine or hour')
    Revision.parse(block.revision)
    await store.merge(block)
  }
  return new Map(response.revisions)
}
