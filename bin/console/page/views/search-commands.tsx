/** For a query such as `restart web`, offers the action on each match. Nothing runs without confirmation. */

import type { Machine } from '../../../../crds/machine/machine.ts'
import type { Unit } from '../../../../crds/unit/unit.ts'
import type { UpdatePolicy } from '../../../../crds/update-policy/update-policy.ts'
import { findUpdatePolicy } from '../../../../lib/domain/diagnosis/update.ts'
import { type Action, Actions } from '../components/actions.tsx'
import { BY_MACHINE, BY_SET, useFeed } from '../data/feeds.ts'
import { useObject, useObjects } from '../data/objects.ts'
import { filterRows } from '../data/selection.ts'
import { useThrottledVersion } from '../data/throttle.ts'
import { MACHINES, machineActions } from '../machines/machine-actions.ts'
import { hrefOf } from '../router.ts'
import type { Command } from '../search.ts'
import { actionsOf, UNITS } from '../units/unit-actions.tsx'

/** Each match holds a watch. */
const MAX_SHOWN = 8

export function Commands({ command }: { readonly command: Command }) {
  const feed = useFeed(command.targetKind === 'unit' ? 'units' : 'machines')
  useThrottledVersion([feed])
  const names = filterRows(feed.rows, { text: command.text, groups: [] }, () => '')
  const One = command.targetKind === 'unit' ? OfUnit : OfMachine
  return (
    <section class="panel" aria-label="Commands">
      <h2>{command.title}</h2>
      {names.length === 0 && <p class="muted">No {command.targetKind} has this name.</p>}
      <ul>
        {names.slice(0, MAX_SHOWN).map((name) => (
          <One key={name} name={name} title={command.title} />
        ))}
      </ul>
      {names.length > MAX_SHOWN && <p class="muted">and {names.length - MAX_SHOWN} more: type more of the name</p>}
    </section>
  )
}

interface ObjectCommandProps {
  readonly name: string
  /** The action's title. */
  readonly title: string
}

function OfUnit({ name, title }: ObjectCommandProps) {
  const { object: unit } = useObject<Unit>(UNITS, name)
  const feed = useFeed('units')
  const placed = [...feed.rows.group(BY_SET, name)].filter((one) => feed.textOf(one, 'Machine') !== '')
  return <Offer at="units" name={name} title={title} actions={unit && actionsOf(unit, placed)} />
}

function OfMachine({ name, title }: ObjectCommandProps) {
  const { object: machine } = useObject<Machine>(MACHINES, name)
  const { items: policies = [] } = useObjects<UpdatePolicy>('/apis/flotilla.dev/v1/updatepolicies')
  const units = useFeed('units').rows.group(BY_MACHINE, name).size
  const actions = machine && machineActions(machine, units, findUpdatePolicy(machine, policies))
  return <Offer at="machines" name={name} title={title} actions={actions} />
}

interface OfferProps extends ObjectCommandProps {
  readonly at: string
  /** Undefined while loading. */
  readonly actions: readonly Action[] | undefined
}

function Offer({ at, name, title, actions }: OfferProps) {
  const offered = actions?.filter((action) => action.title === title)
  return (
    <li class="bar">
      <a href={hrefOf(at, name)}>{name}</a>
      <Actions actions={offered ?? []} />
      {offered?.length === 0 && <span class="quiet">not available in the current state</span>}
    </li>
  )
}
