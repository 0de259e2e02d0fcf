/** The usage charts and the timeline on an object's page. */
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { currentPeriod } from './period-picker.tsx'
import type { HistoryQuery } from './reports.ts'
import { TimelinePanel } from './timeline-panel.tsx'
import { UsageCharts } from './usage-charts.tsx'

export function UsageAndTimeline({ object }: { readonly object: Pick<ApiObject, 'kind' | 'metadata'> }) {
  const query: HistoryQuery = { kind: object.kind, namespace: object.metadata.namespace, name: object.metadata.name }
  const period = currentPeriod()
  return (
    <>
      <UsageCharts query={query} period={period} />
      <TimelinePanel query={query} period={period} />
    </>
  )
}
