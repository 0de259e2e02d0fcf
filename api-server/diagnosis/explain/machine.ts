/** Explains whether a machine accepts workloads. */

import { REBOOT_LOCK_ANNOTATION } from '../../../crds/keys/machines.ts'
import type { Condition } from '../../../crds/kind/metadata.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { DRAINED, isDraining } from '../../../crds/machine/drain.ts'
import { describeHoldBack, isOutOfService } from '../../../crds/machine/isolation.ts'
import { describeReboot } from '../../../crds/machine/last-reboot.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { DISK_CONDITIONS, DISK_FAILURE, describeFault, findPodFault } from '../../../crds/machine/machine-faults.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import type { UpdatePolicy } from '../../../crds/update-policy/update-policy.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { isHeldByBudget } from '../../../lib/domain/diagnosis/message-compat.ts'
import type { Explanation } from '../../../lib/domain/diagnosis/report.ts'
import { explainUpdate, suggestUpdateSteps } from '../../../lib/domain/diagnosis/update.ts'
import { FIREWALL_BLOCKED, INGRESS_EXCLUDED } from '../../../lib/domain/ingress/machines.ts'
import { isDockerOverlayProblem } from '../../../lib/domain/machines/docker-overlay.ts'
import {
  findDisconnection,
  isIsolated,
  LARGE_PACKETS_DROPPED,
  NETWORK_READY,
  NETWORK_UNAVAILABLE,
} from '../../../lib/domain/machines/network-isolation.ts'
import { isPressure } from '../../../lib/domain/machines/pressure.ts'
import { REACHABLE, REACHABLE_REASONS } from '../../../lib/domain/machines/reachable.ts'
import { RECONCILE_FAILING } from '../../../lib/domain/machines/reconcile-failing.ts'
import { CERTIFICATE_EXPIRED, REJOIN_HINT } from '../../../lib/domain/machines/removal.ts'
import { SERVER_DOWN } from '../../../lib/domain/machines/server-down.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import { isActive } from '../../../lib/domain/workloads/unit-state.ts'

interface MachineSnapshot {
  readonly machine: Readonly<Machine>
  /** Units bound to the machine. */
  readonly units: readonly Readonly<Unit>[]
  readonly pods?: readonly Readonly<Pod>[]
  /** The policy that selects the machine. */
  readonly policy?: Readonly<UpdatePolicy> | undefined
}

export function explainMachine({ machine, units, pods = [], policy }: MachineSnapshot): Explanation {
  const { name } = machine.metadata
  const ready = findCondition(machine.status?.conditions, 'Ready')
  const update = explainUpdate(machine, policy, new Date())
  const isSilent = ready?.status === 'Unknown'
  const active = isSilent ? undefined : units.filter(isActive).length
  const facts = [
    ...obstacles(machine),
    ...describeLastFailure(machine),
    ...otherConditions(machine),
    ...update,
    ...(machine.status?.lastReboot ? [`last ${describeReboot(machine.status.lastReboot)}`] : []),
    unitCount(units, active),
    ...podCount(pods),
  ]
  if (!ready)
    return {
      verdict: 'is not ready: its agent has never reported',
      tone: 'bad',
      because: facts,
      next: [`check that "flotilla agent" is running on ${name} and can reach this server`],
    }
  const because = [`${ready.reason}: ${ready.message}`, ...facts]
  if (ready.status === 'True') {
    const { next, ...rest } = explainFault(machine) ?? availability(machine)
    return { ...rest, because, next: [...next, ...suggestUpdateSteps(machine, policy)] }
  }
  const verdict = isSilent ? 'has stopped sending heartbeats' : 'is not ready'
  return { verdict, tone: 'bad', because, next: nextFor(name, ready) }
}

function explainFault(machine: Readonly<Machine>): Omit<Explanation, 'because'> | undefined {
  const fault = findPodFault(machine)
  if (fault === undefined) return undefined
  const { name } = machine.metadata
  const drain = `to move the workloads that still run there: flotilla drain ${name}`
  if (fault.type !== DISK_FAILURE) {
    const next = [`flotilla exec ${name} -- journalctl -u docker -n 10 --grep 'panic|fatal|fail|error'`, drain]
    return { verdict: `${describeFault(fault)}, and takes no new pods`, tone: 'bad', next }
  }
  const next = [`run "dmesg" on ${name}, repair or replace the disk, and reboot`, drain]
  return { verdict: `${describeFault(fault)}, and takes no new workloads`, tone: 'bad', next }
}

function availability({ metadata, spec, status }: Readonly<Machine>): Omit<Explanation, 'because'> {
  const uncordon = `flotilla uncordon ${metadata.name}`
  const drained = findCondition(status?.conditions, DRAINED)
  const drain = drained?.status === 'True' ? 'is ready, and drained' : 'is ready, and being drained'
  const isBudgetShort = drained?.status !== 'True' && isHeldByBudget(drained?.message ?? '')
  const ofBudget = isBudgetShort ? ['scale up the workload or relax its disruption budget: kubectl edit pdb'] : []
  const isForUpdate = metadata.annotations?.[REBOOT_LOCK_ANNOTATION] !== undefined
  if (isDraining({ spec }) && isForUpdate) return { verdict: `${drain} for its update`, tone: 'warn', next: ofBudget }
  if (isDraining({ spec })) return { verdict: drain, tone: 'warn', next: [...ofBudget, uncordon] }
  if (spec?.unschedulable) return { verdict: 'is ready, and takes no new units', tone: 'warn', next: [uncordon] }
  if (isIsolated({ status })) return explainIsolation({ metadata, status })
  if (findCondition(status?.conditions, NETWORK_READY)?.reason === LARGE_PACKETS_DROPPED)
    return { verdict: 'has a link that drops large packets', tone: 'warn', next: [] }
  const isTainted = spec?.taints?.some(({ effect }) => effect !== 'PreferNoSchedule')
  if (isTainted) return { verdict: 'is ready, and tainted', tone: 'warn', next: ['remove spec.taints to use it'] }
  return { verdict: 'is ready', tone: 'good', next: [] }
}

function explainIsolation(machine: Pick<Machine, 'metadata' | 'status'>): Omit<Explanation, 'because'> {
  const isolation = machine.status?.isolation
  if (isolation?.phase === 'HeldBack') {
    const next = [`if it is repaired: flotilla uncordon ${machine.metadata.name}`]
    return { verdict: describeHoldBack(isolation), tone: 'warn', next }
  }
  if (isolation === undefined && !findDisconnection(machine))
    return { verdict: 'is waiting for its pod network to be stable', tone: 'warn', next: [] }
  const repair = 'fix the cause that NetworkReady reports; a machine behind NAT needs the WireGuard backend'
  const drain = `or move its workloads: flotilla drain ${machine.metadata.name}`
  return { verdict: 'is outside the pod network', tone: 'warn', next: [repair, drain] }
}

function describeLastFailure({ status }: Readonly<Machine>): string[] {
  const isolation = status?.isolation
  return isOutOfService(isolation) ? [`taken out of service: ${isolation.message}`] : []
}

export function suggestAgentCheck(name: string): string {
  return `check that ${name} is up and that its agent is running and can reach this server`
}

function nextFor(name: string, { status, reason }: Condition): string[] {
  if (reason === CERTIFICATE_EXPIRED) return [`on ${name}, ${REJOIN_HINT}`]
  if (status === 'Unknown')
    return [suggestAgentCheck(name), `if ${name} is permanently down: flotilla machine remove ${name} --force`]
  return [`flotilla exec ${name} -- systemctl --failed`, `flotilla get machine ${name} -o yaml`]
}

function obstacles({ spec }: Readonly<Machine>): string[] {
  const taints = (spec?.taints ?? []).map(
    ({ key, value, effect }) => `tainted ${key}${value ? `=${value}` : ''}:${effect}`,
  )
  return [...(spec?.unschedulable ? ['cordoned: spec.unschedulable is true'] : []), ...taints]
}

function otherConditions({ status }: Readonly<Machine>): string[] {
  // The servers report reachability only while the machine is ready.
  const isReady = isMachineReady({ status })
  return (status?.conditions ?? [])
    .filter(({ type }) => isReady || type !== REACHABLE)
    .filter(
      ({ type, status, reason }) =>
        reason === REACHABLE_REASONS.tunneled ||
        type === NETWORK_UNAVAILABLE ||
        type === SERVER_DOWN ||
        DISK_CONDITIONS.includes(type) ||
        type === INGRESS_EXCLUDED ||
        reason === FIREWALL_BLOCKED ||
        isDockerOverlayProblem({ reason }) ||
        type === RECONCILE_FAILING ||
        (type !== 'Ready' && (isPressure(type) ? status === 'True' : status !== 'True' || type === DRAINED)),
    )
    .map(({ type, reason, message }) => `${type}: ${reason}: ${message}`)
}

function unitCount({ length }: readonly unknown[], active: number | undefined): string {
  if (length === 0) return 'no units are placed on it'
  const placed = length === 1 ? '1 unit is placed on it' : `${length} units are placed on it`
  return active === undefined ? `${placed}, status unknown` : `${placed}, ${active} of them active`
}

function podCount({ length }: readonly unknown[]): string[] {
  return length === 0 ? [] : [`${length === 1 ? '1 pod is' : `${length} pods are`} on it`]
}
