/** Summarizes the usage of a period, and formats it as a table. Pure. */
import type { SubjectUsage, UsageReport } from '../../../lib/domain/usage/api.ts'
import { formatBytes } from '../../../lib/util/quantities.ts'
import type { Paint } from '../terminal/output.ts'
import { tablePrinter } from '../terminal/table.ts'

type Values = readonly (number | null)[]
type Steps = Pick<UsageReport, 'start' | 'stepSeconds'>

interface Peak {
  readonly peak: number
  /** The start of the first step with that value. */
  readonly peakTime: string
}

interface Level extends Peak {
  readonly mean: number
  readonly last: number
}

interface Count extends Peak {
  readonly total: number
}

/** In cores, bytes and seconds. A figure that was not measured is undefined. */
export interface UsageSummary extends Steps, Pick<SubjectUsage, 'series'> {
  readonly kind: string
  readonly namespace: string | undefined
  readonly name: string
  readonly cpu: Level | undefined
  readonly memory: Level | undefined
  readonly diskUsed: Level | undefined
  readonly requests: Count | undefined
  readonly errors: Count | undefined
  readonly latencyP50: number | undefined
  readonly latencyP95: number | undefined
}

export function summarizeUsage({ object, series, overall }: SubjectUsage, { start, stepSeconds }: Steps): UsageSummary {
  const peakOf = (values: Values): Peak => {
    const peak = Math.max(...measured(values))
    return { peak, peakTime: new Date(Date.parse(start) + values.indexOf(peak) * stepSeconds * 1_000).toISOString() }
  }
  const levelOf = (values: Values): Level => {
    const known = measured(values)
    return { mean: sum(known) / known.length, last: known.at(-1) ?? 0, ...peakOf(values) }
  }
  const countOf = (values: Values): Count => ({ total: sum(measured(values)), ...peakOf(values) })
  return {
    kind: object.kind,
    namespace: object.namespace,
    name: object.name,
    cpu: series.cpu && levelOf(series.cpu),
    memory: series.memory && levelOf(series.memory),
    diskUsed: series.diskUsed && levelOf(series.diskUsed),
    requests: series.requests && countOf(series.requests),
    errors: series.errors && countOf(series.errors),
    latencyP50: overall?.latencyP50,
    latencyP95: overall?.latencyP95,
    start,
    stepSeconds,
    series,
  }
}

function measured(values: Values): number[] {
  return values.filter((value) => value !== null)
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0)
}

const BARS = '▁▂▃▄▅▆▇█'
export const NO_SAMPLE_MARK = '·'
const SPARKLINE_WIDTH = 12

/** Each character shows the peak of its steps. Only zero gets the lowest bar. */
function sparkline(values: Values): string {
  const width = Math.min(SPARKLINE_WIDTH, values.length)
  const peak = Math.max(0, ...measured(values)) || 1
  const startOf = (index: number): number => Math.floor((index * values.length) / width)
  return Array.from({ length: width }, (_, index) => {
    const known = measured(values.slice(startOf(index), startOf(index + 1)))
    return known.length === 0 ? NO_SAMPLE_MARK : BARS[Math.ceil((Math.max(...known) / peak) * (BARS.length - 1))]
  }).join('')
}

const formatCores = (cores: number): string => `${Math.ceil(cores * 1_000)}m`

function formatLatency(seconds: number | undefined): string | undefined {
  return seconds === undefined ? undefined : `${Math.ceil(seconds * 1_000)}ms`
}

/** `Jan 01 03:12` in local time, as `--since` accepts it. */
export function formatWhen(timestamp: string): string {
  const time = new Date(timestamp)
  return `${time.toDateString().slice(4, 10)} ${time.toTimeString().slice(0, 5)}`
}

function formatPeak({ peak, peakTime }: Peak, format: (value: number) => string): string {
  return peak === 0 ? format(peak) : `${format(peak)} (${formatWhen(peakTime)})`
}

const COLUMNS: Readonly<Record<string, (summary: UsageSummary) => string | number | undefined>> = {
  Namespace: ({ namespace }) => namespace,
  Name: ({ name }) => name,
  CPU: ({ series }) => series.cpu && sparkline(series.cpu),
  'CPU-Mean': ({ cpu }) => cpu && formatCores(cpu.mean),
  'CPU-Peak': ({ cpu }) => cpu && formatPeak(cpu, formatCores),
  Memory: ({ series }) => series.memory && sparkline(series.memory),
  'Mem-Mean': ({ memory }) => memory && formatBytes(memory.mean),
  'Mem-Peak': ({ memory }) => memory && formatPeak(memory, formatBytes),
  // Beside CPU and memory, there is room only for the peak.
  Disk: ({ memory, series }) => (series.diskUsed && !memory ? sparkline(series.diskUsed) : undefined),
  'Disk-Last': ({ memory, diskUsed }) => (diskUsed && !memory ? formatBytes(diskUsed.last) : undefined),
  'Disk-Peak': ({ diskUsed }) => diskUsed && formatPeak(diskUsed, formatBytes),
  Traffic: ({ series }) => series.requests && sparkline(series.requests),
  Requests: ({ requests }) => requests?.total,
  '5xx': ({ errors }) => errors?.total,
  '5xx-Peak': ({ errors }) => errors && formatPeak(errors, String),
  P50: ({ latencyP50 }) => formatLatency(latencyP50),
  P95: ({ latencyP95 }) => formatLatency(latencyP95),
}

/** Has only the columns for which a row has a value. */
export function formatUsageTable(summaries: readonly UsageSummary[], paint: Paint): string {
  const columns = Object.entries(COLUMNS).filter(([, cellOf]) => summaries.some((row) => cellOf(row) !== undefined))
  const headings = columns.map(([name]) => ({ name }))
  const rows = summaries.map((row) => ({ cells: columns.map(([, cellOf]) => cellOf(row) ?? '-') }))
  return tablePrinter(headings, { paint }).print(rows)
}
