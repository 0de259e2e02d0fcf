/** Detail view of a unit or a set. */
import { useMemo, useState } from 'preact/hooks'
import type { Machine } from '../../../../crds/machine/machine.ts'
import type { Unit as UnitObject } from '../../../../crds/unit/unit.ts'
import { INSTANCE_OF, isParent } from '../../../../crds/unit/unit-set.ts'
import { explainUnit } from '../../../cli/why/why-unit.ts'
import { Actions } from '../components/actions.tsx'
import { EditLink } from '../components/edit-link.tsx'
import { Events } from '../components/events.tsx'
import { Explanation } from '../components/explanation.tsx'
import { Graphs } from '../components/graph.tsx'
import { Empty, StateMark } from '../components/indicators.tsx'
import { Log } from '../components/log.tsx'
import { PlacementFixes, usePlacement } from '../components/placement.tsx'
import { Title } from '../components/shell.tsx'
import { TerminalLink } from '../components/terminal-link.tsx'
import type { Feed } from '../data/feed.ts'
import { BY_SET, useFeed } from '../data/feeds.ts'
import { useObject } from '../data/objects.ts'
import { useThrottledVersion } from '../data/throttle.ts'
import { unitState } from '../format/states.ts'
import { nowMs } from '../format/times.tsx'
import type { LogSource } from '../log/source.ts'
import { hrefOf } from '../router.ts'
import { actionsOf, UNITS, unitPath } from '../units/unit-actions.tsx'
import { Instances } from './instances.tsx'
import './one.css'

export function Unit({ name }: { readonly name: string }) {
  const { object: unit, isGone, refusal } = useObject<UnitObject>(UNITS, name)
  if (unit) return <UnitView unit={unit} />
  return (
    <>
      <Title title={name} />
      {isGone && (
        <Empty commands={refusal ? [] : [`flotilla apply -f ${name}`]}>
          {refusal ? refusal.message : 'Unit not found. To create it, run:'}
        </Empty>
      )}
    </>
  )
}

function UnitView({ unit }: { readonly unit: Readonly<UnitObject> }) {
  const { name } = unit.metadata
  const { machineName } = unit.spec
  const { object: machine, isGone } = useObject<Machine>(
    machineName ? '/apis/flotilla.dev/v1/machines' : undefined,
    machineName ?? '',
  )
  const [starts, setStarts] = useState<readonly number[]>([])
  const marks = useMemo(() => starts.map((atMs) => ({ atMs, text: 'started' })), [starts])
  const feed = useFeed('units')
  useThrottledVersion([feed])
  const instances = [...feed.rows.group(BY_SET, name)]
  const row = feed.rows.get(name)
  const set = unit.metadata.annotations?.[INSTANCE_OF]
  const isWaiting = !machineName && !isParent(unit) && unit.spec.desiredState !== 'inactive'
  const placement = usePlacement(isWaiting ? unit : undefined)
  const { diagnosis } = placement
  const isMachineKnown = !machineName || machine !== undefined || isGone
  return (
    <>
      <Title title={name}>
        {row && <StateMark state={unitState((column) => feed.cell(row, column))} />}
        {set && <a href={hrefOf('units', set)}>instance of {set}</a>}
        <Actions
          actions={actionsOf(
            unit,
            instances.filter((each) => feed.textOf(each, 'Holder') !== ''),
          )}
        />
        <EditLink group="flotilla.dev" resource="units" name={name} />
        {unit.status?.machineName && <TerminalLink of="unit" name={name} />}
      </Title>
      {isMachineKnown && (
        <Explanation of={name} told={explainUnit({ unit, machine, diagnosis, now: new Date(nowMs.value) })}>
          {isWaiting && <PlacementFixes placement={placement} />}
        </Explanation>
      )}
      {isParent(unit) && <Instances feed={feed} set={name} names={instances} />}
      <Log of={name} sources={isParent(unit) ? sourcesIn(feed, instances) : sourcesOf(unit)} onStarts={setStarts} />
      {!isParent(unit) && unit.status?.machineName && (
        <Graphs path={`/apis/metrics.k8s.io/v1beta1/units/${encodeURIComponent(name)}/history`} marks={marks} />
      )}
      <details>
        <summary>Events</summary>
        <Events kind="Unit" name={name} uid={unit.metadata.uid} />
      </details>
      <Ports unit={unit} />
      <details>
        <summary>Unit file</summary>
        <pre>{unit.spec.content}</pre>
      </details>
    </>
  )
}

/** The declared ports, linked to the observed listeners in the network view. */
function Ports({ unit: { spec } }: { readonly unit: Readonly<UnitObject> }) {
  if (!spec.ports?.length) return null
  return (
    <p class="bar">
      Listens on
      {spec.ports.map(({ port, protocol, name }) => (
        <a key={`${port} ${protocol}`} href={hrefOf('network', { port: String(port) })}>
          {port}/{protocol} {name}
        </a>
      ))}
    </p>
  )
}

function sourcesOf(unit: Readonly<UnitObject>): readonly LogSource[] {
  const machine = unit.status?.machineName || unit.spec.machineName
  return machine ? [sourceOf(unit.metadata.name, machine)] : []
}

function sourceOf(name: string, machine: string): LogSource {
  return { path: `${unitPath(name)}/log`, machine, name }
}

/** Returns undefined until the list has loaded, because sources that are added later are read without their history. */
function sourcesIn(feed: Feed, names: readonly string[]): readonly LogSource[] | undefined {
  if (feed.reading.value !== undefined) return undefined
  return names.flatMap((name) => {
    const row = feed.rows.get(name)
    const machine = row && (feed.text(row, 'Holder') || feed.text(row, 'Machine'))
    return machine ? [sourceOf(name, machine)] : []
  })
}
