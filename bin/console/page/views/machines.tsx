import { formatCount, StateMark } from '../components/indicators.tsx'
import { Listing } from '../components/listing.tsx'
import type { Column } from '../components/table.tsx'
import type { Feed } from '../data/feed.ts'
import { useFeed } from '../data/feeds.ts'
import { BY_STATE, BY_ZONE, type ListName } from '../data/lists.ts'
import { useMachineMetrics } from '../data/machine-metrics.ts'
import { useThrottledVersion } from '../data/throttle.ts'
import { urgencyOf } from '../format/states.ts'
import { Ago, timeOfAge } from '../format/times.tsx'
import { type MachineSummary, summarizeMachine } from '../machines/machine-summary.ts'
import { hrefOf } from '../router.ts'

const FILTERS = [
  { name: 'state', by: BY_STATE, isOffered: true },
  { name: 'zone', by: BY_ZONE, isOffered: true },
]

export function Machines() {
  const lists = { machines: useFeed('machines'), units: useFeed('units'), pods: useFeed('pods') }
  useThrottledVersion(Object.values(lists))
  const loads = useMachineMetrics().value
  return (
    <Listing
      title="Machines"
      feed={lists.machines}
      columns={columnsOf(lists, (name) => summarizeMachine(name, lists, loads))}
      narrowings={FILTERS}
      inWords={(key) => lists.machines.textOf(key, 'Release')}
      href={(key) => hrefOf('machines', key)}
      command="flotilla token create"
    />
  )
}

function columnsOf({ machines }: Readonly<Record<ListName, Feed>>, summary: (name: string) => MachineSummary) {
  const text = (title: string, width: string): Column => ({
    title,
    class: width,
    cell: (key) => machines.textOf(key, title),
    order: (key) => machines.textOf(key, title),
  })
  /** Sorts the largest value first. */
  const number = (title: string, of: (summary: MachineSummary) => number | undefined, unit = ''): Column => ({
    title,
    class: 'number',
    cell: (key) => {
      const value = of(summary(key))
      return value === undefined ? '' : formatCount(value) + unit
    },
    order: (key) => -(of(summary(key)) ?? -1),
  })
  const sinceMs = (key: string): number | undefined => {
    const row = machines.rows.get(key)
    return row && timeOfAge(machines.cell(row, 'Since'), row.atMs)
  }
  const columns: readonly Column[] = [
    { title: 'Name', class: 'name', cell: (key) => key },
    {
      title: 'State',
      class: 'word',
      cell: (key) => <StateMark state={summary(key).state} />,
      order: (key) => urgencyOf(summary(key).state),
    },
    {
      title: 'Since',
      class: 'short',
      cell: (key) => {
        const atMs = sinceMs(key)
        return atMs === undefined ? '' : <Ago atMs={atMs} />
      },
      order: (key) => -(sinceMs(key) ?? 0),
    },
    text('Reason', 'wide'),
    number('CPU', ({ cpuPercent }) => cpuPercent, ' %'),
    number('Memory', ({ memoryPercent }) => memoryPercent, ' %'),
    number('Set aside', ({ setAsidePercent }) => setAsidePercent, ' %'),
    number('Units', ({ units }) => units),
    number('Pods', ({ pods }) => pods),
    text('Update', 'word'),
    text('Release', 'word'),
  ]
  return columns
}
