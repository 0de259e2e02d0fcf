/** The health of OS updates: UpdatePolicies, their reboot locks, and the update and the reboot of each machine. */
import { Machine, UpdatePolicy } from '../../../crds/index.ts'
import { REBOOT_BLOCKED } from '../../../crds/keys/machines.ts'
import { age } from '../../../crds/kind/age.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { listsFailedMachine } from '../../../lib/domain/diagnosis/message-compat.ts'
import type { Assessment, Notice } from '../../../lib/domain/diagnosis/report.ts'
import { explainUpdate, findUpdatePolicy } from '../../../lib/domain/diagnosis/update.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import { needsReboot } from '../../../lib/domain/update/members.ts'
import { holderOf, isRebootOff, rebootLocksOf, strategyOf } from '../../../lib/domain/update/reboot-locks.ts'
import { CHANNEL_READY } from '../../../lib/domain/update/release.ts'
import { formatTime } from '../../../lib/time/format.ts'
import { abbreviateList } from '../../../lib/util/text.ts'
import type { View } from '../view.ts'
import {
  APPLY_GRACE_MS,
  afterGrace,
  failed,
  HEALTHY,
  type HealthResult,
  HOUR_MS,
  latestMs,
  PROGRESSING,
  toBriefAssessment,
  toObjectRef,
} from './result.ts'

const MAX_NAMED = 5
const LOCK_GRACE_MS = HOUR_MS
const BLOCKED_UPDATE_GRACE_MS = HOUR_MS

export function checkUpdate(machine: Readonly<Machine>, view: View): HealthResult {
  const { phase, since, message = 'the agent reported no cause' } = machine.status?.update ?? {}
  const isBlocked = phase === 'Blocked' && view.isOlderThan(since, BLOCKED_UPDATE_GRACE_MS) && !isHalted(machine, view)
  if (phase !== 'Failed' && phase !== 'FellBack' && !isBlocked) return HEALTHY
  return failed(machine, `Update${phase}`, `update: ${phase}: ${message}`, { since, inputs: [] })
}

function isHalted(machine: Readonly<Machine>, view: View): boolean {
  return findUpdatePolicy(machine, view.list<UpdatePolicy>(UpdatePolicy))?.status?.haltedReason !== undefined
}

/** Lasts through later attempts, until one succeeds. */
export function checkBlockedReboot(machine: Readonly<Machine>): HealthResult {
  const { name, annotations } = machine.metadata
  const obstacle = annotations?.[REBOOT_BLOCKED]
  if (obstacle === undefined || !needsReboot(machine)) return HEALTHY
  return failed(machine, 'RebootBlocked', `it cannot reboot: ${obstacle}`, { machine: name, inputs: [] })
}

/** The machines that need a reboot which no policy will perform. */
export function findManualReboots(view: View): Notice[] {
  if (!view.canList(UpdatePolicy)) return []
  return view
    .list<Machine>(Machine)
    .filter(needsReboot)
    .flatMap((machine) => {
      const policy = findUpdatePolicy(machine, view.list<UpdatePolicy>(UpdatePolicy))
      const isAutomatic = policy && strategyOf(policy) !== 'off' && !policy.spec.paused && !isRebootOff(machine)
      if (isAutomatic) return []
      return {
        object: toObjectRef(machine),
        message: `needs a reboot; ${explainUpdate(machine, policy, view.now).at(-1)}`,
      }
    })
}

/** A rollout that waits for approval or for a maintenance window is healthy. */
export function assessUpdatePolicy(policy: Readonly<UpdatePolicy>, view: View): Assessment {
  const { phase = 'new', haltedReason, awaiting, conditions, holders = [] } = policy.status ?? {}
  const channel = findCondition(conditions, CHANNEL_READY)
  const next = [`flotilla update status ${policy.metadata.name}`]
  const counts = describeProgress(policy)
  if (haltedReason !== undefined) {
    const machines = view.list(Machine).filter(({ metadata }) => listsFailedMachine(haltedReason, metadata.name))
    const failure = failed(policy, 'UpdateHalted', haltedReason, { related: machines.map(toObjectRef) })
    return toBriefAssessment(policy, `is halted: ${counts}`, failure, next)
  }
  if (channel?.status === 'False') {
    const failure = failed(policy, 'ChannelNotReady', channel.message, { since: channel.lastTransitionTime })
    return toBriefAssessment(policy, 'cannot read its channel', afterGrace(failure, APPLY_GRACE_MS, view), next)
  }
  const progress = findCondition(conditions, 'Progressing')?.message ?? ''
  if (phase === 'Invalid') return toBriefAssessment(policy, 'is invalid', failed(policy, phase, progress), next)
  for (const holder of holders) {
    const overdue = assessLock(policy, holder, view)
    if (overdue) return overdue
  }
  const assessment = toBriefAssessment(policy, `is ${phase}: ${counts}`, holders.length > 0 ? PROGRESSING : HEALTHY)
  if (awaiting) return { ...assessment, because: [awaiting.message], next }
  return isRollingOut(policy) ? { ...assessment, because: [progress], next } : assessment
}

/** A requested reboot updates nothing, and a machine is counted before it releases its reboot lock. */
function describeProgress(policy: Readonly<UpdatePolicy>): string {
  const { updated = 0, total = 0, version } = policy.status ?? {}
  const rebooting = rebootLocksOf(policy).grants.flatMap(({ machine }) => machine ?? [])
  if (rebooting.length > 0 && (version === undefined || updated === total))
    return `rebooting ${abbreviateList(rebooting, MAX_NAMED)}`
  return `${updated} of ${total} machines ${version === undefined ? 'need no reboot' : 'updated'}`
}

export function isRollingOut({ status }: Readonly<UpdatePolicy>): boolean {
  return status?.phase === 'RollingOut' || status?.phase === 'RollingBack'
}

/** Undefined unless the lock is overdue. A holder that is down, or whose update has failed, is reported itself. */
function assessLock(policy: Readonly<UpdatePolicy>, holder: string, view: View): Assessment | undefined {
  const grant = rebootLocksOf(policy).grants.find((each) => each.holder === holder)
  const writeTimes = [policy.metadata.creationTimestamp, ...view.listWrites(policy).map(({ time }) => time)]
  const since = grant?.grantedAt ?? formatTime(new Date(latestMs(writeTimes)))
  if (!view.isOlderThan(since, LOCK_GRACE_MS) || latestMs([grant?.deadline]) > view.now.getTime()) return undefined
  const machine = view.list<Machine>(Machine).find((each) => holderOf(each) === holder)
  if (machine && (!isMachineReady(machine) || checkUpdate(machine, view).cause)) return undefined

  const message = `${machine?.metadata.name ?? holder} has held a reboot lock for ${age(since, view.now)}, which keeps other machines from rebooting`
  const path = `/status/holders/${policy.status?.holders?.indexOf(holder)}`
  // The holder chooses its own name, and the patch is quoted for a shell.
  const patch = JSON.stringify([
    { op: 'test', path, value: holder },
    { op: 'remove', path },
  ]).replaceAll("'", '\\u0027')
  const release = `if that host is not rebooting, release the lock: kubectl patch updatepolicy ${policy.metadata.name} --subresource status --type json -p '${patch}'`
  const next = grant?.machine ? `flotilla why machine/${grant.machine}` : release
  const failure = failed(policy, 'RebootLockOverdue', message, { since, inputs: [] })
  return toBriefAssessment(policy, 'has a reboot lock that is not released', failure, [next])
}
