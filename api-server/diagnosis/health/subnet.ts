/** The health of a Subnet. */
import { Machine, type Subnet } from '../../../crds/index.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import type { Assessment } from '../../../lib/diagnosis/report.ts'
import type { View } from '../view.ts'
import { checkMachine } from './machine.ts'
import { HEALTHY, toBriefAssessment } from './result.ts'

/** Machines report the first two themselves, and the network works with the third. */
const TOLERATED_REASONS: ReadonlySet<string> = new Set(['NotOnAllMachines', 'Unused', 'LeasesOfBefore'])

/** A Subnet fails only by missing its deadline. */
export function assessSubnet(subnet: Readonly<Subnet>): Assessment {
  const ready = findCondition(subnet.status?.conditions, 'Ready')
  if (ready === undefined) return toBriefAssessment(subnet, 'is waiting for its controller', HEALTHY)
  if (ready.status === 'True') return toBriefAssessment(subnet, 'is ready', HEALTHY)
  return { ...toBriefAssessment(subnet, `is not ready: ${ready.message}`, HEALTHY), tone: 'warn' }
}

export function isSubnetPending({ spec, status }: Readonly<Subnet>, view: View): boolean {
  const ready = findCondition(status?.conditions, 'Ready')
  if (ready?.status === 'True' || TOLERATED_REASONS.has(ready?.reason ?? '')) return false
  const machine = view.get<Machine>(Machine, undefined, spec.machineName ?? '')
  return machine === undefined || checkMachine(machine, view).cause === undefined
}
