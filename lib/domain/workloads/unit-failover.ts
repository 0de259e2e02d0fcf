/** Identifies the Units that a failover or a drain would start without their state. Pure. */

import { isMirror } from '../../../crds/machine/mirror.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { instanceName } from '../../../crds/unit/unit-name.ts'
import { isGlobal, isParent } from '../../../crds/unit/unit-set.ts'
import { readXFleet } from '../../../crds/unit/x-fleet.ts'
import { hasDurableState } from '../backups/state-directories.ts'

/** For a replicated Unit, whether its instances may. */
export function mayLeaveState(unit: Readonly<Unit>): boolean {
  const { metadata, spec } = unit
  if (spec.failover === 'none' || isMirror(unit) || isGlobal(spec)) return false
  if (!isParent(unit)) return hasDurableState(unit) && !isPinnedToMachine(unit)
  const unitName = instanceName(spec.unitName ?? metadata.name, '1')
  return mayLeaveState({ ...unit, spec: { ...spec, unitName, replicas: undefined } })
}

/** Whether the Unit's placement names one machine, by its ID or its host name. */
export function isPinnedToMachine({ metadata, spec }: Readonly<Unit>): boolean {
  const { machineID, machineSelector } = spec.placement ?? {}
  const hostname = machineSelector?.matchLabels?.['kubernetes.io/hostname']
  return Boolean(machineID || hostname || readXFleet(spec.content, spec.unitName ?? metadata.name).machineId)
}
