/** The page of an application: the services, history, volumes and logs of one namespace or Compose project. */
import { controllerOf } from '../../../../crds/kind/owners.ts'
import { isComposeObject } from '../../../../crds/kubernetes/compose-labels.ts'
import { collectionPath, NAMESPACES } from '../../../../lib/client/resources.ts'
import type { FleetReport } from '../../../../lib/domain/diagnosis/report.ts'
import { Empty, StateMark } from '../components/indicators.tsx'
import { Title } from '../components/shell.tsx'
import { useFleetReport } from '../data/diagnosis.ts'
import { type Objects, useObject, useObjects } from '../data/objects.ts'
import { isForbidden } from '../data/permissions.ts'
import { LogSearch } from '../history/log-search.tsx'
import { currentPeriod } from '../history/period-picker.tsx'
import { TimelinePanel } from '../history/timeline-panel.tsx'
import { UsageCharts } from '../history/usage-charts.tsx'
import { hrefOfList } from '../hrefs.ts'
import { KINDS, WORKLOAD_KINDS } from '../kinds.ts'
import { Notices, ProblemList } from '../overview/problem-list.tsx'
import { currentRoute, hrefOf } from '../router.ts'
import { MAX_PROBLEMS } from '../workloads/summaries.ts'
import { progressOf, type Workload } from '../workloads/workloads.ts'
import { AppList } from './app-list.tsx'
import './apps.css'
import { appState, isLongRunning, reportOfNamespace } from './health.ts'
import { ProjectRollback } from './project-rollback.tsx'
import { ServicesPanel } from './services-panel.tsx'
import { VolumesPanel } from './volumes-panel.tsx'

const FIRST_PROBLEMS = 3

export function Apps() {
  const [, namespace] = currentRoute.value.path
  const { isGone, error } = useObject(namespace && collectionPath(NAMESPACES), namespace ?? '')
  if (namespace === undefined) return <AppList />
  const isDenied = isForbidden({ verb: 'list', group: '', resource: 'pods', namespace })
  const isMissing = isGone && !error
  if (!isDenied && !isMissing) return <AppPage namespace={namespace} />
  return (
    <>
      <Title title={namespace} breadcrumbs={<a href={hrefOf('apps')}>Applications</a>} />
      <Empty>
        {isDenied ? 'You do not have permission to view this namespace.' : 'This namespace does not exist.'}
      </Empty>
    </>
  )
}

function AppPage({ namespace }: { readonly namespace: string }) {
  const workloads = useWorkloads(namespace)
  const { value, failure } = useFleetReport(MAX_PROBLEMS)
  const fleetReport = failure === undefined ? value : undefined
  const report = fleetReport && reportOfNamespace(fleetReport, namespace)
  const states = workloads.items
    ?.filter(({ kind }) => isLongRunning(kind))
    .map((workload) => progressOf(workload).state)
  const isProject = workloads.items?.some(isComposeObject)
  const note = (
    <>
      {states && (value || failure) && <StateMark state={appState(fleetReport, namespace, states)} />}
      {isProject && <span class="muted">Compose project</span>}
    </>
  )
  const period = currentPeriod()
  return (
    <>
      <Title title={namespace} note={note}>
        {isProject && <ProjectRollback namespace={namespace} />}
        <a class="button" href={hrefOfList(KINDS.pod, namespace)}>
          Pods
        </a>
      </Title>
      {failure !== undefined && <p class="failure">The diagnosis failed: {failure}</p>}
      {report && <Problems report={report} />}
      <ServicesPanel namespace={namespace} workloads={workloads} problems={report?.problems ?? []} />
      <Notices title="In progress" tone="working" notices={report?.progressing ?? []} />
      <UsageCharts query={{ namespace }} period={period} />
      <TimelinePanel query={{ namespace }} period={period} />
      <VolumesPanel namespace={namespace} problems={report?.problems ?? []} />
      <Notices title="Notices" tone="quiet" notices={report?.notices ?? []} />
      <LogSearch namespace={namespace} period={period} />
    </>
  )
}

function Problems({ report }: { readonly report: FleetReport }) {
  const isExpanded = currentRoute.value.query.get('problems') === 'all'
  const problems = isExpanded ? report.problems : report.problems.slice(0, FIRST_PROBLEMS)
  return <ProblemList report={{ ...report, problems }} isExpanded={isExpanded} />
}

/** A CronJob stands for its Jobs. */
function useWorkloads(namespace: string): Objects<Workload> {
  const lists = WORKLOAD_KINDS.map((type) => useObjects<Workload>(collectionPath(type, namespace)))
  if (lists.some(({ items }) => items === undefined)) return { items: undefined }
  const all = lists.flatMap(({ items }) => items ?? [])
  const error = lists.find((list) => list.error)?.error
  return { items: all.filter(({ metadata }) => controllerOf(metadata)?.kind !== 'CronJob'), ...(error && { error }) }
}
