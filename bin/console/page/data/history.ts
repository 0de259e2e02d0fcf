/** Resource usage history and its chart definitions. */
import { formatBytes, formatBytesOfTotal, formatCpu, formatRate } from '../../../../lib/util/quantities.ts'

export type Series = readonly (number | null)[]

/** As served by `metrics.k8s.io`: oldest first, with null for missing samples. */
export interface History {
  readonly stepSeconds: number
  /** Time of the newest sample. */
  readonly end: string
  readonly capacity?: Readonly<Record<string, number>>
  readonly series: Readonly<Record<string, Series>>
}

/** An event marker on the time axis. */
export interface Mark {
  readonly atMs: number
  /** `restarted` */
  readonly text: string
  readonly endMs?: number
  /** A CSS color. */
  readonly color?: string
  /** Shades the graph until `endMs`. */
  readonly isShaded?: boolean
}

interface Line {
  readonly name: string
  readonly seriesKey: string
}

export interface Chart {
  readonly title: string
  readonly lines: readonly Line[]
  text(value: number, capacity: number | undefined): string
  /** Key in `capacity` that gives the top of the y-axis. */
  readonly capacityKey?: string
}

const CHARTS: readonly Chart[] = [
  { title: 'CPU', lines: [{ name: 'used', seriesKey: 'cpu' }], capacityKey: 'cpu', text: formatCpu },
  { title: 'Memory', lines: [{ name: 'used', seriesKey: 'memory' }], capacityKey: 'memory', text: bytesTextOf },
  { title: 'Disk', lines: [{ name: 'used', seriesKey: 'diskUsed' }], capacityKey: 'disk', text: bytesTextOf },
  {
    title: 'Disk I/O',
    lines: [
      { name: 'read', seriesKey: 'diskRead' },
      { name: 'written', seriesKey: 'diskWritten' },
    ],
    text: formatRate,
  },
  {
    title: 'Network',
    lines: [
      { name: 'received', seriesKey: 'networkReceived' },
      { name: 'sent', seriesKey: 'networkSent' },
    ],
    text: formatRate,
  },
]

function bytesTextOf(bytes: number, all: number | undefined): string {
  return all ? formatBytesOfTotal(bytes, all) : formatBytes(bytes)
}

/** The charts that have data. */
export function chartsOf({ series }: History): Chart[] {
  return CHARTS.filter(({ lines }) => lines.some(({ seriesKey }) => series[seriesKey]?.some((value) => value !== null)))
}

/** Unix time in seconds of each sample. */
export function timesOf({ end, stepSeconds, series }: History): number[] {
  const count = Math.max(0, ...Object.values(series).map(({ length }) => length))
  const endSeconds = Date.parse(end) / 1_000
  return Array.from({ length: count }, (_, place) => endSeconds - (count - 1 - place) * stepSeconds)
}

/** `read 1.2 MiB/s, written 0 B/s`. Without `place`, uses the latest sample. */
export function valuesText(chart: Chart, { series, capacity }: History, place?: number): string {
  const most = chart.capacityKey === undefined ? undefined : capacity?.[chart.capacityKey]
  const texts = chart.lines.flatMap(({ name, seriesKey }) => {
    const values = series[seriesKey] ?? []
    const value = place === undefined ? values.findLast((each) => each !== null) : values[place]
    if (value === undefined || value === null) return []
    return `${chart.lines.length > 1 ? `${name} ` : ''}${chart.text(value, most)}`
  })
  return texts.join(', ') || 'not measured'
}
