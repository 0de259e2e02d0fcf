/**
 * Seven days of one-minute usage on disk. An agent calls `record`, `save` and `export`; a server copies the exported
 * blocks with `merge`. Only the current hour stays in memory, and its changes are appended to a journal. The store
 * holds no timers or open files, and treats damaged data as missing.
 */
import type { Logger } from 'pino'
import { limiter } from '../../async/limiter.ts'
import type { UsageExport } from '../agent-api/stats-usage.ts'
import {
  type Block,
  type BlockHeader,
  type Combine,
  combineSeries,
  encodeBlock,
  findSeries,
  hasKeyWith,
  isIntact,
  type SeriesMap,
} from './block.ts'
import { BlockFiles, fileOfHour, JOURNAL } from './files.ts'
import {
  COLUMN,
  columnsOf,
  hourOf,
  keyOf,
  MINUTE_MS,
  MINUTES_PER_HOUR,
  RETENTION_HOURS,
  resolutionOf,
  type UsagePoint,
} from './points.ts'
import { createCells, encodeSeries } from './series.ts'

/** Bounds the journal's size and the time to replay it. */
const MAX_APPENDS = 60

/** Counts and peaks only grow, so merging a copy twice changes nothing. */
const mergeCopy: Combine = (earlier, later, column) => (column === COLUMN.cpu ? later : Math.max(earlier, later))
const addSample: Combine = (earlier, later, column) =>
  column >= COLUMN.requests ? earlier + later : mergeCopy(earlier, later, column)
const keepChange: Combine = (earlier, later) => (earlier === later ? Number.NaN : later)

type BlocksByMachine = Map<string, Block>

export class UsageStore {
  readonly #files: BlockFiles
  readonly #log: Pick<Logger, 'warn'>
  readonly #nowMs: () => number
  readonly #queue = limiter(1)
  /** By hour: the blocks that supersede those in the hour's file. */
  readonly #pending = new Map<number, BlocksByMachine>()
  /** By hour and machine. Filled on demand. */
  readonly #revisions = new Map<number, Map<string, number>>()
  /** Undefined if the journal must be rewritten, because it may end in a partial block. */
  #journal: { readonly hour: number; readonly blocks: BlocksByMachine; readonly appends: number } | undefined
  #isReplayed = false
  #isFailing = false

  /** The directory is created by the first write. */
  constructor(directory: string, log: Pick<Logger, 'warn'>, nowMs: () => number = Date.now) {
    this.#files = new BlockFiles(directory)
    this.#log = log
    this.#nowMs = nowMs
  }

  /**
   * Records points in the minute that contains `timeMs`, which may be in the past. If a subject already has values in
   * that minute, counts are added, sizes keep their peak, and `cpu` is replaced.
   */
  record(machine: string, timeMs: number, points: readonly UsagePoint[]): Promise<void> {
    const hour = hourOf(timeMs)
    const series = encodePoints(points, Math.floor(timeMs / MINUTE_MS) % MINUTES_PER_HOUR)
    return this.#run(async () => {
      const earlier = await this.#find(machine, hour)
      const revision = Math.max(this.#nowMs(), (earlier?.revision ?? 0) + 1)
      this.#update({ machine, hour, revision }, earlier, series, addSample)
    })
  }

  /** Merges a copy of an agent's block. Values that the agent has lost are kept, and invalid ones are dropped. */
  merge(block: Block): Promise<void> {
    return this.#run(() => this.#merge(block))
  }

  /**
   * Makes all changes durable, usually with one append, and releases past hours from memory. If that fails, it logs a
   * warning, keeps the previous hour for the next attempt and for the servers to copy, and resolves false.
   */
  save(): Promise<boolean> {
    return this.#run(async () => {
      const currentHour = hourOf(this.#nowMs())
      const finished = [...this.#pending.keys()].filter((hour) => hour !== currentHour)
      try {
        for (const hour of finished) await this.#writeHour(hour)
        await this.#writeJournal(currentHour)
        this.#isFailing = false
      } catch (err) {
        if (!this.#isFailing) this.#log.warn({ err }, 'failed to save the usage history; it may have a gap')
        this.#isFailing = true
        for (const hour of finished.filter((each) => each !== currentHour - 1)) {
          this.#pending.delete(hour)
          this.#revisions.delete(hour)
        }
      }
      for (const hour of this.#revisions.keys()) if (!this.#isRetained(hour)) this.#revisions.delete(hour)
      return !this.#isFailing
    })
  }

  /** The response to STATS_USAGE. */
  async export(machine: string, hour: number): Promise<UsageExport> {
    const revisions: [number, number][] = []
    for (const retained of this.hours()) {
      const revision = (await this.revisions(retained)).get(machine)
      if (revision !== undefined) revisions.push([retained, revision])
    }
    const block = await this.#run(async () => (await this.#find(machine, hour))?.bytes.toString('base64'))
    return { revisions, block }
  }

  /** The hours of the last seven days, newest first. */
  hours(): number[] {
    const currentHour = hourOf(this.#nowMs())
    return Array.from({ length: RETENTION_HOURS + 1 }, (_, age) => currentHour - age)
  }

  /** The revision of each machine's intact block. */
  async revisions(hour: number): Promise<ReadonlyMap<string, number>> {
    const load = async (): Promise<Map<string, number>> => {
      const intact = (await this.#blocksOf(hour)).filter(isIntact)
      const revisions = new Map(intact.map(({ machine, revision }) => [machine, revision]))
      this.#revisions.set(hour, revisions)
      return revisions
    }
    return this.#revisions.get(hour) ?? (await this.#run(load))
  }

  /** Calls `use` with the intact blocks in which a key contains `text`. They are valid only during the call. */
  scan(hour: number, text: string, use: (found: readonly Block[]) => void): Promise<void> {
    return this.#run(async () => {
      const blocks = await this.#blocksOf(hour)
      const matching = blocks.filter((block) => hasKeyWith(block, text))
      const found = matching.filter(isIntact)
      const isDamaged = found.length < matching.length || blocks.length !== this.#revisions.get(hour)?.size
      // A server then copies the lost blocks again.
      if (isDamaged) this.#revisions.delete(hour)
      use(found)
    })
  }

  #run<T>(task: () => Promise<T>): Promise<T> {
    return this.#queue(async () => {
      if (!this.#isReplayed) await this.#replay()
      return task()
    })
  }

  async #replay(): Promise<void> {
    this.#isReplayed = true
    const intact = (await this.#files.read(JOURNAL)).filter(isIntact)
    const copies = intact.map((block) => ({ ...block, bytes: Buffer.from(block.bytes) }))
    for (const block of copies) await this.#merge(block)
  }

  #isRetained(hour: number): boolean {
    return Math.abs(hourOf(this.#nowMs()) - hour) <= RETENTION_HOURS
  }

  async #blocksOf(hour: number): Promise<Block[]> {
    if (!this.#isRetained(hour)) return []
    const pending = this.#pending.get(hour)
    const stored = await this.#files.read(fileOfHour(hour))
    return [
      ...stored.filter((block) => block.hour === hour && !pending?.has(block.machine)),
      ...(pending?.values() ?? []),
    ]
  }

  async #find(machine: string, hour: number): Promise<Block | undefined> {
    const pending = this.#pending.get(hour)?.get(machine)
    return pending ?? (await this.#blocksOf(hour)).find((block) => block.machine === machine && isIntact(block))
  }

  async #merge(block: Block): Promise<void> {
    this.#update(block, await this.#find(block.machine, block.hour), findSeries(block), mergeCopy)
  }

  #update(header: BlockHeader, earlier: Block | undefined, changes: SeriesMap, combine: Combine): void {
    const { machine, hour, revision } = header
    if (!this.#isRetained(hour)) return
    const series: SeriesMap = earlier ? findSeries(earlier) : new Map()
    for (const [key, later] of changes) series.set(key, combineSeries(series.get(key), later, combine))
    const blocks: BlocksByMachine = this.#pending.get(hour) ?? new Map()
    this.#pending.set(hour, blocks.set(machine, encodeBlock(header, series)))
    this.#revisions.get(hour)?.set(machine, revision)
  }

  async #writeHour(hour: number): Promise<void> {
    const intact = (await this.#blocksOf(hour)).filter(isIntact)
    if (intact.length > 0) await this.#files.replace(fileOfHour(hour), intact)
    this.#pending.delete(hour)
  }

  async #writeJournal(hour: number): Promise<void> {
    const blocks: BlocksByMachine = new Map(this.#pending.get(hour))
    const saved = this.#journal
    const changed = [...blocks.values()].filter((block) => block !== saved?.blocks.get(block.machine))
    if (changed.length === 0) return
    this.#journal = undefined
    const canAppend = saved?.hour === hour && saved.appends < MAX_APPENDS
    if (canAppend) {
      const differences = changed.map((block) => differenceOf(saved.blocks.get(block.machine), block))
      await this.#files.append(JOURNAL, differences)
    } else await this.#files.replace(JOURNAL, [...blocks.values()])
    this.#journal = { hour, blocks, appends: canAppend ? saved.appends + 1 : 0 }
  }
}

function encodePoints(points: readonly UsagePoint[], minute: number): SeriesMap {
  const series: SeriesMap = new Map()
  const cells = createCells()
  for (const point of points) {
    cells.fill(Number.NaN)
    for (const [column, value = Number.NaN] of columnsOf(point).entries())
      cells[column * MINUTES_PER_HOUR + minute] = Math.round(value / resolutionOf(column))
    const key = keyOf(point.subject)
    const [earlier, encoded] = [series.get(key), encodeSeries(cells)]
    series.set(key, earlier ? combineSeries(earlier, encoded, addSample) : encoded)
  }
  return series
}

/** A block with only the values that have changed. */
function differenceOf(earlier: Block | undefined, later: Block): Block {
  if (earlier === undefined) return later
  const [before, series] = [findSeries(earlier), findSeries(later)]
  for (const [key, bytes] of series) series.set(key, combineSeries(before.get(key), bytes, keepChange))
  return encodeBlock(later, series)
}
