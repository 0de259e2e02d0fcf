/** Explains what a machine is waiting for before it reboots into an update. */

import type { Machine } from '../../../crds/machine/machine.ts'
import type { UpdatePolicy } from '../../../crds/update-policy/update-policy.ts'
import { hasActiveRequest } from '../machines/drain-request.ts'
import {
  explainLocksSuspended,
  freeRebootLocks,
  holderOf,
  isRebootOff,
  rebootLocksOf,
  strategyOf,
  wantsReboot,
} from '../update/reboot-locks.ts'
import { assignMachines } from '../update/reboot-membership.ts'

export function findUpdatePolicy(
  machine: Readonly<Machine>,
  policies: readonly Readonly<UpdatePolicy>[],
): Readonly<UpdatePolicy> | undefined {
  const shares = assignMachines(policies, [machine])
  return policies.find(({ metadata }) => (shares.get(metadata.name)?.machines.length ?? 0) > 0)
}

const IDLE_PHASES: ReadonlySet<string> = new Set(['Idle', 'Confirmed'])
const WAITING: ReadonlySet<string> = new Set(['Staged', 'Queued'])

/** One fact per line; empty if no update is pending. */
export function explainUpdate(
  machine: Readonly<Machine>,
  policy: Readonly<UpdatePolicy> | undefined,
  now: Date,
): string[] {
  const { phase = 'Idle', staged, message } = machine.status?.update ?? {}
  const isRequested = wantsReboot(machine)
  const isAtRest = IDLE_PHASES.has(phase)
  // A machine that cannot update is not a problem unless a policy selects it.
  const isBeside = isAtRest || (phase === 'Unable' && policy === undefined)
  if (isBeside && !isRequested) return []
  const what = staged ? `${phase} ${staged.version}` : phase
  const own = isAtRest ? 'a reboot was requested' : `update: ${what}${message ? `: ${message}` : ''}`
  if (!isRequested && !WAITING.has(phase)) return [own]
  // A halted or unapproved release does not block a requested reboot.
  return [own, describeWait(machine, policy && isRequested ? withoutHalts(policy) : policy, now)]
}

/** A one-line version. A machine that holds a reboot lock reports its own reason. */
export function summarizeUpdate(machine: Readonly<Machine>, policy: Readonly<UpdatePolicy>, now: Date): string {
  const hasRebootLock = rebootLocksOf(policy).holders.includes(holderOf(machine))
  const updateMessage = hasRebootLock ? machine.status?.update?.message : undefined
  return updateMessage ?? explainUpdate(machine, policy, now).at(-1) ?? ''
}

function withoutHalts({ status, ...policy }: Readonly<UpdatePolicy>): Readonly<UpdatePolicy> {
  const { awaiting: _, haltedReason: __, ...rest } = status ?? {}
  return { ...policy, status: rest }
}

function describeWait(machine: Readonly<Machine>, policy: Readonly<UpdatePolicy> | undefined, now: Date): string {
  if (policy === undefined) return 'no UpdatePolicy selects it, so it cannot get a reboot lock'
  const { name } = policy.metadata
  const { holders, grants } = rebootLocksOf(policy)
  if (holders.includes(holderOf(machine))) return `it holds a reboot lock of UpdatePolicy ${name}`
  if (hasActiveRequest(machine)) return 'it gets no reboot lock while its volumes are moved or it is removed'
  if (strategyOf(policy) === 'off') return `UpdatePolicy ${name} is off: its machines are rebooted manually`
  if (isRebootOff(machine) && !wantsReboot(machine))
    return `its reboot-strategy is off; "flotilla reboot ${machine.metadata.name}" applies the update`
  const closed = explainLocksSuspended(policy, now)
  if (closed) return `UpdatePolicy ${name} grants no reboot locks: ${closed}`
  const { awaiting } = policy.status ?? {}
  if (awaiting) return `UpdatePolicy ${name} is waiting for approval: ${awaiting.message}`
  // Hosts that run locksmith have no Machine, only an ID.
  const names = holders.map((holder) => grants.find((grant) => grant.holder === holder)?.machine ?? holder)
  if (freeRebootLocks(policy) <= 0)
    return `it is waiting for a reboot lock of UpdatePolicy ${name}, held by ${names.join(', ')}`
  return `it is waiting for a reboot lock of UpdatePolicy ${name}`
}

export function describeManualReboot(name: string): string {
  return `flotilla drain ${name}, then flotilla exec ${name} -- systemctl reboot, then flotilla uncordon ${name}`
}

export function suggestUpdateSteps(machine: Readonly<Machine>, policy: Readonly<UpdatePolicy> | undefined): string[] {
  const phase = machine.status?.update?.phase ?? 'Idle'
  if (!WAITING.has(phase) && !wantsReboot(machine)) return []
  const { name } = machine.metadata
  if (policy === undefined) return [describeManualReboot(name)]
  if (policy.spec.paused) return [`flotilla update resume ${policy.metadata.name}`]
  return policy.status?.awaiting ? [`flotilla update approve ${policy.metadata.name}`] : []
}
