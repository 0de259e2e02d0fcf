/** The instances of a set, most urgent first. */
import { formatCount, StateMark } from '../components/indicators.tsx'
import { Grid, Panel } from '../components/panels.tsx'
import type { Feed } from '../data/feed.ts'
import { compareNames } from '../data/rows.ts'
import { unitState, urgencyOf } from '../format/states.ts'
import { hrefOf } from '../router.ts'

const MAX_SHOWN = 24

interface InstancesProps {
  readonly feed: Feed
  /** `web@.service` */
  readonly set: string
  readonly names: readonly string[]
}

export function Instances({ feed, set, names }: InstancesProps) {
  const known = names.flatMap((name) => {
    const row = feed.rows.get(name)
    return row ? [{ name, row, state: unitState((column) => feed.cell(row, column)) }] : []
  })
  const urgent = known.toSorted(
    (one, other) => urgencyOf(one.state) - urgencyOf(other.state) || compareNames(one.name, other.name),
  )
  const rows = urgent.slice(0, MAX_SHOWN).map(({ name, row, state }) => {
    const machine = feed.text(row, 'Machine')
    return [
      <a key="name" href={hrefOf('units', name)}>
        {name}
      </a>,
      <StateMark key="state" state={state} />,
      feed.text(row, 'Restarts'),
      machine ? (
        <a key="machine" href={hrefOf('machines', machine)}>
          {machine}
        </a>
      ) : (
        feed.text(row, 'Scheduled')
      ),
    ]
  })
  const all = urgent.length > MAX_SHOWN && <a href={hrefOf('units', { set })}>Show all {formatCount(urgent.length)}</a>
  return (
    <Panel title="Instances" aside={all}>
      <Grid columns={['Name', 'State', 'Restarts', 'Machine']} rows={rows} empty="No instances." />
    </Panel>
  )
}
