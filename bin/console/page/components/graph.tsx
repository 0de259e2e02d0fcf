/** Recent resource usage of a machine, unit or pod. The graphs share a time axis and a cursor. */
import { useMemo, useState } from 'preact/hooks'
import { call } from '../data/api.ts'
import { type Chart, chartsOf, type History, type Mark, timesOf, valuesText } from '../data/history.ts'
import { usePolled } from '../data/loaded.ts'
import { clockText } from '../format/times.tsx'
import { Panel } from './panels.tsx'
import type { PlotData } from './plot.ts'
import { PlotCanvas } from './plot-canvas.tsx'

interface GraphsProps {
  /** `/apis/metrics.k8s.io/v1beta1/nodes/m1/history` */
  readonly path: string
  readonly marks?: readonly Mark[]
}

const EVERY_MS = 10_000
const HEIGHT_PX = 64

export function Graphs({ path, marks = [] }: GraphsProps) {
  const [place, setPlace] = useState<number>()
  const { value: history, failure } = usePolled(async () => (await call<History>('GET', path)).value, [path], EVERY_MS)
  const charts = history ? chartsOf(history) : []
  if (history === undefined || charts.length === 0)
    return (
      <Panel title="Current usage">
        <p class="muted">{failure ?? (history ? 'No metrics for this period.' : 'Loading')}</p>
      </Panel>
    )
  const atSeconds = place === undefined ? undefined : timesOf(history)[place]
  const note = atSeconds === undefined ? marksText(marks) : `At ${clockText(1_000 * atSeconds)}`
  return (
    <Panel title="Current usage" aside={<span class="quiet">{note}</span>}>
      <div class="graphs">
        {charts.map((chart) => (
          <figure key={chart.title}>
            <figcaption>
              <b>{chart.title}</b>
              <span class="quiet">{valuesText(chart, history, place)}</span>
            </figcaption>
            <Canvas chart={chart} history={history} marks={marks} group={path} onCursor={setPlace} />
          </figure>
        ))}
      </div>
    </Panel>
  )
}

function marksText(marks: readonly Mark[]): string {
  return ['Last 15 minutes', ...marks.slice(-1).map(({ atMs, text }) => `${text} at ${clockText(atMs)}`)].join(' · ')
}

interface CanvasProps {
  readonly chart: Chart
  readonly history: History
  readonly marks: readonly Mark[]
  readonly group: string
  onCursor(place: number | undefined): void
}

function Canvas({ chart, history, marks, group, onCursor }: CanvasProps) {
  const plotted = useMemo(
    (): PlotData => ({
      data: [timesOf(history), ...chart.lines.map(({ seriesKey }) => [...(history.series[seriesKey] ?? [])])],
      max: chart.capacityKey === undefined ? undefined : history.capacity?.[chart.capacityKey],
      marks,
    }),
    [history, marks],
  )
  return (
    <PlotCanvas
      label={`${chart.title}: ${valuesText(chart, history)}`}
      plotted={plotted}
      lines={chart.lines.map((_, index) => ({ isFilled: index === 0, isDashed: index > 0 }))}
      group={group}
      heightPx={HEIGHT_PX}
      onCursor={onCursor}
    />
  )
}
