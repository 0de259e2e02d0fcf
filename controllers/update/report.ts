/** Builds the status and the Events of a policy. Pure. */

import { REBOOT_BLOCKED } from '../../crds/keys/machines.ts'
import type { Condition } from '../../crds/kind/metadata.ts'
import type { WindowState } from '../../crds/update-policy/reboot-windows.ts'
import type { UpdatePolicy } from '../../crds/update-policy/update-policy.ts'
import { findCondition, type NewCondition, setCondition } from '../../lib/controller/conditions.ts'
import type { EventDetails } from '../../lib/controller/events.ts'
import { isMachineReady } from '../../lib/domain/machines/state.ts'
import { hasPendingRebootRequest, isAhead, releaseName } from '../../lib/domain/update/members.ts'
import { CHANNEL_READY, releaseOf } from '../../lib/domain/update/release.ts'
import { formatTime } from '../../lib/time/format.ts'
import { abbreviateList } from '../../lib/util/text.ts'
import type { Rollout } from './rollout.ts'

export type Status = NonNullable<UpdatePolicy['status']>

/** The phase is also the reason of the Progressing condition. */
interface PhaseSummary {
  readonly phase: string
  readonly message: string
}

export function computePolicyStatus(rollout: Rollout): Status {
  const { policy, direction, progress, members, failures, locks, limits } = rollout
  const stand = summarizePhase(rollout)
  const { awaiting: _, haltedReason: __, wellSince: ___, stage: ____, version: _____, ...before } = policy.status ?? {}
  const awaiting = direction.awaiting ?? progress?.awaiting
  const { generation } = policy.metadata
  const { version } = releaseOf(policy) ?? {}
  return {
    ...before,
    ...(version !== undefined && { version }),
    phase: stand.phase,
    total: members.length,
    updated: updatedIn(rollout),
    failed: failures.length,
    release: releaseName(releaseOf(policy)),
    ...stageIn(rollout),
    ...lockDurationsIn(rollout),
    holders: [...locks.holders],
    grants: [...locks.grants],
    blocked: [...direction.blocked],
    ...(policy.spec.rebalance && locks.grants.length > 0 && { rebalancePending: true }),
    ...(awaiting && { awaiting }),
    ...(direction.halted !== undefined && { haltedReason: direction.halted }),
    conditions: conditionsOf(rollout, stand).reduce<Condition[]>(
      (list, condition) => setCondition(list, condition, limits.now),
      policy.status?.conditions ?? [],
    ),
    ...(generation !== undefined && { observedGeneration: generation }),
  }
}

const MAX_RECORDED_DURATIONS = 20

/** Records durations only for machines that rebooted and returned in time. */
function lockDurationsIn({ policy: { status }, released, limits }: Rollout): Pick<Status, 'turnSeconds'> {
  const taken = released.flatMap(({ grant, machine, verdict }) => {
    const isBack = verdict.is === 'over' && machine !== undefined && machine.status?.bootID !== grant.bootID
    const isInTime = grant.deadline !== undefined && limits.now.getTime() <= Date.parse(grant.deadline)
    return isBack && isInTime ? Math.round((limits.now.getTime() - Date.parse(grant.grantedAt)) / 1_000) : []
  })
  return taken.length === 0
    ? {}
    : { turnSeconds: [...(status?.turnSeconds ?? []), ...taken].slice(-MAX_RECORDED_DURATIONS) }
}

/** A halted rollout keeps its stage. */
function stageIn({ policy, progress }: Rollout): Pick<Status, 'stage' | 'wellSince'> {
  const isSameRelease = policy.status?.release === releaseName(releaseOf(policy))
  const stored = isSameRelease ? policy.status : undefined
  const { stage, healthySince } = progress ?? { stage: stored?.stage, healthySince: stored?.wellSince }
  return { ...(stage !== undefined && { stage }), ...(healthySince !== undefined && { wellSince: healthySince }) }
}

function updatedIn({ policy, members }: Rollout): number {
  const release = releaseOf(policy)
  return members.filter(({ machine, updateState }) =>
    release === undefined
      ? updateState === 'there' && !hasPendingRebootRequest(machine)
      : isRunning(machine.status?.update, release.version),
  ).length
}

const UNPROVEN: ReadonlySet<string> = new Set(['Rebooting', 'Trial', 'Soaking'])

function isRunning(
  update: { readonly phase: string; readonly version?: string | undefined } | undefined,
  version: string,
) {
  return update?.version === version && !UNPROVEN.has(update.phase)
}

function conditionsOf(rollout: Rollout, { phase, message }: PhaseSummary): NewCondition[] {
  const { policy, direction, limits } = rollout
  const { generation } = policy.metadata
  const { halted } = direction
  const buildCondition = (type: string, holds: boolean, reason: string, words = ''): NewCondition => ({
    type,
    status: holds ? 'True' : 'False',
    reason,
    message: words,
    ...(generation !== undefined && { observedGeneration: generation }),
  })
  const fault = faultOf(rollout)
  return [
    buildCondition('Progressing', phase === 'RollingOut' || phase === 'RollingBack', phase, message),
    buildCondition('Halted', halted !== undefined, halted === undefined ? 'NotHalted' : 'Halted', halted),
    buildCondition('Complete', phase === 'Complete', phase, phase === 'Complete' ? message : ''),
    buildCondition(
      'WindowOpen',
      limits.windowState.isOpen,
      limits.windowState.isOpen ? 'Open' : 'Closed',
      describeWindow(limits.windowState),
    ),
    buildCondition('Accepted', fault === undefined, fault?.reason ?? 'Accepted', fault?.message),
  ]
}

function faultOf(rollout: Rollout): { readonly reason: string; readonly message: string } | undefined {
  const { globalHold } = rollout.limits
  if (globalHold?.reason === 'Invalid') return globalHold
  const message = othersIn(rollout)
  return message === undefined ? undefined : { reason: 'Overlapping', message }
}

/** Describes the selected machines that belong to other policies. */
function othersIn({ membership: { others } }: Rollout): string | undefined {
  return others.size === 0 ? undefined : listed([...others].map(([machine, owner]) => `${machine} follows ${owner}`))
}

function describeWindow(opening: WindowState): string {
  if (opening.isOpen) return opening.closesAt ? `until ${formatTime(opening.closesAt)}` : 'always'
  return opening.opensAt ? `the next one opens at ${formatTime(opening.opensAt)}` : 'none opens soon'
}

function summarizePhase(rollout: Rollout): PhaseSummary {
  const { policy, direction, progress, members, limits, locks } = rollout
  const { globalHold, windowState } = limits
  const summary = summaryOf(rollout)
  const isLeft = members.some(({ updateState }) => updateState !== 'there')
  if (globalHold) return { phase: globalHold.reason, message: globalHold.message }
  if (direction.mode === 'nowhere') return { phase: 'Halted', message: `${direction.halted}; ${summary}` }
  if (policy.spec.channel && releaseOf(policy) === undefined)
    return { phase: 'NoRelease', message: channelFault(policy) ?? 'the channel has not been read yet' }
  if (members.length === 0) return { phase: 'NoMachines', message: othersIn(rollout) ?? 'it selects no machine' }
  const isIdle = locks.grants.length === 0 && !members.some(({ machine }) => hasPendingRebootRequest(machine))
  if (!isLeft && isIdle) return { phase: direction.mode === 'back' ? 'RolledBack' : 'Complete', message: summary }
  const isOver = members.every(({ updateState }) => updateState !== 'behind' && updateState !== 'staged')
  if (isOver && isIdle) return { phase: 'Incomplete', message: summary }
  const phase = direction.mode === 'back' ? 'RollingBack' : 'RollingOut'
  if (locks.grants.length > 0) return { phase, message: summary }
  if (progress?.awaiting) return { phase: 'AwaitingApproval', message: progress.awaiting.message }
  if (!windowState.isOpen) return { phase: 'WindowClosed', message: `no window is open; ${summary}` }
  return { phase, message: [summary, progress?.waitReason, rollout.blocker].filter(Boolean).join('; ') }
}

function summaryOf(rollout: Rollout): string {
  const { policy, members, locks, failures } = rollout
  const named = (updateState: string) => members.filter((each) => each.updateState === updateState).map(nameOf)
  const silent = members.filter(({ machine }) => !isMachineReady(machine)).map(nameOf)
  const retrying = members.flatMap(({ machine: { metadata, status }, updateState, holdsLock }) =>
    updateState === 'behind' && !holdsLock && status?.update?.phase === 'Failed'
      ? `${metadata.name} (${status.update.message})`
      : [],
  )
  const parts = [
    [releaseOf(policy) ? 'updating' : 'rebooting', locks.grants.flatMap(({ machine }) => machine ?? [])],
    ['failed', failures.map(nameOf)],
    ['cannot be updated', named('unable')],
    ['reboots are off', named('manual')],
    ['already newer', members.filter(({ machine }) => isAhead(machine, policy)).map(nameOf)],
    ['reboot blocked', members.filter(({ machine }) => machine.metadata.annotations?.[REBOOT_BLOCKED]).map(nameOf)],
    ['retrying', retrying],
    ['not ready', silent],
    ['channel', [channelFault(policy) ?? []].flat()],
  ] as const
  const details = parts.flatMap(([what, names]) => (names.length === 0 ? [] : `${what}: ${listed(names)}`))
  return [describeProgress(rollout), ...details].join('; ')
}

function describeProgress(rollout: Rollout): string {
  const release = releaseOf(rollout.policy)
  const [updated, total] = [updatedIn(rollout), rollout.members.length]
  if (release) return `${updated} of ${total} run ${release.version}`
  return updated === total ? 'no further reboot is pending' : `${updated} of ${total} need no reboot`
}

function channelFault({ status }: Rollout['policy']): string | undefined {
  const condition = findCondition(status?.conditions, CHANNEL_READY)
  return condition?.status === 'False' ? condition.message : undefined
}

function nameOf({ machine }: { readonly machine: { readonly metadata: { readonly name: string } } }): string {
  return machine.metadata.name
}

const SHOWN = 5

function listed(names: readonly string[]): string {
  return abbreviateList(names, SHOWN)
}

export interface RolloutEvent extends EventDetails {
  readonly involvedObject: 'policy' | Rollout['members'][number]['machine']
}

export function buildEvents({ policy, members, granted, released, failures }: Rollout, status: Status): RolloutEvent[] {
  const { name } = policy.metadata
  const machines = new Map(members.map(({ machine }) => [machine.metadata.name, machine]))
  const hasTransitioned = (type: string): boolean =>
    findCondition(status.conditions, type)?.status === 'True' &&
    findCondition(policy.status?.conditions, type)?.status !== 'True'
  const buildCondition = (
    involvedObject: RolloutEvent['involvedObject'] | undefined,
    type: RolloutEvent['type'],
    reason: string,
    message: string,
  ): RolloutEvent[] => (involvedObject === undefined ? [] : [{ involvedObject, type, reason, message }])
  const isWorse = failures.length > (policy.status?.failed ?? 0)
  const summary = findCondition(status.conditions, 'Complete')?.message ?? ''
  return [
    ...granted.flatMap(({ machine, version }) =>
      buildCondition(
        machines.get(machine ?? ''),
        'Normal',
        'UpdateTurnGiven',
        `${name} granted a reboot lock for ${version}`,
      ),
    ),
    ...released.flatMap(({ machine, verdict }) =>
      verdict.is === 'over' ? buildCondition(machine, 'Normal', 'UpdateTurnOver', verdict.why) : [],
    ),
    ...(isWorse ? failures : []).flatMap(({ machine, why }) => buildCondition(machine, 'Warning', 'UpdateFailed', why)),
    ...(hasTransitioned('Halted')
      ? buildCondition('policy', 'Warning', 'UpdateHalted', status.haltedReason ?? '')
      : []),
    ...(hasTransitioned('Complete') ? buildCondition('policy', 'Normal', 'UpdateComplete', summary) : []),
  ]
}
