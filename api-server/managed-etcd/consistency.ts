/**
 * Compares the members at startup, periodically and on request, and isolates one that the majority contradicts. A
 * single member is compared with its own earlier state.
 *
 * etcd's own checks use the same hashes, but their flags stay off: the periodic check raises an alarm that stops the
 * writes of all members, and the initial check stops whichever member starts later, even the intact one.
 */
import { setTimeout as delay } from 'node:timers/promises'
import type { Logger } from 'pino'
import { limiter } from '../../lib/async/limiter.ts'
import type { Result } from '../../lib/controller/controller.ts'
import { createLoop } from '../../lib/controller/loop.ts'
import { unavailable } from '../registry/errors.ts'
import { createClusterClient, type EtcdCluster, type Member } from '../store/etcd/cluster.ts'
import type { EtcdTls } from '../store/etcd/endpoint.ts'
import { type Comparison, compareMembers, NOT_COMPARED } from './comparison.ts'
import { describeDifference, type Verdict } from './consistency-plan.ts'
import { DIFFERS_FROM_EARLIER, type SelfComparison } from './self-comparison.ts'

interface ConsistencyDeps {
  /** The local member's name. */
  readonly name: string
  readonly urls: () => readonly string[]
  readonly tls: EtcdTls
  readonly selfComparison: SelfComparison
  /** Receives the client URLs that the store must not use, whenever they change. */
  readonly onDamagedUrls: (urls: readonly string[]) => void
  /** Stops the local member for good. */
  readonly onOwnDamage: (cause: string) => Promise<void>
  readonly log: Logger
}

/** The cause that is recorded in the data directory of a member that the majority contradicts. */
export const DIFFERS_FROM_MAJORITY = 'it differs from the data of the other members'

const INTERVAL_MS = 60_000
/** While members differ, or the local one has not been confirmed. */
const RECHECK_MS = 5_000
/** A member applies no writes while it hashes, so a large database is compared less often. */
const PAUSE_PER_HASH_TIME = { settled: 200, unsettled: 10, maxMs: 600_000 }
/** How long a start waits for a comparison that the other members do not answer. */
const STARTUP = { timeoutMs: 30_000, pollMs: 500 }
const STATE_TIMEOUT_MS = 1_500
/** A busy store compacts every ten seconds, which is too often for a slower hash. */
const MAX_HASH_MS_AT_COMPACTION = 100

export class ConsistencyCheck {
  readonly #deps: ConsistencyDeps
  readonly #signal: AbortSignal
  readonly #loop = createLoop()
  readonly #oneAtATime = limiter(1)
  readonly #distrusted = new Set<string>()
  #queued: Promise<Verdict> | undefined
  #last: Comparison = NOT_COMPARED
  #damagedUrls: readonly string[] = []

  constructor(deps: ConsistencyDeps, signal: AbortSignal) {
    this.#deps = deps
    this.#signal = signal
  }

  get verdict(): Verdict {
    return this.#last
  }

  get isOwnDamaged(): boolean {
    return this.#last.damaged.includes(this.#deps.name)
  }

  /** Runs a comparison that starts after this call. Concurrent callers share it. Never rejects. */
  async check(): Promise<Verdict> {
    const verdict = await this.#enqueue()
    if (describeDifference(verdict) !== undefined) this.#loop.wake()
    return verdict
  }

  /** Brings the next periodic comparison forward. */
  wake(): void {
    this.#loop.wake()
  }

  /** A compaction invalidates a single member's earlier hash, so that is verified before it and replaced after it. */
  async aroundCompaction(compact: () => Promise<void>): Promise<void> {
    const { voterCount, hashMs } = this.#last
    if (voterCount !== 1 || hashMs > MAX_HASH_MS_AT_COMPACTION) return compact()
    await this.#enqueue()
    await compact()
    await this.#enqueue()
  }

  /**
   * Checks a cluster's only member for damage before it stops, and takes the hash for its next start to compare.
   * Call after the constructor's signal has aborted.
   */
  checkAtStop(signal: AbortSignal): Promise<void> {
    const { selfComparison, onOwnDamage } = this.#deps
    return this.#oneAtATime(async () => {
      if (selfComparison.hasBaseline && (await selfComparison.hasChanged(signal)))
        await onOwnDamage(DIFFERS_FROM_EARLIER)
    })
  }

  /** Call before the data is copied. Rejects if the copy could come from a damaged member. */
  async requireIntactSource(): Promise<void> {
    const verdict = await this.check()
    if (verdict.disputed.length > 0 || this.isOwnDamaged)
      throw unavailable(`cannot copy the store: ${describeDifference(verdict)}`)
  }

  /**
   * Waits for a verdict on the local member. While it differs from another member, it waits for the missing one without
   * a limit, because one update through a damaged member would copy the wrong value to all.
   */
  async checkAtStartup(signal: AbortSignal): Promise<void> {
    const deadlineMs = performance.now() + STARTUP.timeoutMs
    while (performance.now() < deadlineMs || this.#last.disputed.includes(this.#deps.name)) {
      const { intact, disputed, voterCount } = await this.#enqueue()
      const isTie = disputed.length > 0 && disputed.length === voterCount
      if (intact.includes(this.#deps.name) || this.isOwnDamaged || isTie) return
      await delay(disputed.length > 0 ? RECHECK_MS : STARTUP.pollMs, undefined, { signal })
    }
  }

  /** Resolves when the constructor's signal has aborted. */
  run(): Promise<void> {
    const sync = async (): Promise<Result> => {
      await this.#enqueue()
      return { requeueAfterMs: this.#pauseMs() }
    }
    return this.#loop.run({ sync, initialDelayMs: this.#pauseMs() }, this.#signal)
  }

  #pauseMs(): number {
    const { intact, damaged, hashMs } = this.#last
    const { settled, unsettled, maxMs } = PAUSE_PER_HASH_TIME
    const isSettled = intact.includes(this.#deps.name) && damaged.length === 0
    const pauseMs = isSettled ? Math.max(INTERVAL_MS, hashMs * settled) : Math.max(RECHECK_MS, hashMs * unsettled)
    return Math.min(pauseMs, maxMs)
  }

  #enqueue(): Promise<Verdict> {
    this.#queued ??= this.#oneAtATime(async () => {
      this.#queued = undefined
      if (!this.isOwnDamaged) await this.#compareAndIsolate()
      return this.#last
    })
    return this.#queued
  }

  async #compareAndIsolate(): Promise<void> {
    const { urls, tls, log, onOwnDamage } = this.#deps
    const cluster = createClusterClient(urls(), tls)
    try {
      const members = await cluster.members(this.#signal)
      this.#record(await this.#compare(members), members)
      const { intact, damaged } = this.#last
      if (damaged.length > 0) await this.#moveLeadership(cluster, members)
      else if (intact.length > 0) await this.#clearAlarms(cluster)
    } catch (err) {
      log.debug({ err }, 'the comparison of the etcd members did not finish')
    } finally {
      cluster.close()
    }
    if (this.isOwnDamaged) await onOwnDamage(this.#last.voterCount === 1 ? DIFFERS_FROM_EARLIER : DIFFERS_FROM_MAJORITY)
  }

  async #compare(members: readonly Member[]): Promise<Comparison> {
    const { name, tls, selfComparison } = this.#deps
    const comparison = await compareMembers(members, tls, this.#signal)
    const isOnlyVoter = comparison.voterCount === 1 && comparison.intact.includes(name)
    if (!isOnlyVoter) {
      selfComparison.reset()
      return comparison
    }
    const startMs = performance.now()
    if (await selfComparison.hasChanged(this.#signal)) return { ...comparison, intact: [], damaged: [name] }
    return { ...comparison, hashMs: performance.now() - startMs }
  }

  #record(comparison: Comparison, members: readonly Member[]): void {
    const difference = describeDifference(comparison)
    if (difference !== undefined && difference !== describeDifference(this.#last)) this.#deps.log.error(difference)
    // A member that fails to respond is not acquitted.
    const isInconclusive = comparison.intact.length + comparison.disputed.length === 0
    if (isInconclusive && describeDifference(this.#last) !== undefined) return
    this.#last = comparison
    for (const name of comparison.damaged) this.#distrusted.add(name)
    for (const name of comparison.intact) this.#distrusted.delete(name)
    const urls = members.filter(({ name }) => this.#distrusted.has(name)).flatMap(({ clientURLs }) => clientURLs)
    if (urls.join() !== this.#damagedUrls.join()) this.#deps.onDamagedUrls(urls)
    this.#damagedUrls = urls
  }

  /** A leader sends its database to members that join or lag. Any server does this, because 0.4.0 does not stop itself. */
  async #moveLeadership(cluster: EtcdCluster, members: readonly Member[]): Promise<void> {
    const { intact, damaged } = this.#last
    const successor = members.find(({ name }) => intact.includes(name))
    if (successor === undefined) return
    for (const { ID, clientURLs } of members.filter(({ name }) => damaged.includes(name))) {
      const [url = ''] = clientURLs
      const { leader } = await cluster.state(url, STATE_TIMEOUT_MS, this.#signal)
      if (leader === ID) await cluster.moveLeader(url, successor.ID)
    }
  }

  /** Ignores which member an alarm names, because a damaged leader blames the others. */
  async #clearAlarms(cluster: EtcdCluster): Promise<void> {
    if (!(await cluster.hasErrors(this.#signal))) return
    const alarms = await cluster.alarms(this.#signal)
    for (const alarm of alarms.filter(({ what }) => what === 'CORRUPT')) {
      await cluster.disarm(alarm, this.#signal)
      this.#deps.log.warn(alarm, 'cleared the CORRUPT alarm of etcd, because the running members have the same data')
    }
  }
}
