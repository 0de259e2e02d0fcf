/** Draws one graph with uPlot. Loaded lazily. */
import UPlot from 'uplot'
import type { Mark } from '../data/history.ts'
import { clockText } from '../format/times.tsx'

export interface PlotData {
  /** Unix times in seconds, followed by the values of each series. */
  readonly data: UPlot.AlignedData
  readonly max?: number | undefined
  /** The end of the time axis, if it is after the last point. */
  readonly endMs?: number
  readonly marks: readonly Mark[]
}

interface LineStyle {
  /** A CSS color. Defaults to that of the container. */
  readonly color?: string
  readonly isFilled?: boolean
  readonly isDashed?: boolean
}

export interface PlotOptions {
  readonly lines: readonly LineStyle[]
  /** Graphs in the same group share a cursor. */
  readonly group: string
  /** Without the time axis. */
  readonly heightPx: number
  /** Enables a labeled line at the highest value. */
  formatValue?(value: number): string
  onCursor(place: number | undefined): void
  /** Enables selecting a period by dragging. */
  onSelect?(startMs: number, endMs: number): void
}

const TIMES_PX = 24
const HALF_LABEL_PX = 16
const MIN_DRAG_PX = 8
const MARK_PX = 4
/** Leaves room above the highest value for its label and the marks. */
const HEADROOM = 1.3
/** Allowed intervals between axis labels. */
const STEPS_MINUTES = [1, 2, 5, 10, 15, 30, 60, 120, 180, 360, 720, 1_440, 2_880, 10_080]

export interface Plot {
  show(plotted: PlotData): void
  close(): void
}

export function openPlot(box: HTMLElement, initial: PlotData, options: PlotOptions): Plot {
  let now = initial
  const height = options.heightPx + TIMES_PX
  const plot = new UPlot(
    {
      width: box.clientWidth || 300,
      height,
      padding: [0, 0, 0, 0],
      legend: { show: false },
      cursor: {
        sync: { key: options.group, filters: { pub: (type) => type !== 'mousedown' && type !== 'mouseup' } },
        drag: { x: options.onSelect !== undefined, y: false, setScale: false, dist: MIN_DRAG_PX },
        y: false,
        points: { size: 5 },
      },
      scales: {
        x: { time: true, range: (_, first, last) => [first, now.endMs === undefined ? last : now.endMs / 1_000] },
        y: { range: (_, __, highest) => [0, now.max ?? (highest * HEADROOM || 1)] },
      },
      axes: [timeAxis(box), { show: false }],
      series: [{}, ...options.lines.map((line) => seriesOf(box, line))],
      hooks: {
        setCursor: [({ cursor }) => options.onCursor(cursor.idx ?? undefined)],
        setSelect: [(drawn) => reportSelection(drawn, options)],
        drawAxes: [(drawn) => drawMarks(drawn, box, now.marks)],
        draw: [(drawn) => drawScale(drawn, box, options)],
      },
    },
    now.data,
    box,
  )
  const observer = new ResizeObserver(() => plot.setSize({ width: box.clientWidth, height }))
  observer.observe(box)
  const scheme = matchMedia('(prefers-color-scheme: dark)')
  const onScheme = (): void => plot.redraw()
  scheme.addEventListener('change', onScheme)
  return {
    show: (plotted) => {
      now = plotted
      plot.setData(plotted.data)
    },
    close: () => {
      observer.disconnect()
      scheme.removeEventListener('change', onScheme)
      plot.destroy()
    },
  }
}

/** Returns `rgb(…)`, because a canvas understands neither `var()` nor `light-dark()`. */
function resolveColor(box: HTMLElement, color = 'currentColor'): string {
  box.style.outlineColor = color
  return getComputedStyle(box).outlineColor
}

function seriesOf(box: HTMLElement, { color, isFilled, isDashed }: LineStyle): UPlot.Series {
  const stroke = (): string => resolveColor(box, color)
  return {
    stroke,
    width: 1.5,
    pxAlign: false,
    points: { show: false, size: 4, fill: stroke, filter: isolatedPoints },
    ...(isFilled && { fill: () => stroke().replace(')', ', 0.12)') }),
    ...(isDashed && { dash: [4, 3] }),
  }
}

/** A value between two gaps, such as a short Job's, has no line and needs a dot. */
function isolatedPoints(plot: UPlot, series: number): number[] {
  const values = plot.data[series] ?? []
  const isMeasured = (index: number): boolean => typeof values[index] === 'number'
  return [...values.keys()].filter((index) => isMeasured(index) && !isMeasured(index - 1) && !isMeasured(index + 1))
}

function timeAxis(box: HTMLElement): UPlot.Axis {
  return {
    size: TIMES_PX,
    stroke: () => resolveColor(box, 'var(--quiet)'),
    font: `11px ${getComputedStyle(box).fontFamily}`,
    gap: 6,
    space: 44,
    grid: { show: false },
    ticks: { show: false },
    incrs: STEPS_MINUTES.map((minutes) => 60 * minutes),
    values: (drawn, times) => times.map((seconds) => axisLabel(drawn, seconds)),
  }
}

/** Labels midnight with the date. Omits a label that the edge of the graph would cut. */
function axisLabel(plot: UPlot, seconds: number): string {
  const x = plot.valToPos(seconds, 'x')
  if (x < HALF_LABEL_PX || x > plot.width - HALF_LABEL_PX) return ''
  const clock = clockText(1_000 * seconds)
  if (clock !== '00:00') return clock
  return new Date(1_000 * seconds).toLocaleDateString('en', { month: 'short', day: 'numeric' })
}

function reportSelection(plot: UPlot, { onSelect }: PlotOptions): void {
  const { left, width } = plot.select
  for (const synced of UPlot.sync(plot.cursor.sync?.key ?? '').plots)
    synced.setSelect({ left: 0, top: 0, width: 0, height: 0 }, false)
  if (width >= MIN_DRAG_PX) onSelect?.(1_000 * plot.posToVal(left, 'x'), 1_000 * plot.posToVal(left + width, 'x'))
}

/** Draws a vertical line at the start of each mark, and a bar along the top for its duration. */
function drawMarks(plot: UPlot, box: HTMLElement, marks: readonly Mark[]): void {
  const { ctx, bbox } = plot
  const barPx = MARK_PX * devicePixelRatio
  ctx.save()
  for (const color of new Set(marks.map((mark) => mark.color))) {
    // Shapes in one path do not darken each other where they overlap.
    const [bars, lines, shades] = [new Path2D(), new Path2D(), new Path2D()]
    for (const { atMs, endMs = atMs, isShaded } of marks.filter((mark) => mark.color === color)) {
      const left = Math.round(plot.valToPos(atMs / 1_000, 'x', true))
      const width = Math.round(plot.valToPos(endMs / 1_000, 'x', true)) - left
      bars.rect(left, bbox.top, Math.max(barPx, width), barPx)
      lines.rect(left, bbox.top, devicePixelRatio, bbox.height)
      if (isShaded) shades.rect(left, bbox.top, width, bbox.height)
    }
    ctx.fillStyle = resolveColor(box, color)
    ctx.globalAlpha = 0.14
    ctx.fill(shades)
    ctx.globalAlpha = 0.4
    ctx.fill(lines)
    ctx.globalAlpha = 1
    ctx.fill(bars)
  }
  ctx.restore()
}

function drawScale(plot: UPlot, box: HTMLElement, { formatValue }: PlotOptions): void {
  const highest = Math.max(...plot.series.slice(1).map(({ max }) => max ?? 0))
  if (formatValue === undefined || highest <= 0) return
  const { ctx, bbox } = plot
  const y = Math.round(plot.valToPos(highest, 'y', true))
  ctx.save()
  ctx.fillStyle = resolveColor(box, 'var(--quiet)')
  ctx.font = `${11 * devicePixelRatio}px ${getComputedStyle(box).fontFamily}`
  ctx.textAlign = 'left'
  ctx.textBaseline = 'bottom'
  ctx.fillText(formatValue(highest), bbox.left + 6 * devicePixelRatio, y - 2 * devicePixelRatio)
  ctx.globalAlpha = 0.2
  ctx.fillRect(bbox.left, y, bbox.width, devicePixelRatio)
  ctx.restore()
}
