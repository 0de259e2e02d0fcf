/** The instances of a set, most urgent first. */
import { formatCount, StateMark } from '../components/indicators.tsx'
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
  return (
    <ul class="cards" aria-label="Instances">
      {urgent.slice(0, MAX_SHOWN).map(({ name, row, state }) => (
        <li key={name}>
          <a href={hrefOf('units', name)}>{name}</a> <StateMark state={state} />{' '}
          <span class="quiet">{feed.text(row, 'Machine') || feed.text(row, 'Scheduled')}</span>
        </li>
      ))}
      {urgent.length > MAX_SHOWN && (
        <li>
          <a href={hrefOf('units', { set })}>all {formatCount(urgent.length)}</a>
        </li>
      )}
    </ul>
  )
}
