/** The drop-in that puts a Unit into the workloads' budget, and on the pods' scale for the kernel's OOM killer. */
import { existsSync } from 'node:fs'
import { quantityNumber } from '../../crds/kind/quantity.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { isEssentialHostUnit } from '../../crds/unit/unit-name.ts'
import { parseUnitFile } from '../../crds/unit/unit-syntax.ts'
import { UNIT_SLICE } from '../../lib/os/slices.ts'
import { oomScoreAdjByRequest } from '../pods/sandbox/resources.ts'
import { DEPARTURE_UNIT } from '../shutdown-units.ts'
import { unitNameOf } from './bound-units.ts'
import type { DropIn } from './driver.ts'
import { splitUnitName } from './unit-name.ts'

/** It sorts first, so that the Unit's and the host's drop-ins override it. */
const CONFINEMENT_DROP_IN = '00-flotilla-confinement.conf'

/** An operator needs SSH most when the machine is overloaded. It is not an essential unit, so a Unit may replace it. */
const SSH_SERVERS = /^sshd?(?:@.*)?\.service$/
const UNIT_DIRECTORIES = ['/etc', '/run', '/usr/lib'].flatMap((root) => [
  `${root}/systemd/system`,
  `${root}/systemd/system.control`,
])

/** False for a Unit that runs a service of the host, such as Docker. */
export function isWorkload(unit: Readonly<Unit>): boolean {
  const unitName = unitNameOf(unit)
  return !isEssentialHostUnit(unitName) && !SSH_SERVERS.test(unitName)
}

/** systemd puts the instances of a template into a slice of their own, on which the user may have set limits. */
function hasConfiguredSlice(unitName: string, units: readonly Readonly<Unit>[]): boolean {
  const [template = '', instance] = unitName.split('@')
  if (instance === undefined) return false
  const slice = `system-${template.replaceAll('-', '\\x2d')}.slice`
  const paths = UNIT_DIRECTORIES.flatMap((directory) => [`${directory}/${slice}`, `${directory}/${slice}.d`])
  return units.some((unit) => unitNameOf(unit) === slice) || paths.some(existsSync)
}

/** A setting of the unit file stays as written. A running service is confined from its next start. */
export function confinementDropIns(
  unit: Readonly<Unit>,
  capacityBytes: number,
  units: readonly Readonly<Unit>[] = [],
): DropIn[] {
  const { content, dropIns = [], resources } = unit.spec
  const unitName = unitNameOf(unit)
  const isConfined = splitUnitName(unitName).type === 'service' && isWorkload(unit)
  if (!isConfined || dropIns.some(({ name }) => name === CONFINEMENT_DROP_IN)) return []
  const requestedBytes = quantityNumber(resources?.requests?.memory ?? 0)
  const defaults = { Slice: UNIT_SLICE, OOMScoreAdjust: oomScoreAdjByRequest(requestedBytes, capacityBytes) }
  const written = new Set(parseUnitFile(content).entries.map(({ key }) => key))
  if (hasConfiguredSlice(unitName, units)) written.add('Slice')
  const lines = Object.entries(defaults).flatMap(([key, value]) => (written.has(key) ? [] : `${key}=${value}\n`))
  // The service keeps running while a reboot waits for traffic to leave the machine.
  const order = `[Unit]\nBefore=${DEPARTURE_UNIT}\n`
  return [{ name: CONFINEMENT_DROP_IN, content: `${order}[Service]\n${lines.join('')}` }]
}
