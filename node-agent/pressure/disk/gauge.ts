/** Follows the space or the inodes of one disk, and how much of it each location uses. */
import { stat } from 'node:fs/promises'
import type { Logger } from 'pino'
import type { Limiter } from '../../../lib/async/limiter.ts'
import { withDeadline } from '../../../lib/time/deadline.ts'
import type { DiskLevel } from '../../pods/pressure/levels.ts'
import { directoryBytes, directoryInodes } from '../../pods/pressure/usage.ts'
import type { Location } from './locations.ts'
import { addSample, explainLoss, hasMoved, type Loss, SAMPLE_INTERVAL_MS, type Sample } from './policy.ts'

interface Walk {
  amount?: number
  tookMs: number
  /** Present while it is queued or running. */
  running?: Promise<void> | undefined
}

interface Tools {
  readonly limitWalks: Limiter
  readonly log: Logger
  readonly signal: AbortSignal
}

const WALK_TIMEOUT_MS = 600_000
/** A sample takes the previous size of a tree that needs longer, so that a large tree does not hide a fast writer. */
const SAMPLE_WAIT_MS = 1_000
const BLOCK_BYTES = 512
/** When a disk that has not moved is sampled again: the least interval, and the share of the time that it may take. */
const PACES = {
  short: { intervalMs: 10_000, share: 0.02 },
  newWorkloads: { intervalMs: 10_000, share: 0.01 },
  idle: { intervalMs: SAMPLE_INTERVAL_MS, share: 0.001 },
} as const

export class Gauge {
  level: DiskLevel
  /** Those of the latest sample. */
  locations: readonly Location[] = []
  #samples: readonly Sample[] = []
  #workloads = ''
  readonly #walks = new Map<string, Walk>()

  constructor(level: DiskLevel) {
    this.level = level
  }

  /** `workloads` is a text that changes when a workload with data arrives or leaves. */
  needsSample(workloads: string, nowMs: number): boolean {
    const last = this.#samples.at(-1)
    if (last === undefined || hasMoved(this.level, last)) return true
    const withRoom = workloads === this.#workloads ? PACES.idle : PACES.newWorkloads
    const { intervalMs, share } = this.level.available < this.level.threshold ? PACES.short : withRoom
    const tookMs = [...this.#walks.values()].reduce((sum, walk) => sum + walk.tookMs, 0)
    return nowMs - last.atMs >= Math.max(intervalMs, tookMs / share)
  }

  /** Call `record` afterwards, with a new level. */
  async measure(locations: readonly Location[], tools: Tools): Promise<void> {
    this.locations = locations
    const distinct = new Map(locations.map((location) => [location.key, location]))
    for (const key of this.#walks.keys()) if (!distinct.has(key)) this.#walks.delete(key)
    const tookMs = ({ key }: Location): number => this.#walks.get(key)?.tookMs ?? 0
    const fastestFirst = [...distinct.values()].sort((a, b) => tookMs(a) - tookMs(b))
    const walks = Promise.all(fastestFirst.map((location) => this.#walk(location, tools)))
    await withDeadline(tools.signal, SAMPLE_WAIT_MS, () => walks).catch(() => {
      void walks.then(() => this.#amendLatestSample())
    })
  }

  record(workloads: string): void {
    const sample = { atMs: performance.now(), available: this.level.available, used: this.#listAmounts() }
    this.#samples = addSample(this.#samples, sample, this.level)
    this.#workloads = workloads
  }

  explainLoss(): Loss | undefined {
    return explainLoss(this.level, this.#samples, this.locations, performance.now())
  }

  usedBy({ key }: Location): number {
    return this.#walks.get(key)?.amount ?? 0
  }

  /** What was lost so far has been attributed, and must not count against another workload. */
  restart(): void {
    this.#samples = []
  }

  #listAmounts(): Map<string, number> {
    return new Map([...this.#walks].flatMap(([key, { amount }]) => (amount === undefined ? [] : [[key, amount]])))
  }

  #amendLatestSample(): void {
    const last = this.#samples.at(-1)
    if (last) this.#samples = [...this.#samples.slice(0, -1), { ...last, used: this.#listAmounts() }]
  }

  #walk(location: Location, { limitWalks, log, signal }: Tools): Promise<void> {
    const walk = this.#walks.get(location.key) ?? { tookMs: 0 }
    this.#walks.set(location.key, walk)
    const run = async (): Promise<void> => {
      const startMs = performance.now()
      try {
        walk.amount = await this.#readAmount(location, signal)
      } catch (err) {
        log.debug({ err, path: location.path }, 'failed to measure disk usage')
      }
      walk.tookMs = performance.now() - startMs
      walk.running = undefined
    }
    walk.running ??= limitWalks(run)
    return walk.running
  }

  async #readAmount({ realPath, descriptor }: Location, signal: AbortSignal): Promise<number> {
    const countsInodes = this.level.resource === 'inodes'
    if (descriptor) return countsInodes ? 1 : (await stat(descriptor)).blocks * BLOCK_BYTES
    return (countsInodes ? directoryInodes : directoryBytes)(realPath, signal, WALK_TIMEOUT_MS)
  }
}
