/** The usage charts and the timeline on an object's page. */
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { parentName } from '../../../../crds/unit/unit-set.ts'
import { currentPeriod } from './period-picker.tsx'
import type { HistoryQuery } from './reports.ts'
import { TimelinePanel } from './timeline-panel.tsx'
import { UsageCharts } from './usage-charts.tsx'

export function UsageAndTimeline({ object }: { readonly object: Pick<ApiObject, 'kind' | 'metadata'> }) {
  const query: HistoryQuery = { kind: object.kind, namespace: object.metadata.namespace, name: object.metadata.name }
  // The timeline lists the problems of an instance under its set.
  const timelineQuery: HistoryQuery = { ...query, name: parentName(object) ?? query.name }
  // The errors of an Ingress are usually explained by the workloads behind it.
  const marksQuery: HistoryQuery = object.kind === 'Ingress' ? { namespace: query.namespace } : timelineQuery
  const period = currentPeriod()
  return (
    <>
      <UsageCharts query={query} marksQuery={marksQuery} period={period} />
      <TimelinePanel query={timelineQuery} period={period} />
    </>
  )
}
