/** Start page: the fleet's problems, totals, machines and recent activity. */
import type { UpdatePolicy } from '../../../../crds/update-policy/update-policy.ts'
import { findCondition } from '../../../../lib/controller/conditions.ts'
import type { FleetReport } from '../../../../lib/domain/diagnosis/report.ts'
import { abbreviateList } from '../../../../lib/util/text.ts'
import { Actions } from '../components/actions.tsx'
import { Empty, formatCount, Shape, StateMark } from '../components/indicators.tsx'
import { NamespacePicker } from '../components/namespace-picker.tsx'
import { Title } from '../components/shell.tsx'
import { useFleetReport } from '../data/diagnosis.ts'
import { useFeed } from '../data/feeds.ts'
import { confinedNamespace } from '../data/namespace.ts'
import { useObjects } from '../data/objects.ts'
import { useThrottledVersion } from '../data/throttle.ts'
import { sanitizeLine } from '../format/text.ts'
import { inLocalTimes } from '../format/times.tsx'
import { currentPeriod } from '../history/period-picker.tsx'
import { TimelinePanel } from '../history/timeline-panel.tsx'
import { currentRoute, hrefOf } from '../router.ts'
import { policyState, rebootLocksIn } from '../updates/rollout-summary.ts'
import { haltOrResume, POLICIES } from '../updates/update-actions.ts'
import { RecentActivity } from './activity.tsx'
import { Counts } from './counts.tsx'
import { MAX_CARDS, MachineCards } from './machine-cards.tsx'
import { MachineMap } from './machine-map.tsx'
import { Notices, ProblemList } from './problem-list.tsx'

const PROBLEMS = { first: 5, all: 200 }

export function Overview() {
  const lists = { machines: useFeed('machines'), units: useFeed('units'), pods: useFeed('pods') }
  useThrottledVersion(Object.values(lists))
  const isExpanded = currentRoute.value.query.get('problems') === 'all'
  const { value: report, failure } = useFleetReport(isExpanded ? PROBLEMS.all : PROBLEMS.first)
  const { items: policies = [] } = useObjects<UpdatePolicy>(POLICIES)
  const isEmpty = Object.values(lists).every(({ rows, reading, error }) => {
    return rows.size === 0 && reading.value === undefined && error.value === undefined
  })
  const headline = failure === undefined ? healthHeadline(report, isEmpty) : 'Health unknown'
  const namespace = confinedNamespace()
  const isHealthy = failure === undefined && report?.problemCount === 0 && !isEmpty && countUnavailable(report) === 0
  return (
    <>
      <Title title={headline} note={isHealthy && <Shape tone="well" />}>
        {namespace && <NamespacePicker namespace={namespace} />}
      </Title>
      <p class="hidden" role="status">
        {headline}
      </p>
      {failure !== undefined && <p class="failure">The diagnosis failed: {failure}</p>}
      {report && <ProblemList report={report} isExpanded={isExpanded} />}
      {isEmpty && <FirstSteps />}
      <Rollouts policies={policies} />
      <Counts lists={lists} report={report} />
      {lists.machines.rows.size > MAX_CARDS ? <MachineMap lists={lists} /> : <MachineCards lists={lists} />}
      {report && <Notices title="In progress" tone="working" notices={report.progressing} />}
      {report && <Notices title="Notices" tone="quiet" notices={report.notices} />}
      <TimelinePanel query={{ namespace }} period={currentPeriod()} isStandalone />
      <RecentActivity />
      {report && report.notChecked.length > 0 && (
        <p class="quiet">Checked only as far as your permissions allow: {report.notChecked.join(', ')}.</p>
      )}
    </>
  )
}

function healthHeadline(report: FleetReport | undefined, isEmpty: boolean): string {
  if (report === undefined) return 'Loading'
  const count = report.problemCount
  if (count === 0 && countUnavailable(report) > 0) return `${formatCount(countUnavailable(report))} not available yet`
  if (count === 0) return isEmpty ? 'The fleet is empty' : 'No problems'
  return count === 1 ? '1 problem needs attention' : `${formatCount(count)} problems need attention`
}

function countUnavailable({ progressing }: FleetReport): number {
  return progressing.filter(({ isDown }) => isDown).length
}

function FirstSteps() {
  return (
    <Empty commands={['flotilla token create', 'flotilla apply -f web.service']}>
      There are no machines or units yet. The first command prints the join command for a new host. The second runs a
      unit file in the fleet.
    </Empty>
  )
}

const AT_REST: ReadonlySet<string> = new Set(['Unknown', 'Complete', 'Off', 'NoMachines', 'RolledBack'])
const MOST_NAMED = 3

/** Overview panel for rollouts that are in progress or need attention. */
function Rollouts({ policies }: { readonly policies: readonly UpdatePolicy[] }) {
  const running = policies.filter(
    (policy) => !AT_REST.has(policyState(policy).label) || rebootLocksIn(policy, []).length > 0,
  )
  if (running.length === 0) return null
  return (
    <section aria-label="Updates" class="panel">
      {running.map((policy) => (
        <Rollout key={policy.metadata.name} policy={policy} />
      ))}
    </section>
  )
}

function Rollout({ policy }: { readonly policy: UpdatePolicy }) {
  const { name } = policy.metadata
  const { total = 0, updated = 0, conditions } = policy.status ?? {}
  const progressMessage = findCondition(conditions, 'Progressing')?.message
  return (
    <div class="bar">
      <StateMark state={policyState(policy)} />
      <p class="grow">
        <a href={hrefOf('updates', name)}>Update {name}</a>
        {total > 0 && `: ${Math.floor((100 * updated) / total)} %`}
        {describeLockHolders(policy)}
        <br />
        <small>{progressMessage && sanitizeLine(inLocalTimes(progressMessage))}</small>
      </p>
      <progress value={updated} max={Math.max(1, total)} aria-label={`Machines that ${name} has updated`} />
      <Actions actions={[haltOrResume(policy)]} />
    </div>
  )
}

function describeLockHolders(policy: UpdatePolicy): string {
  const names = rebootLocksIn(policy, []).map(({ name }) => name)
  if (names.length === 0) return ''
  return `, ${abbreviateList(names, MOST_NAMED)} ${names.length === 1 ? 'holds' : 'hold'} a reboot lock`
}
