/**
 * Presents movable units as pods to `kubectl drain`, which only handles pods. No other client sees them. Evicting such
 * a pod asks the controllers to move the unit; they decide the order and parallelism. The pod disappears once the
 * machine has released the unit.
 */

import { EVICT_FROM_ANNOTATION } from '../keys/machines.ts'
import type { ApiObject, Kind, Mirror, Mirrors, StoredObjectReader } from '../kind/kind.ts'
import { findDrainGroups } from '../machine/drain.ts'
import { Machine } from '../machine/machine.ts'
import { Unit } from './unit.ts'
import { isBoundByOwner } from './unit-set.ts'

const UNIT = Unit as unknown as Kind
const MACHINE = Machine as unknown as Kind
const NAMESPACE = 'flotilla-units'

export const UNIT_PODS: Mirror = {
  namespace: NAMESPACE,
  source: UNIT,
  command: 'kubectl drain',
  project: podOf,
  listByField: { field: 'spec.nodeName', list: podsOn },
  eviction: { evictionBlocker: explainEvictionRefusal, request: requestEviction },
}

/**
 * Returns undefined for a unit without a machine. The UID includes the machine, so a moved unit appears as a new pod.
 */
function podOf(source: ApiObject): ApiObject | undefined {
  const { apiVersion, kind, metadata, spec, status } = source as unknown as Unit
  const machine = status?.machineName || spec.machineName
  if (!machine) return undefined
  const { name, uid = '', creationTimestamp, resourceVersion, labels } = metadata
  const owner = { apiVersion, kind, name, uid, controller: true }
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: {
      name,
      namespace: NAMESPACE,
      uid: `${uid}.${machine}`,
      ownerReferences: [owner],
      ...(creationTimestamp && { creationTimestamp }),
      ...(resourceVersion && { resourceVersion }),
      ...(labels && { labels }),
    },
    spec: { nodeName: machine, containers: [] },
    status: { phase: 'Running' },
  }
}

async function podsOn(machine: string, stored: StoredObjectReader): Promise<Mirrors> {
  const units = await unitsOn(machine, stored)
  const unmovable = findDrainGroups(machine, units).flatMap(({ units, blockedReason }) =>
    blockedReason === undefined ? [] : units.map((unit) => ({ unit, stays: blockedReason })),
  )
  const unmovableUnits = new Set(unmovable.map(({ unit }) => unit))
  const moved = units.filter((unit) => !unmovableUnits.has(unit) && !isBoundByOwner(unit))
  return {
    objects: moved.flatMap((unit) => podOf(unit as unknown as ApiObject) ?? []),
    warnings: unmovable.map(({ unit, stays }) => `unit/${unit.metadata.name} stays on ${machine}: ${stays}`),
  }
}

/** The units that are assigned to the machine or still held by it. */
async function unitsOn(machine: string, stored: StoredObjectReader): Promise<Unit[]> {
  const found = new Map<string, Unit>()
  for (const field of ['spec.machineName', 'status.machineName'])
    for (const unit of await stored.list(UNIT, field, machine))
      if (!found.has(unit.metadata.name)) found.set(unit.metadata.name, unit as unknown as Unit)
  return [...found.values()]
}

async function explainEvictionRefusal(
  { metadata: { name }, spec }: ApiObject,
  stored: StoredObjectReader,
): Promise<string | undefined> {
  const { machineName: machine } = spec as Unit['spec']
  if (!machine) return undefined
  const groups = findDrainGroups(machine, await unitsOn(machine, stored))
  return groups.find(({ units }) => units.some(({ metadata }) => metadata.name === name))?.blockedReason
}

/**
 * kubectl does not say which machine it is draining, but it has cordoned that machine, except in a dry run. A unit on
 * an uncordoned machine has already moved, perhaps with its MachineOf peer, and must not be evicted again.
 */
function requestEviction(unit: ApiObject, stored: StoredObjectReader, dryRun: boolean): ApiObject | undefined {
  const { machineName } = unit.spec as Unit['spec']
  // A unit without a machine is already being moved.
  if (!machineName) return unit
  const machine = stored.find(MACHINE, machineName) as unknown as Machine | undefined
  if (!dryRun && machine?.spec?.unschedulable !== true) return undefined
  const annotations = { ...unit.metadata.annotations, [EVICT_FROM_ANNOTATION]: machineName }
  return { ...unit, metadata: { ...unit.metadata, annotations } }
}
