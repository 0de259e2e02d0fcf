/** The units and pods on a machine, unhealthy ones first. */
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import type { Unit } from '../../../../crds/unit/unit.ts'
import { findCondition } from '../../../../lib/controller/conditions.ts'
import { Empty, formatCount, StateMark } from '../components/indicators.tsx'
import { stateOfUnit } from '../data/object-cells.ts'
import { podState, type State, type Tone } from '../format/states.ts'
import { sanitizeLine } from '../format/text.ts'
import { hrefOf } from '../router.ts'

interface MachineWorkloadsProps {
  readonly name: string
  readonly units: readonly Unit[]
  readonly pods: readonly Pod[]
}

interface Line {
  readonly name: string
  readonly href: string
  readonly state: State
  readonly said: string
}

const SHOWN = 200
const ORDER: readonly Tone[] = ['broken', 'unknown', 'warning', 'working', 'well', 'quiet']

export function MachineWorkloads({ name, units, pods }: MachineWorkloadsProps) {
  const lines = [...units.map(lineOfUnit), ...pods.map(lineOfPod)]
  if (lines.length === 0)
    return (
      <Empty commands={['flotilla apply -f web.service']}>This machine has no workloads. To start a unit, run:</Empty>
    )
  lines.sort((a, b) => ORDER.indexOf(a.state.tone) - ORDER.indexOf(b.state.tone))
  return (
    <section aria-label={`Workloads on ${name}`} class="panel">
      <ul class="states">
        {lines.slice(0, SHOWN).map(({ name, href, state, said: conditionMessage }) => (
          <li key={href}>
            <StateMark state={state} />
            <a href={href}>{name}</a>
            <span class="quiet">{conditionMessage}</span>
          </li>
        ))}
      </ul>
      {lines.length > SHOWN && (
        <a href={hrefOf('units', { machine: name })}>All {formatCount(units.length)} units on this machine</a>
      )}
    </section>
  )
}

function lineOfUnit(unit: Unit): Line {
  const { name } = unit.metadata
  const conditionMessage = sanitizeLine(findCondition(unit.status?.conditions, 'Active')?.message ?? '', 120)
  return { name, href: hrefOf('units', name), state: stateOfUnit(unit), said: conditionMessage }
}

function lineOfPod({ metadata: { namespace = '', name = '' }, status }: Pod): Line {
  const { phase = 'Pending', message = '' } = status ?? {}
  const state = podState((column) => (column === 'Status' ? phase : undefined))
  return {
    name: `${namespace}/${name}`,
    href: hrefOf('pods', namespace, name),
    state,
    said: sanitizeLine(message, 120),
  }
}
