/** The drop-in that puts a Unit into the workloads' budget, and on the pods' scale for the kernel's OOM killer. Pure. */
import { quantityNumber } from '../../crds/kind/quantity.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { isEssentialHostUnit } from '../../crds/unit/unit-name.ts'
import { parseUnitFile } from '../../crds/unit/unit-syntax.ts'
import { UNIT_SLICE } from '../../lib/os/slices.ts'
import { oomScoreAdjByRequest } from '../pods/sandbox/resources.ts'
import { unitNameOf } from './bound-units.ts'
import type { DropIn } from './driver.ts'
import { splitUnitName } from './unit-name.ts'

/** It sorts first, so that the Unit's and the host's drop-ins override it. */
const CONFINEMENT_DROP_IN = '00-flotilla-confinement.conf'

/** A setting of the unit file stays as written. A running service is confined from its next start. */
export function confinementDropIns(unit: Readonly<Unit>, capacityBytes: number): DropIn[] {
  const { content, dropIns = [], resources } = unit.spec
  const unitName = unitNameOf(unit)
  const isWorkload = splitUnitName(unitName).type === 'service' && !isEssentialHostUnit(unitName)
  if (!isWorkload || dropIns.some(({ name }) => name === CONFINEMENT_DROP_IN)) return []
  const requestedBytes = quantityNumber(resources?.requests?.memory ?? 0)
  const defaults = { Slice: UNIT_SLICE, OOMScoreAdjust: oomScoreAdjByRequest(requestedBytes, capacityBytes) }
  const written = new Set(parseUnitFile(content).entries.map(({ key }) => key))
  const lines = Object.entries(defaults).flatMap(([key, value]) => (written.has(key) ? [] : `${key}=${value}\n`))
  return lines.length === 0 ? [] : [{ name: CONFINEMENT_DROP_IN, content: `[Service]\n${lines.join('')}` }]
}
