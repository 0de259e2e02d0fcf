/** The health of a Subnet. */

import { Machine, Subnet } from '../../../crds/index.ts'
import type { PendingSwitch } from '../../../crds/keys/json/guards.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import type { Assessment } from '../../../lib/domain/diagnosis/report.ts'
import { describeBackend, formatCancelCommand, readPendingSwitch } from '../../../lib/domain/network/backend.ts'
import { describeWait, findBlockers, hasProblem, SWITCH_PENDING } from '../../../lib/domain/network/wireguard-switch.ts'
import type { View } from '../view.ts'
import { checkMachine } from './machine.ts'
import { afterGrace, CONTROLLER_GRACE_MS, failed, HEALTHY, toBriefAssessment } from './result.ts'

/** Machines report the first two themselves, and the network works with the third. */
const TOLERATED_REASONS: ReadonlySet<string> = new Set(['NotOnAllMachines', 'Unused', 'LeasesOfBefore'])

/** Apart from a blocked switch to WireGuard, a Subnet fails only by missing its deadline. */
export function assessSubnet(subnet: Readonly<Subnet>, view: View): Assessment {
  const pending = readPendingSwitch(subnet)
  if (pending) return assessPendingSwitch(subnet, pending, view)
  const ready = findCondition(subnet.status?.conditions, 'Ready')
  if (ready === undefined) return toBriefAssessment(subnet, 'is waiting for its controller', HEALTHY)
  if (ready.status === 'True') return toBriefAssessment(subnet, 'is ready', HEALTHY)
  return { ...toBriefAssessment(subnet, `is not ready: ${ready.message}`, HEALTHY), tone: 'warn' }
}

function assessPendingSwitch(root: Readonly<Subnet>, pending: PendingSwitch, view: View): Assessment {
  const fleet = { subnets: view.list<Subnet>(Subnet), machines: view.list<Machine>(Machine) }
  const blockers = findBlockers(root, pending, fleet)
  const message = view.canList(Machine) ? describeWait(blockers) : 'the switch to WireGuard is pending'
  const failure = failed(root, SWITCH_PENDING, message, { since: pending.requestedAt })
  const result = blockers.some(hasProblem) ? failure : afterGrace(failure, CONTROLLER_GRACE_MS, view)
  const next = ['flotilla network status', `to cancel the switch: ${formatCancelCommand(pending.from)}`]
  return toBriefAssessment(root, `still uses ${describeBackend(pending.from)}`, result, next)
}

export function isSubnetPending({ spec, status }: Readonly<Subnet>, view: View): boolean {
  const ready = findCondition(status?.conditions, 'Ready')
  if (ready?.status === 'True' || TOLERATED_REASONS.has(ready?.reason ?? '')) return false
  const machine = view.get<Machine>(Machine, undefined, spec.machineName ?? '')
  return machine === undefined || checkMachine(machine, view).cause === undefined
}
