/** Reduces minutes to the steps of a report. */
import type { SubjectUsage, UsageField } from '../../lib/domain/usage/api.ts'
import { COLUMN, LATENCY_BOUNDS_S, MINUTE_MS, MINUTES_PER_HOUR, resolutionOf } from '../../lib/domain/usage/points.ts'
import type { Cells } from '../../lib/domain/usage/series.ts'

/** In minutes, counted from the epoch. `end` is exclusive, so the last step may be shorter. */
export interface Steps {
  readonly start: number
  readonly end: number
  readonly width: number
  readonly count: number
}

const ROUND_WIDTHS = [1, 2, 3, 5, 10, 15, 20, 30, 45, 60, 90, 120, 180, 240, 360, 480, 720, 1_440]
const PLAIN_FIELDS = ['memory', 'diskUsed', 'diskCapacity', 'requests', 'errors'] as const

export function planSteps(sinceMs: number, untilMs: number, maxPoints: number): Steps {
  const start = Math.floor(sinceMs / MINUTE_MS)
  const end = Math.max(start, Math.ceil(untilMs / MINUTE_MS))
  const minWidth = Math.ceil((end - start) / maxPoints)
  const width = ROUND_WIDTHS.find((round) => round >= minWidth) ?? minWidth
  return { start, end, width, count: Math.ceil((end - start) / width) }
}

/** Builds one subject's series. Hours must be added newest first, so that only one step is open at a time. */
export class SeriesBuilder {
  readonly #steps: Steps
  /** NaN marks a missing value; unlike null, it keeps the numbers unboxed. */
  readonly #series = new Map<UsageField, Float64Array>()
  /** The open step's sum or peak of each column. */
  readonly #totals: number[] = []
  /** The latency buckets of all closed steps. */
  readonly #buckets: number[] = []
  #cpuMinutes = 0
  #step = -1

  constructor(steps: Steps) {
    this.#steps = steps
  }

  /** `columns` is the bit mask of the columns that have data. */
  addHour(hour: number, cells: Cells, columns: number): void {
    const { start, end, width } = this.#steps
    const hourStart = hour * MINUTES_PER_HOUR
    for (let to = Math.min(end, hourStart + MINUTES_PER_HOUR); to > Math.max(start, hourStart); ) {
      const step = Math.floor((to - 1 - start) / width)
      const from = Math.max(hourStart, start + step * width)
      if (step !== this.#step) this.#closeStep()
      this.#step = step
      for (let column = 0; columns >> column > 0; column++)
        this.#addMinutes(cells, column, from - hourStart, to - hourStart)
      to = from
    }
  }

  finish(): Omit<SubjectUsage, 'object'> {
    this.#closeStep()
    const withNulls = (values: Float64Array) => Array.from(values, (value) => (Number.isNaN(value) ? null : value))
    const series = Object.fromEntries([...this.#series].map(([field, values]) => [field, withNulls(values)]))
    if (!this.#series.has('latencyP50')) return { series }
    const latencyP50 = round(quantile(this.#buckets, 0.5))
    const latencyP95 = round(quantile(this.#buckets, 0.95))
    return { series, overall: { latencyP50, latencyP95 } }
  }

  #addMinutes(cells: Cells, column: number, from: number, to: number): void {
    const isPeak = column > COLUMN.cpu && column < COLUMN.requests
    let total = this.#totals[column] ?? Number.NaN
    for (let minute = from; minute < to; minute++) {
      const value = cells[column * MINUTES_PER_HOUR + minute] as number
      if (Number.isNaN(value)) continue
      total = isPeak ? Math.max(total || 0, value) : (total || 0) + value
      if (column === COLUMN.cpu) this.#cpuMinutes += 1
    }
    this.#totals[column] = total
  }

  #closeStep(): void {
    this.#set('cpu', round(this.#totalOf(COLUMN.cpu) / this.#cpuMinutes))
    for (const field of PLAIN_FIELDS) this.#set(field, this.#totalOf(COLUMN[field]))
    if (this.#totals.length > COLUMN.latency) {
      const buckets = this.#totals.slice(COLUMN.latency).map((count) => count || 0)
      for (const [index, count] of buckets.entries()) this.#buckets[index] = (this.#buckets[index] ?? 0) + count
      this.#set('latencyP50', round(quantile(buckets, 0.5)))
      this.#set('latencyP95', round(quantile(buckets, 0.95)))
    }
    this.#totals.fill(Number.NaN)
    this.#cpuMinutes = 0
  }

  #totalOf(column: number): number {
    return (this.#totals[column] ?? Number.NaN) * resolutionOf(column)
  }

  #set(field: UsageField, value: number): void {
    if (Number.isNaN(value)) return
    const values = this.#series.get(field) ?? new Float64Array(this.#steps.count).fill(Number.NaN)
    values[this.#step] = value
    this.#series.set(field, values)
  }
}

/** Interpolates within a bucket, like Prometheus's `histogram_quantile`. NaN if there were no requests. */
function quantile(buckets: readonly number[], fraction: number): number {
  let rank = fraction * buckets.reduce((sum, count) => sum + count, 0)
  for (const [index, count] of buckets.entries()) {
    const lower = LATENCY_BOUNDS_S[index - 1] ?? 0
    const upper = LATENCY_BOUNDS_S[index] as number
    if (count > 0 && rank <= count) return Number.isFinite(upper) ? lower + ((upper - lower) * rank) / count : lower
    rank -= count
  }
  return Number.NaN
}

function round(value: number): number {
  return Math.round(value * 1e4) / 1e4
}
