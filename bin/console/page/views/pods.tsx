import { StateMark } from '../components/indicators.tsx'
import { Listing } from '../components/listing.tsx'
import type { Column } from '../components/table.tsx'
import type { Feed } from '../data/feed.ts'
import { BY_MACHINE, BY_NAMESPACE, BY_STATE, useFeed } from '../data/feeds.ts'
import { podState, urgencyOf } from '../format/states.ts'
import { Ago, timeOfAge } from '../format/times.tsx'
import { hrefOf } from '../router.ts'

const FILTERS = [
  { name: 'state', by: BY_STATE, isOffered: true },
  { name: 'namespace', by: BY_NAMESPACE, isOffered: true },
  { name: 'machine', by: BY_MACHINE, isOffered: false },
]

export function Pods() {
  const feed = useFeed('pods')
  return (
    <Listing
      title="Pods"
      feed={feed}
      columns={columnsOf(feed)}
      narrowings={FILTERS}
      inWords={(key) => feed.textOf(key, 'Node')}
      href={(key) => hrefOf('pods', ...key.split('/'))}
      command="kubectl run web --image=nginx"
    />
  )
}

function columnsOf(feed: Feed): readonly Column[] {
  const stateOf = (key: string) => podState((column) => feed.cellOf(key, column))
  const sinceOf = (key: string) => timeOfAge(feed.cellOf(key, 'Age'), feed.rows.get(key)?.atMs ?? 0)
  return [
    { title: 'Name', class: 'name', cell: (key) => key },
    {
      title: 'State',
      class: 'state-wide',
      cell: (key) => <StateMark state={stateOf(key)} />,
      order: (key) => urgencyOf(stateOf(key)),
    },
    { title: 'Ready', class: 'short', cell: (key) => feed.textOf(key, 'Ready') },
    {
      title: 'Restarts',
      class: 'wide',
      cell: (key) => feed.textOf(key, 'Restarts'),
      order: (key) => -Number.parseInt(feed.textOf(key, 'Restarts'), 10) || 0,
    },
    {
      title: 'Machine',
      class: 'word',
      cell: (key) => feed.textOf(key, 'Node'),
      order: (key) => feed.textOf(key, 'Node'),
    },
    {
      title: 'Age',
      class: 'short',
      cell: (key) => {
        const atMs = sinceOf(key)
        return atMs === undefined ? '' : <Ago atMs={atMs} />
      },
      order: (key) => -(sinceOf(key) ?? 0),
    },
  ]
}
