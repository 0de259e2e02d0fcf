/** Start page: the fleet's health, current problems and suggested fixes. */
import type { UpdatePolicy } from '../../../../crds/update-policy/update-policy.ts'
import { Empty, formatCount } from '../components/indicators.tsx'
import { Title } from '../components/shell.tsx'
import type { Feed } from '../data/feed.ts'
import { useFeed } from '../data/feeds.ts'
import { useObjects } from '../data/objects.ts'
import { useThrottledVersion } from '../data/throttle.ts'
import { findProblems } from '../overview/problems.ts'
import { POLICIES } from '../updates/update-actions.ts'
import { MachineMap } from './machine-map.tsx'
import { Counts } from './overview-counts.tsx'
import { ProblemList } from './problem-list.tsx'
import { RecentChanges } from './recent-changes.tsx'
import { isStuck, Rollouts } from './rollouts.tsx'

const SHOWN = 20

export function Overview() {
  const lists = { machines: useFeed('machines'), units: useFeed('units'), pods: useFeed('pods') }
  const { machines, units, pods } = lists
  useThrottledVersion([machines, units, pods])
  const problems = findProblems(lists, SHOWN)
  const loadingText = loadingMessage([machines, units, pods])
  const isEmpty = loadingText === undefined && machines.rows.size + units.rows.size === 0
  const { items: policies = [] } = useObjects<UpdatePolicy>(POLICIES)
  const count = problems.count + policies.filter(isStuck).length
  const answer = loadingText ?? (isEmpty ? 'The fleet is empty' : healthHeadline(count))
  return (
    <>
      <Title title={answer} />
      <p class="hidden" role="status">
        {answer}
      </p>
      {isEmpty ? <FirstSteps /> : <ProblemList troubles={problems} lists={lists} />}
      <Rollouts policies={policies} />
      <Counts lists={lists} />
      <MachineMap lists={lists} />
      <RecentChanges />
    </>
  )
}

function healthHeadline(count: number): string {
  if (count === 0) return 'No problems'
  return count === 1 ? '1 problem needs attention' : `${formatCount(count)} problems need attention`
}

/** Returns a progress message until all lists have loaded, so that health is not reported from partial data. */
function loadingMessage(feeds: readonly Feed[]): string | undefined {
  const readable = feeds.filter(({ refusal }) => refusal.value === undefined)
  if (readable.every(({ reading }) => reading.value === undefined)) return undefined
  const read = readable.reduce((sum, { rows }) => sum + rows.size, 0)
  const all = readable.reduce((sum, { rows, reading }) => sum + Math.max(rows.size, reading.value ?? 0), 0)
  return all === 0 ? 'Loading' : `Loading: ${formatCount(read)} of ${formatCount(all)}`
}

function FirstSteps() {
  return (
    <Empty commands={['flotilla token create', 'flotilla apply -f web.service']}>
      There are no machines or units yet. The first command prints the join command for a new host. The second runs a
      unit file in the fleet.
    </Empty>
  )
}
