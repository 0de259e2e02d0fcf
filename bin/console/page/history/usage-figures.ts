/** Arranges a usage report into charts. */
import type { SubjectUsage, UsageField, UsageReport } from '../../../../lib/domain/usage/api.ts'
import { formatBytes, formatCpu } from '../../../../lib/util/quantities.ts'
import type { Series } from '../data/history.ts'

export interface FigureLine {
  readonly name: string
  readonly values: Series
  /** A CSS color. */
  readonly color: string
}

export interface Figure {
  readonly title: string
  readonly lines: readonly FigureLine[]
  /** How the legend summarizes a line. */
  readonly summary: 'peak' | 'total'
  /** The number of subjects that were left out because their peaks are the lowest. */
  readonly omitted?: number
  format(value: number): string
}

/** The stylesheet defines this many colors. */
const MAX_LINES = 6

/** The Unix time in seconds at which each step begins. */
export function stepTimes(report: UsageReport): number[] {
  const length = Math.max(0, ...allSeries(report).map((values) => values.length))
  const startSeconds = Date.parse(report.start) / 1_000
  return Array.from({ length }, (_, step) => startSeconds + step * report.stepSeconds)
}

/** Returns Infinity if nothing was measured. */
export function firstMeasuredStep(report: UsageReport): number {
  const steps = allSeries(report).map((values) => values.findIndex((value) => value !== null))
  return Math.min(...steps.filter((step) => step >= 0))
}

/** The charts that have data. */
export function figuresOf({ subjects, stepSeconds }: UsageReport): Figure[] {
  const step = stepSeconds === 60 ? 'minute' : `${stepSeconds / 60} min`
  const requestLines: FigureLine[] = [
    { name: 'all', values: sumOf(subjects, 'requests'), color: colorAt(0) },
    { name: '5xx errors', values: sumOf(subjects, 'errors'), color: 'var(--broken)' },
  ]
  const figures: Figure[] = [
    { title: `Requests per ${step}`, lines: requestLines, summary: 'total', format: formatRequests },
    latencyFigure(subjects),
    { title: 'CPU', ...compare(subjects, 'cpu'), format: (cores) => formatCpu(cores, undefined) },
    { title: 'Memory', ...compare(subjects, 'memory'), format: formatBytes },
    { title: diskTitle(subjects), ...compare(subjects, 'diskUsed'), format: formatBytes },
  ]
  return figures.filter(({ lines }) => lines.some(({ values }) => isMeasured(values)))
}

/** The value at `step`, or without one, the summary of the period. */
export function legendText({ summary, format }: Figure, { values }: FigureLine, step?: number): string {
  const selected = step === undefined ? values : values.slice(step, step + 1)
  if (!isMeasured(selected)) return 'not measured'
  return format(summary === 'total' ? totalOf(selected) : peakOf(selected))
}

/** One line for each of the subjects with the highest peaks. They keep their order, and so their colors. */
function compare(subjects: readonly SubjectUsage[], field: UsageField): Omit<Figure, 'title' | 'format'> {
  const measured = subjects
    .map(({ object, series }) => ({ object, values: series[field] ?? [], peak: peakOf(series[field]) }))
    .filter(({ values }) => isMeasured(values))
  const highest = measured.toSorted((one, other) => other.peak - one.peak).slice(0, MAX_LINES)
  const lines = measured
    .filter((subject) => highest.includes(subject))
    .map(({ object, values }, index): FigureLine => {
      const isAmbiguous = highest.some((other) => other.object !== object && other.object.name === object.name)
      return { name: isAmbiguous ? `${object.kind} ${object.name}` : object.name, values, color: colorAt(index) }
    })
  return { lines, summary: 'peak', omitted: measured.length - lines.length }
}

/** Percentiles cannot be added up, so several Ingresses get a line each. */
function latencyFigure(subjects: readonly SubjectUsage[]): Figure {
  const [first, second] = subjects.filter(({ series }) => isMeasured(series.latencyP95))
  if (second) return { title: 'Latency, 95th percentile', ...compare(subjects, 'latencyP95'), format: formatLatency }
  const lines: FigureLine[] = [
    { name: 'p95', values: first?.series.latencyP95 ?? [], color: colorAt(0) },
    { name: 'median', values: first?.series.latencyP50 ?? [], color: colorAt(1) },
  ]
  return { title: 'Latency', lines, summary: 'peak', format: formatLatency }
}

function diskTitle(subjects: readonly SubjectUsage[]): string {
  const [first, second] = subjects.filter(({ series }) => isMeasured(series.diskUsed))
  const capacity = second ? undefined : first?.series.diskCapacity?.findLast((value) => value !== null)
  return capacity ? `Disk (capacity ${formatBytes(capacity)})` : 'Disk'
}

/** A step stays null if no subject was measured in it. */
function sumOf(subjects: readonly SubjectUsage[], field: UsageField): Series {
  const sums: (number | null)[] = []
  for (const { series } of subjects) {
    for (const [step, value] of (series[field] ?? []).entries()) {
      const sum = sums[step] ?? null
      sums[step] = value === null ? sum : (sum ?? 0) + value
    }
  }
  return sums
}

function allSeries({ subjects }: UsageReport): Series[] {
  return subjects.flatMap(({ series }) => Object.values(series))
}

function isMeasured(values: Series = []): boolean {
  return values.some((value) => value !== null)
}

function peakOf(values: Series = []): number {
  return values.reduce<number>((peak, value) => Math.max(peak, value ?? 0), 0)
}

function totalOf(values: Series): number {
  return values.reduce<number>((total, value) => total + (value ?? 0), 0)
}

function colorAt(index: number): string {
  return `var(--series-${index})`
}

function formatRequests(count: number): string {
  return Math.round(count).toLocaleString('en').replaceAll(',', '\u202f')
}

function formatLatency(seconds: number): string {
  return seconds < 1 ? `${Number((1_000 * seconds).toPrecision(2))} ms` : `${Number(seconds.toPrecision(2))} s`
}

/** Omits the last step's request count, which is incomplete and would look like a loss of traffic. Its errors remain. */
export function plottedValues({ lines, summary }: Figure): (number | null)[][] {
  return lines.map(({ values }, index) => {
    const isRequestCount = summary === 'total' && index === 0
    const hasEarlierTraffic = Boolean(values.at(-2))
    return isRequestCount && hasEarlierTraffic ? values.with(-1, null) : [...values]
  })
}
