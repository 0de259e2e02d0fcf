/** Detail view of a machine. */
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import type { Machine as MachineObject } from '../../../../crds/machine/machine.ts'
import type { Unit } from '../../../../crds/unit/unit.ts'
import type { UpdatePolicy } from '../../../../crds/update-policy/update-policy.ts'
import { findCondition } from '../../../../lib/controller/conditions.ts'
import { fieldEquals } from '../../../../lib/http/query.ts'
import { explainMachine } from '../../../cli/why/why-machine.ts'
import { policyOf } from '../../../cli/why/why-update.ts'
import { Actions } from '../components/actions.tsx'
import { EditLink } from '../components/edit-link.tsx'
import { Explanation } from '../components/explanation.tsx'
import { Graphs } from '../components/graph.tsx'
import { Empty, formatCount } from '../components/indicators.tsx'
import { Log } from '../components/log.tsx'
import { Title } from '../components/shell.tsx'
import { TerminalLink } from '../components/terminal-link.tsx'
import { useObject, useObjects } from '../data/objects.ts'
import { isPermitted } from '../data/permissions.ts'
import { MACHINES, machineActions } from '../machines/machine-actions.ts'
import { currentRoute, hrefOf } from '../router.ts'
import { POLICIES } from '../updates/update-actions.ts'
import { MachineDetails } from './machine-details.tsx'
import { DrainPanel } from './machine-drain-panel.tsx'
import { MachineWorkloads } from './machine-workloads.tsx'

const UNITS = '/apis/flotilla.dev/v1/units'

export function Machine({ name }: { readonly name: string }) {
  const { object: machine, isGone, refusal } = useObject<MachineObject>(MACHINES, name)
  const units = useUnitsOn(name)
  const { items: pods } = useObjects<Pod>(selected('/api/v1/pods', 'spec.nodeName', name))
  // Waits for all lists, so that the machine does not briefly appear empty.
  if (machine && units && pods) return <MachineView machine={machine} units={units} pods={pods} />
  return (
    <>
      <Title title={name} />
      {isGone && !refusal && <Empty commands={['flotilla get machines']}>There is no machine {name}.</Empty>}
      {refusal && <Empty>{refusal.message}</Empty>}
    </>
  )
}

interface MachineViewProps {
  readonly machine: MachineObject
  readonly units: readonly Unit[]
  readonly pods: readonly Pod[]
}

function MachineView({ machine, units, pods }: MachineViewProps) {
  const { name } = machine.metadata
  const { items: policies = [] } = useObjects<UpdatePolicy>(POLICIES)
  const policy = policyOf(machine, policies)
  const show = currentRoute.value.query.get('show') ?? ''
  return (
    <>
      <Title title={name}>
        <Actions actions={machineActions(machine, units.length, policy)} />
        <EditLink group="flotilla.dev" resource="machines" name={name} />
        <TerminalLink of="machine" name={name} />
      </Title>
      <Explanation of={name} told={explainMachine({ machine, units, pods, policy })} />
      <DrainPanel machine={machine} units={units} pods={pods} />
      <Graphs
        path={`/apis/metrics.k8s.io/v1beta1/nodes/${encodeURIComponent(name)}/history`}
        marks={marksOf(machine)}
      />
      <Tabs name={name} show={show} units={units.length + pods.length} />
      {show === 'journal' ? (
        <Log of={name} sources={[{ path: `${MACHINES}/${encodeURIComponent(name)}/log`, machine: name, name: '' }]} />
      ) : show === 'facts' ? (
        <MachineDetails machine={machine} policy={policy} />
      ) : (
        <MachineWorkloads name={name} units={units} pods={pods} />
      )}
    </>
  )
}

interface TabsProps {
  readonly name: string
  readonly show: string
  /** Includes pods. */
  readonly units: number
}

function Tabs({ name, show, units }: TabsProps) {
  const mayRead = isPermitted({ verb: 'get', group: 'flotilla.dev', resource: 'machines/log', name })
  const parts = [
    ['', `Workloads: ${formatCount(units)}`],
    ...(mayRead ? [['journal', 'Journal']] : []),
    ['facts', 'Details'],
  ]
  return (
    <nav class="parts" aria-label={`Sections of ${name}`}>
      {parts.map(([part = '', title]) => (
        <a
          key={part}
          href={hrefOf('machines', name, part === '' ? {} : { show: part })}
          aria-current={part === show ? 'page' : undefined}
        >
          {title}
        </a>
      ))}
    </nav>
  )
}

function selected(collection: string, field: string, value: string): string {
  return `${collection}?fieldSelector=${encodeURIComponent(fieldEquals(field, value))}`
}

/** Units scheduled on or still held by the machine; undefined while loading. */
function useUnitsOn(name: string): readonly Unit[] | undefined {
  const { items: placed } = useObjects<Unit>(selected(UNITS, 'spec.machineName', name))
  const { items: held } = useObjects<Unit>(selected(UNITS, 'status.machineName', name))
  if (placed === undefined || held === undefined) return undefined
  const known = new Set(placed.map(({ metadata }) => metadata.name))
  return [...placed, ...held.filter(({ metadata }) => !known.has(metadata.name))]
}

function marksOf({ status }: MachineObject) {
  const ready = findCondition(status?.conditions, 'Ready')
  return ready
    ? [{ atMs: Date.parse(ready.lastTransitionTime), text: ready.status === 'True' ? 'ready' : 'not ready' }]
    : []
}
