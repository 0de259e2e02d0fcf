/** Up to seven days of usage, with the timeline's entries marked. The charts share a cursor, and dragging zooms in. */
import { useMemo, useState } from 'preact/hooks'
import type { TimelineEntry } from '../../../../lib/domain/timeline/api.ts'
import type { UsageReport } from '../../../../lib/domain/usage/api.ts'
import { abbreviateList } from '../../../../lib/util/text.ts'
import { Panel } from '../components/panels.tsx'
import type { PlotData } from '../components/plot.ts'
import { PlotCanvas } from '../components/plot-canvas.tsx'
import { formatShortTime, formatTimeRange, inLocalTimes } from '../format/times.tsx'
import { navigate } from '../router.ts'
import { type EntryMark, marksOf } from './entries.ts'
import { MINUTE_MS, periodBetween } from './period.ts'
import { hrefOfPeriod, PeriodPicker } from './period-picker.tsx'
import { type HistoryProps, type HistoryQuery, useTimeline, useUsage } from './reports.ts'
import { type Figure, figuresOf, legendText, plottedValues, stepTimes } from './usage-figures.ts'

const HEIGHT_PX = 112
const MAX_NAMED = 3
/** The cursor explains the marks within this share of the chart's width. */
const CURSOR_REACH = 0.015
const MIN_ZOOM_MS = 5 * MINUTE_MS

interface UsageChartsProps extends HistoryProps {
  /** Selects the timeline entries to mark. Defaults to `query`. */
  readonly marksQuery?: HistoryQuery
}

/** Includes the page's `PeriodPicker`. */
export function UsageCharts({ query, period, marksQuery = query }: UsageChartsProps) {
  const { value: report, failure } = useUsage(query, period)
  const timeline = useTimeline(marksQuery, period)
  const unanswered = (report?.unanswered ?? []).map(({ machine, since }) =>
    since ? `${machine} since ${formatShortTime(Date.parse(since))}` : machine,
  )
  return (
    <Panel title="Usage" aside={<PeriodPicker period={period} />}>
      {failure !== undefined && <p class="failure">The usage history could not be loaded: {failure}</p>}
      {report === undefined && failure === undefined && <p class="muted">Loading</p>}
      {report && <Charts report={report} entries={timeline.value?.entries} />}
      {unanswered.length > 0 && <p class="warning">No data from {abbreviateList(unanswered, MAX_NAMED)}.</p>}
      {report?.isTruncated && <p class="warning">Only {report.subjects.length} of the objects are included.</p>}
    </Panel>
  )
}

interface ChartsProps {
  readonly report: UsageReport
  readonly entries: readonly TimelineEntry[] | undefined
}

function Charts({ report, entries }: ChartsProps) {
  const [step, setStep] = useState<number>()
  const figures = useMemo(() => figuresOf(report), [report])
  const times = useMemo(() => stepTimes(report), [report])
  const marks = useMemo(() => entries?.flatMap(marksOf) ?? [], [entries])
  if (figures.length === 0) return <p class="muted">Nothing was measured in this period.</p>
  const startMs = Date.parse(report.start)
  const stepMs = 1_000 * report.stepSeconds
  const widthMs = times.length * stepMs
  const endMs = startMs + widthMs
  const marksWithin = (fromMs: number, toMs: number): EntryMark[] =>
    marks.filter((mark) => mark.atMs < toMs && mark.endMs >= fromMs)
  const cursorMs = startMs + (step ?? 0) * stepMs
  const reachMs = CURSOR_REACH * widthMs
  const nearbyMarks = step === undefined ? [] : marksWithin(cursorMs - reachMs, cursorMs + stepMs + reachMs)
  return (
    <div class="usage">
      <div class="usage-figures">
        {figures.map((figure) => (
          <Chart
            key={figure.title}
            figure={figure}
            times={times}
            endMs={endMs}
            marks={marks}
            nearbyMarks={nearbyMarks}
            step={step}
            onCursor={setStep}
          />
        ))}
      </div>
      <MarkKey
        marks={marksWithin(startMs, endMs)}
        range={formatTimeRange(startMs, endMs < Date.now() ? endMs : undefined)}
      />
    </div>
  )
}

interface ChartProps {
  readonly figure: Figure
  readonly times: number[]
  readonly endMs: number
  readonly marks: readonly EntryMark[]
  readonly nearbyMarks: readonly EntryMark[]
  /** The step under the cursor. */
  readonly step: number | undefined
  onCursor(step: number | undefined): void
}

function Chart({ figure, times, endMs, marks, nearbyMarks, step, onCursor }: ChartProps) {
  const { title, lines, summary, omitted = 0, format } = figure
  const plotted = useMemo((): PlotData => ({ data: [times, ...plottedValues(figure)], endMs, marks }), [figure, marks])
  const cursorSeconds = step === undefined ? undefined : times[step]
  return (
    <figure>
      <figcaption>
        <b>{title}</b>
        <span class="quiet">{cursorSeconds ? `at ${formatShortTime(1_000 * cursorSeconds)}` : summary}</span>
      </figcaption>
      <PlotCanvas
        label={`Chart: ${title}`}
        plotted={plotted}
        lines={lines.map(({ color }) => ({ color, isFilled: summary === 'total' || lines.length === 1 }))}
        group="usage"
        heightPx={HEIGHT_PX}
        formatValue={format}
        onCursor={onCursor}
        onSelect={zoomTo}
      />
      <ul class="usage-legend">
        {lines.map((line) => (
          <li key={line.color}>
            <i style={{ color: line.color }} />
            <span title={line.name}>{line.name}</span> <b>{legendText(figure, line, step)}</b>
          </li>
        ))}
        {omitted > 0 && <li>and {omitted} with lower peaks</li>}
      </ul>
      <MarkNotes marks={nearbyMarks} />
    </figure>
  )
}

function zoomTo(startMs: number, endMs: number): void {
  const marginMs = Math.max(0, MIN_ZOOM_MS - (endMs - startMs)) / 2
  navigate(hrefOfPeriod(periodBetween(startMs - marginMs, endMs + marginMs)))
}

function MarkKey({ marks, range }: { readonly marks: readonly EntryMark[]; readonly range: string }) {
  const colors = new Map(marks.map(({ label, color }) => [label, color]))
  return (
    <p class="usage-key quiet">
      {[...colors].map(([label, color]) => (
        <span key={label}>
          <i style={{ color }} /> {label}
        </span>
      ))}
      <span>
        Data from {range}
        <span class="usage-hint"> · Drag to zoom in</span>
      </span>
    </p>
  )
}

/** Explains the marks near the cursor. Visible only below the chart that the pointer is in. */
function MarkNotes({ marks }: { readonly marks: readonly EntryMark[] }) {
  if (marks.length === 0) return null
  return (
    <ul class="usage-notes">
      {marks.slice(-MAX_NAMED).map(({ atMs, endMs, text, color }) => (
        <li key={`${atMs} ${text}`}>
          <b style={{ color }}>{formatTimeRange(atMs, endMs)}</b> {inLocalTimes(text)}
        </li>
      ))}
      {marks.length > MAX_NAMED && <li class="quiet">and {marks.length - MAX_NAMED} earlier entries</li>}
    </ul>
  )
}
