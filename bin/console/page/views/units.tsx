import { StateMark } from '../components/indicators.tsx'
import { Listing } from '../components/listing.tsx'
import type { Column } from '../components/table.tsx'
import type { Feed } from '../data/feed.ts'
import { BY_MACHINE, BY_SET, BY_STATE, useFeed } from '../data/feeds.ts'
import { unitState, urgencyOf } from '../format/states.ts'
import { Ago, timeOfAge } from '../format/times.tsx'
import { hrefOf } from '../router.ts'

const FILTERS = [
  { name: 'state', by: BY_STATE, isOffered: true },
  { name: 'machine', by: BY_MACHINE, isOffered: false },
  { name: 'set', by: BY_SET, isOffered: false },
]

export function Units() {
  const feed = useFeed('units')
  return (
    <Listing
      title="Units"
      feed={feed}
      columns={columnsOf(feed)}
      narrowings={FILTERS}
      inWords={(key) => feed.textOf(key, 'Machine')}
      href={(key) => hrefOf('units', key)}
      command="flotilla apply -f web.service"
    />
  )
}

function columnsOf(feed: Feed): readonly Column[] {
  const stateOf = (key: string) => unitState((column) => feed.cellOf(key, column))
  const text = (title: string, width: string): Column => ({
    title,
    class: width,
    cell: (key) => feed.textOf(key, title),
    order: (key) => feed.textOf(key, title),
  })
  return [
    { title: 'Name', class: 'name', cell: (key) => key },
    {
      title: 'State',
      class: 'word',
      cell: (key) => feed.rows.get(key) && <StateMark state={stateOf(key)} />,
      order: (key) => urgencyOf(stateOf(key)),
    },
    {
      title: 'Since',
      class: 'short',
      cell: (key) => {
        const atMs = sinceOf(feed, key)
        return atMs === undefined ? '' : <Ago atMs={atMs} />
      },
      order: (key) => -(sinceOf(feed, key) ?? 0),
    },
    text('Machine', 'word'),
    text('Reason', 'wide'),
    {
      title: 'Restarts',
      class: 'number',
      cell: (key) => feed.textOf(key, 'Restarts'),
      order: (key) => -Number(feed.cellOf(key, 'Restarts') ?? 0),
    },
  ]
}

function sinceOf(feed: Feed, key: string): number | undefined {
  const row = feed.rows.get(key)
  return row && timeOfAge(feed.cell(row, 'Since'), row.atMs)
}
