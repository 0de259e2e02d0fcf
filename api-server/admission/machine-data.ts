/** Warns every client of the data that a drain, a removal or a deletion leaves on a machine. */
import { DataCopy, Machine, Unit } from '../../crds/index.ts'
import { isDraining } from '../../crds/machine/drain.ts'
import { activeRequest } from '../../crds/machine/drain-request.ts'
import { copiesOf } from '../../lib/data-copies/copies.ts'
import { describeMachineData, describePinnedData } from '../../lib/data-copies/on-machine.ts'
import { mayLeaveState } from '../../lib/workloads/unit-failover.ts'
import type { AdmissionPlugin, AdmissionRequest } from '../registry/admission.ts'
import { objectOf } from '../registry/entry.ts'
import type { PluginContext } from './dynamic/context.ts'

const LIST_COPIES = { verb: 'list', group: DataCopy.group, resource: DataCopy.plural }

export function machineDataWarnings(context: PluginContext): AdmissionPlugin {
  return {
    handles: (kind) => kind.key === Machine.key,
    validate: (object, request) => {
      const previous = request.previous as Machine | undefined
      if (previous === undefined) return
      const { name } = object.metadata
      const warnings = describeChange(object as Machine, previous, request, context)
      for (const warning of warnings) request.warn(warning)
      if (warnings.length > 0)
        request.warn(`to move volumes and unit state with their workloads, use "flotilla drain ${name} --move-volumes"`)
    },
    validateDelete: ({ metadata }, request) => {
      for (const warning of describeMachineData(metadata.name, listCopies(request, context))) request.warn(warning)
    },
  }
}

function describeChange(
  machine: Readonly<Machine>,
  previous: Readonly<Machine>,
  request: AdmissionRequest,
  context: PluginContext,
): string[] {
  const { name } = machine.metadata
  if (activeRequest(machine)?.moveVolumes) return []
  if (startsLeavingData(machine, previous)) return describeMachineData(name, listCopies(request, context))
  if (!machine.spec?.unschedulable || previous.spec?.unschedulable) return []
  // "kubectl drain" begins with a plain cordon.
  const copies = listCopies(request, context) ?? []
  const atRisk = copies.filter((copy) => copy.spec.machineName === name && mayBeLeftBehind(copy, context))
  const ofSameUnits = atRisk.flatMap(({ spec }) => copiesOf(copies, spec.owner))
  const others = copies.filter((copy) => !ofSameUnits.includes(copy))
  return [...describeMachineData(name, ofSameUnits), ...describePinnedData(name, others)]
}

function mayBeLeftBehind({ spec, status }: DataCopy, { registry }: PluginContext): boolean {
  if (spec.owner.kind !== 'Unit' || status?.role !== 'Current') return false
  const entry = registry.find({ kind: Unit, namespace: undefined, name: spec.owner.name })
  return entry !== undefined && mayLeaveState(objectOf(entry) as Unit)
}

function startsLeavingData(machine: Readonly<Machine>, previous: Readonly<Machine>): boolean {
  const request = activeRequest(machine)
  const startsRemoval = request?.remove === true && !activeRequest(previous)?.remove
  return startsRemoval || (isDraining(machine) && !isDraining(previous))
}

/** Undefined if the author may not list them all. */
function listCopies({ author }: AdmissionRequest, { registry, authorizer }: PluginContext): DataCopy[] | undefined {
  const decision = author && authorizer.decide(author, LIST_COPIES)
  if (!decision?.allowed || decision.condition !== undefined) return undefined
  return [...registry.feed.cache(DataCopy).entries.from('')].map((entry) => objectOf(entry) as DataCopy)
}
