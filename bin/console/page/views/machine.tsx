/** Detail view of a machine. */

import type { Pod } from '../../../../crds/kubernetes/index.ts'
import type { Machine as MachineObject } from '../../../../crds/machine/machine.ts'
import type { Unit } from '../../../../crds/unit/unit.ts'
import type { UpdatePolicy } from '../../../../crds/update-policy/update-policy.ts'
import { findCondition } from '../../../../lib/controller/conditions.ts'
import { findUpdatePolicy } from '../../../../lib/domain/diagnosis/update.ts'
import { fieldEquals } from '../../../../lib/http/query.ts'
import { Actions } from '../components/actions.tsx'
import { Explanation } from '../components/explanation.tsx'
import { Graphs } from '../components/graph.tsx'
import { Log } from '../components/log.tsx'
import { TerminalLink } from '../components/terminal-link.tsx'
import { useObject, useObjects } from '../data/objects.ts'
import { isPermitted } from '../data/permissions.ts'
import { UsageAndTimeline } from '../history/usage-and-timeline.tsx'
import { KINDS } from '../kinds.ts'
import { MACHINES, machineActions } from '../machines/machine-actions.ts'
import { MissingObject, ObjectPage } from '../objects/object-page.tsx'
import { currentRoute } from '../router.ts'
import { POLICIES } from '../updates/update-actions.ts'
import { MachineDetails } from './machine-details.tsx'
import { DrainPanel } from './machine-drain-panel.tsx'
import { FailurePanel } from './machine-failure-panel.tsx'
import { MachineWorkloads } from './machine-workloads.tsx'

const UNITS = '/apis/flotilla.dev/v1/units'

export function Machine() {
  const [, name = ''] = currentRoute.value.path
  const watched = useObject<MachineObject>(MACHINES, name)
  const machine = watched.object
  const units = useUnitsOn(name)
  const { items: pods } = useObjects<Pod>(selected('/api/v1/pods', 'spec.nodeName', name))
  // Waits for all lists, so that the machine does not briefly appear empty.
  if (machine && units && pods) return <MachineView machine={machine} units={units} pods={pods} />
  return <MissingObject type={KINDS.machine} name={name} watched={watched} />
}

interface MachineViewProps {
  readonly machine: MachineObject
  readonly units: readonly Unit[]
  readonly pods: readonly Pod[]
}

function MachineView({ machine, units, pods }: MachineViewProps) {
  const { name } = machine.metadata
  const { items: policies = [] } = useObjects<UpdatePolicy>(POLICIES)
  const policy = findUpdatePolicy(machine, policies)
  const mayReadJournal = isPermitted({ verb: 'get', group: 'flotilla.dev', resource: 'machines/log', name })
  const journal = (
    <Log subject={name} sources={[{ path: `${MACHINES}/${encodeURIComponent(name)}/log`, machine: name, name: '' }]} />
  )
  return (
    <ObjectPage
      type={KINDS.machine}
      object={machine}
      actions={
        <>
          <Actions actions={machineActions(machine, units.length, policy)} />
          <TerminalLink of="machine" name={name} />
        </>
      }
      sections={{
        ...(mayReadJournal && { journal: { title: 'Journal', content: journal } }),
        facts: { title: 'Details', content: <MachineDetails machine={machine} policy={policy} /> },
      }}
    >
      <Explanation object={machine} />
      <DrainPanel machine={machine} units={units} pods={pods} />
      <Graphs
        path={`/apis/metrics.k8s.io/v1beta1/nodes/${encodeURIComponent(name)}/history`}
        marks={marksOf(machine)}
      />
      <MachineWorkloads name={name} units={units} pods={pods} />
      <UsageAndTimeline object={machine} />
      <FailurePanel name={name} inputs={[machine.metadata.generation, units.length, pods.length]} />
    </ObjectPage>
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
