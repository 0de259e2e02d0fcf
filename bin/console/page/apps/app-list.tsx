/** The namespaces that have workloads, unhealthy ones first. */
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { collectionPath } from '../../../../lib/client/resources.ts'
import { groupBy } from '../../../../lib/util/group-by.ts'
import { abbreviateList } from '../../../../lib/util/text.ts'
import { Empty, StateMark } from '../components/indicators.tsx'
import { NamespacePicker } from '../components/namespace-picker.tsx'
import { FilterInput, Grid } from '../components/panels.tsx'
import { Title } from '../components/shell.tsx'
import { useFleetReport } from '../data/diagnosis.ts'
import { confinedNamespace } from '../data/namespace.ts'
import { useObjects } from '../data/objects.ts'
import { useThrottledVersion } from '../data/throttle.ts'
import { urgencyOf } from '../format/states.ts'
import { hrefOf, nameOfKey } from '../hrefs.ts'
import { KINDS, WORKLOAD_KINDS } from '../kinds.ts'
import { RouteUrl } from '../objects/ingress.tsx'
import { type Ingress, listRoutes } from '../objects/ingress-routes.ts'
import { currentRoute } from '../router.ts'
import { kindOf, MAX_PROBLEMS, useWorkloadSummaries } from '../workloads/summaries.ts'
import { appState, isLongRunning } from './health.ts'

const MAX_NAMED = 4

export function AppList() {
  const confined = confinedNamespace()
  const { feeds, summaryOf } = useWorkloadSummaries(WORKLOAD_KINDS, () => confined)
  useThrottledVersion(feeds)
  const { value: report, failure } = useFleetReport(MAX_PROBLEMS)
  const { items: ingresses = [] } = useObjects<ApiObject & Ingress>(collectionPath(KINDS.ingress, confined))
  const ingressesByApp = groupBy(ingresses, ({ metadata }) => metadata.namespace)
  const allKeys = feeds.flatMap(({ rows }) => rows.keys)
  const keysByApp = groupBy(allKeys, (key) => nameOfKey(key).namespace ?? '')
  const text = currentRoute.value.query.get('q') ?? ''
  const apps = [...keysByApp]
    .filter(([, keys]) => keys.some((key) => key.includes(text.toLowerCase())))
    .map(([name, keys]) => {
      const states = keys.filter((key) => isLongRunning(kindOf(key))).flatMap((key) => summaryOf(key)?.state ?? [])
      return {
        name,
        state: appState(failure === undefined ? report : undefined, name, states),
        services: keys.map((key) => nameOfKey(key).name),
        route: ingressesByApp.get(name)?.flatMap(listRoutes)[0],
      }
    })
    .toSorted((one, other) => urgencyOf(one.state) - urgencyOf(other.state) || one.name.localeCompare(other.name))
  const rows = apps.map(({ name, state, services, route }) => [
    <a key="name" href={hrefOf('apps', name)}>
      {name}
    </a>,
    <StateMark key="state" state={state} />,
    abbreviateList(services, MAX_NAMED),
    route && <RouteUrl route={route} />,
  ])
  const isLoading = feeds.some(({ reading }) => reading.value !== undefined)
  const refusal = feeds[0]?.error.value?.message
  return (
    <>
      <Title title="Applications" />
      <div class="bar filters">
        <FilterInput parameter="q" label="Filter the list" placeholder="Filter" value={text} />
        {confined && <NamespacePicker namespace={confined} />}
      </div>
      {allKeys.length === 0 && !isLoading ? (
        <Empty commands={refusal ? [] : ['flotilla apply -f compose.yaml']}>
          {refusal ?? 'No applications yet. To deploy one, run:'}
        </Empty>
      ) : (
        <div class="panel">
          <Grid
            columns={['Name', 'State', 'Services', 'URL']}
            rows={rows}
            empty={isLoading ? 'Loading' : 'No matches.'}
          />
        </div>
      )}
    </>
  )
}
