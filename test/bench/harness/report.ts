/** Formats results as a table or as JSON. */

import { MAX_LOSS_PERCENT } from './compare-builds.ts'
import { type BenchmarkOutput, type Figure, type Unit, verdict } from './figure.ts'
import type { BenchHost } from './host.ts'
import { median } from './statistics.ts'

export interface Result extends BenchmarkOutput {
  readonly question: string
  readonly asks: string
  readonly seconds: number
  /** Load average before the benchmark started. */
  readonly loadBefore: number
  /** The reason, if the benchmark was skipped. */
  readonly skipped?: string
}

const DIGITS: Readonly<Record<Unit, number>> = {
  µs: 0,
  ms: 1,
  s: 2,
  '/s': 0,
  KB: 0,
  MB: 0,
  GB: 2,
  '%': 1,
  events: 0,
  '×': 2,
}

function shown(value: number, unit: Unit): string {
  const digits = value < 10 && unit === '/s' ? 1 : DIGITS[unit]
  const text = value.toLocaleString('en', { minimumFractionDigits: digits, maximumFractionDigits: digits })
  return `${text.replaceAll(',', ' ')} ${unit}`
}

function row(figure: Figure): string[] {
  const { what, who, unit, runs, bar } = figure
  const range = runs.length > 1 ? `${shown(Math.min(...runs), unit)} – ${shown(Math.max(...runs), unit)}` : ''
  const goal = bar ? `${bar.at === 'most' ? '≤' : '≥'} ${shown(bar.value, unit)}` : ''
  return [what, who, shown(median(runs), unit), range, goal, verdict(figure) ?? '']
}

/** Ratios come first, because they depend least on the host. */
function ordered(figures: readonly Figure[]): Figure[] {
  return figures.toSorted((a, b) => Number(b.unit === '×') - Number(a.unit === '×'))
}

/** Columns as wide as their widest cell; numbers to the right. */
function table(rows: readonly (readonly string[])[]): string[] {
  const widths = (rows[0] ?? []).map((_, column) => Math.max(...rows.map((cells) => cells[column]?.length ?? 0)))
  return rows.map((cells) =>
    cells
      .map((cell, column) =>
        column === 2 || column === 3 ? cell.padStart(widths[column] ?? 0) : cell.padEnd(widths[column] ?? 0),
      )
      .join('  ')
      .trimEnd(),
  )
}

export function formatHostLine({ processors, memoryGiB, kernel, node, syncMs, date }: BenchHost): string {
  return `${date}  ${processors}, ${memoryGiB} GiB, Linux ${kernel}, Node ${node}, fdatasync of 1 KB p50 ${syncMs.toFixed(2)} ms`
}

export function resultText(result: Result): string {
  const { question, asks, seconds, loadBefore, skipped } = result
  const head = `\n${question}: ${asks}`
  if (skipped !== undefined) return `${head}\n  not measured: ${skipped}\n`
  const { figures, references = [], notes = [] } = result
  const lines = table([['', 'system', 'median', 'min – max', 'target', ''], ...ordered(figures).map(row)])
  return [
    head,
    ...lines.map((line) => `  ${line}`),
    ...references.map(({ what, source }) => `  for reference, not measured in this run: ${what} (${source})`),
    ...notes.map((note) => `  note: ${note}`),
    `  took ${seconds.toFixed(0)} s; load average before: ${loadBefore.toFixed(2)}\n`,
  ].join('\n')
}

/** Repeats the marked ratios of a comparison with an earlier build. */
export function formatLosses(results: readonly Result[]): string {
  const compared = results.flatMap(({ figures }) => figures).filter(({ unit }) => unit === '×')
  const losses = compared.filter(({ lossPercent }) => lossPercent !== undefined)
  const heading = `${losses.length} of ${compared.length} figures are more than ${MAX_LOSS_PERCENT} % worse`
  return [heading, ...table(losses.map(row))].join('\n  ')
}

export function resultJson(host: BenchHost, results: readonly Result[]): string {
  const withMedians = results.map((result) => ({
    ...result,
    figures: result.figures.map((figure) => ({ ...figure, median: median(figure.runs), verdict: verdict(figure) })),
  }))
  return JSON.stringify({ box: host, results: withMedians }, null, 2)
}
