/** Units and machines for the tests of the placement rules. */
import type { Action } from '../../../../controllers/scheduler/plan.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import type { Unit } from '../../../../crds/unit/unit.ts'
import { machine, unit } from '../../../support/objects/objects.ts'

export type Placement = NonNullable<Unit['spec']['placement']>

export const file = (name: string, xFleet: string, spec: Partial<Unit['spec']> = {}) =>
  unit(name, { spec: { content: `[Service]\n[X-Fleet]\n${xFleet}\n`, ...spec } })
export const fields = (name: string, placement: Placement, spec: Partial<Unit['spec']> = {}) =>
  unit(name, { spec: { placement, ...spec } })
export const on = (machineName: string) => ({ machineName })

export function host(name: string, labels: Readonly<Record<string, string>> = {}, spec: Machine['spec'] = {}): Machine {
  const object = machine(name, { spec, machineID: `${name.repeat(4)}0123` })
  const allocatable = { cpu: '2', memory: '1Gi', units: '3' }
  return { ...object, metadata: { ...object.metadata, labels }, status: { ...object.status, allocatable } }
}
export const tainted = (name: string, effect: 'NoSchedule' | 'PreferNoSchedule' | 'NoExecute') =>
  host(name, {}, { taints: [{ key: 'k', value: 'v', effect }] })

export const east = host('m1', { region: 'east', disk: 'ssd', 'kubernetes.io/os': 'linux', cpus: '8' })
export const west = host('m2', { region: 'west', disk: 'hdd', cpus: '16' })

export const brief = (action: Action): string =>
  action.do === 'explain'
    ? `${action.unit.metadata.name}: ${action.reason}`
    : `${action.unit.metadata.name} ${action.do} ${action.machine}`
