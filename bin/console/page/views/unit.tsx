/** Detail view of a unit or a set. */
import { useMemo, useState } from 'preact/hooks'
import { INSTANCE_OF } from '../../../../crds/keys/workloads.ts'
import type { Unit as UnitObject } from '../../../../crds/unit/unit.ts'
import { isParent } from '../../../../crds/unit/unit-set.ts'
import { stateDirectories } from '../../../../lib/domain/backups/state-directories.ts'
import { Actions } from '../components/actions.tsx'
import { Explanation } from '../components/explanation.tsx'
import { Graphs } from '../components/graph.tsx'
import { formatCount, StateMark } from '../components/indicators.tsx'
import { Log } from '../components/log.tsx'
import { Grid, Panel } from '../components/panels.tsx'
import { TerminalLink } from '../components/terminal-link.tsx'
import type { Feed } from '../data/feed.ts'
import { BY_SET, useFeed } from '../data/feeds.ts'
import { useObject } from '../data/objects.ts'
import { compareNames } from '../data/rows.ts'
import { useThrottledVersion } from '../data/throttle.ts'
import { unitState, urgencyOf } from '../format/states.ts'
import { UsageAndTimeline } from '../history/usage-and-timeline.tsx'
import { KINDS } from '../kinds.ts'
import type { LogSource } from '../log/source.ts'
import { CopiesPanel } from '../objects/data-copies.tsx'
import { Metadata } from '../objects/metadata.tsx'
import { MissingObject, ObjectPage } from '../objects/object-page.tsx'
import { BackupsPanel } from '../objects/volume-backups.tsx'
import { currentRoute, hrefOf } from '../router.ts'
import { actionsOf, UNITS, unitPath } from '../units/unit-actions.tsx'

export function Unit() {
  const [, name = ''] = currentRoute.value.path
  const watched = useObject<UnitObject>(UNITS, name)
  return watched.object ? (
    <UnitView unit={watched.object} />
  ) : (
    <MissingObject type={KINDS.unit} name={name} watched={watched} />
  )
}

function UnitView({ unit }: { readonly unit: Readonly<UnitObject> }) {
  const { name } = unit.metadata
  const { machineName } = unit.spec
  const [starts, setStarts] = useState<readonly number[]>([])
  const marks = useMemo(() => starts.map((atMs) => ({ atMs, text: 'started' })), [starts])
  const feed = useFeed('units')
  useThrottledVersion([feed])
  const instances = [...feed.rows.group(BY_SET, name)]
  const row = feed.rows.get(name)
  const set = unit.metadata.annotations?.[INSTANCE_OF]
  const placed = instances.filter((each) => feed.textOf(each, 'Holder') !== '')
  const facts = {
    Machine: machineName && <a href={hrefOf('machines', machineName)}>{machineName}</a>,
    'Instance of': set && <a href={hrefOf('units', set)}>{set}</a>,
    Ports: portLinks(unit),
  }
  return (
    <ObjectPage
      type={KINDS.unit}
      object={unit}
      state={row && unitState((column) => feed.cell(row, column))}
      actions={
        <>
          <Actions actions={actionsOf(unit, placed)} />
          {unit.status?.machineName && <TerminalLink of="unit" name={name} />}
        </>
      }
    >
      <Explanation object={unit} />
      {isParent(unit) && <Instances feed={feed} set={name} names={instances} />}
      <Log
        subject={name}
        sources={isParent(unit) ? sourcesIn(feed, instances) : sourcesOf(unit)}
        onStarts={setStarts}
      />
      {!isParent(unit) && unit.status?.machineName && (
        <Graphs path={`/apis/metrics.k8s.io/v1beta1/units/${encodeURIComponent(name)}/history`} marks={marks} />
      )}
      <UsageAndTimeline object={unit} />
      {stateDirectories(unit).length > 0 && <CopiesPanel object={unit} />}
      {stateDirectories(unit).length > 0 && <BackupsPanel object={unit} />}
      <div class="columns">
        <Panel title="Unit file">
          <pre>{unit.spec.content}</pre>
        </Panel>
        <Metadata object={unit} facts={facts} />
      </div>
    </ObjectPage>
  )
}

/** The declared ports, linked to the observed listeners in the network view. */
function portLinks({ spec }: Readonly<UnitObject>) {
  return spec.ports?.map(({ port, protocol, name }) => (
    <p key={`${port} ${protocol}`}>
      <a href={hrefOf('network', { port: String(port) })}>
        {port}/{protocol} {name}
      </a>
    </p>
  ))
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

const MAX_SHOWN = 24

interface InstancesProps {
  readonly feed: Feed
  /** `web@.service` */
  readonly set: string
  readonly names: readonly string[]
}

/** The instances of a set, most urgent first. */
function Instances({ feed, set, names }: InstancesProps) {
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
