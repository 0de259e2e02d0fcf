/** Summarizes a rollout: progress, reboot lock holders, failures and waiting machines. */

import type { Machine } from '../../../../crds/machine/machine.ts'
import type { UpdatePolicy } from '../../../../crds/update-policy/update-policy.ts'
import { summarizeUpdate } from '../../../../lib/domain/diagnosis/update.ts'
import { coversRelease, getUpdateState, releaseName, type UpdateState } from '../../../../lib/domain/update/members.ts'
import { type Grant, holderOf, rebootLocksOf, wantsReboot } from '../../../../lib/domain/update/reboot-locks.ts'
import { assignMachines } from '../../../../lib/domain/update/reboot-membership.ts'
import { releaseOf } from '../../../../lib/domain/update/release.ts'
import { reachedIn, stagesOf } from '../../../../lib/domain/update/stages.ts'
import type { State, Tone } from '../format/states.ts'

type Policy = Readonly<UpdatePolicy>
type Machines = readonly Readonly<Machine>[]

const TONES: Readonly<Record<string, Tone>> = {
  Complete: 'well',
  RollingOut: 'working',
  Incomplete: 'warning',
  Paused: 'warning',
  Halted: 'broken',
  Invalid: 'broken',
  RollingBack: 'warning',
  AwaitingApproval: 'warning',
}

/** `spec.paused` takes effect immediately, before the controller updates the status. */
export function policyState({ spec, status }: Policy): State {
  const label = spec.paused ? 'Paused' : (status?.phase ?? 'Unknown')
  return { label, tone: TONES[label] ?? 'quiet' }
}

export interface StageSummary {
  readonly name: string
  readonly there: number
  readonly most: number
  readonly isOpen: boolean
}

/** Empty for package updates, which have no release. */
function stagesIn({ spec, status }: Policy, machines: Machines): StageSummary[] {
  const release = releaseOf({ spec, status })
  if (release === undefined) return []
  const holders = new Set(status?.holders)
  const members = machines.map((machine) => ({
    machine,
    updateState: getUpdateState(machine, release),
    holdsLock: holders.has(holderOf(machine)),
  }))
  const open = status?.release === releaseName(release) ? status.stage : undefined
  return stagesOf(spec).map((stage) => {
    const { there, most } = reachedIn(stage, members)
    return { name: stage.name, there: Math.min(there.length, most), most, isOpen: stage.name === open }
  })
}

export interface RebootLockSummary {
  readonly name: string
  /** Undefined for locksmith hosts, which are known only by their machine ID. */
  readonly machine: Readonly<Machine> | undefined
  readonly grant: Grant | undefined
}

export function rebootLocksIn(policy: Policy, machines: Machines): RebootLockSummary[] {
  const { holders, grants } = rebootLocksOf(policy)
  return holders.map((holder) => {
    const grant = grants.find((one) => one.holder === holder)
    const machine = machines.find((one) => one.metadata.name === grant?.machine || holderOf(one) === holder)
    return { name: machine?.metadata.name ?? grant?.machine ?? holder, machine, grant }
  })
}

export interface FailureSummary {
  readonly name: string
  readonly why: string
  /** The journal tail of the failed boot. */
  readonly log: string | undefined
}

const FAILED: ReadonlySet<string> = new Set(['Failed', 'FellBack', 'Blocked'])

function failuresIn(policy: Policy, machines: Machines): FailureSummary[] {
  const release = releaseOf(policy)
  return machines.flatMap(({ metadata: { name }, status }) => {
    const { phase = '', message = phase, rejected, failedBootLog } = status?.update ?? {}
    const refusal = release && rejected?.find((each) => coversRelease(each, release))
    if (refusal === undefined && !FAILED.has(phase)) return []
    return [{ name, why: refusal?.reason ?? message, log: failedBootLog }]
  })
}

export interface Waiting {
  /** As `flotilla why` reports it. */
  readonly why: string
  readonly names: readonly string[]
}

const HAS_NOTHING_TO_DO: ReadonlySet<UpdateState> = new Set(['there', 'failed'])

/** Groups the pending machines by reason, largest group first. */
function waitingIn(policy: Policy, machines: Machines, now: Date): Waiting[] {
  const holders = new Set(policy.status?.holders)
  const whyOf = reasons(policy, now)
  const groups = new Map<string, string[]>()
  for (const machine of machines) {
    const isAtRest = HAS_NOTHING_TO_DO.has(getUpdateState(machine, releaseOf(policy))) && !wantsReboot(machine)
    if (isAtRest || holders.has(holderOf(machine))) continue
    const why = whyOf(machine)
    const names = groups.get(why)
    if (names) names.push(machine.metadata.name)
    else groups.set(why, [machine.metadata.name])
  }
  return Array.from(groups, ([why, names]) => ({ why, names })).toSorted((a, b) => b.names.length - a.names.length)
}

/** Memoized: finding the next maintenance window takes 0.3 ms, and a thousand machines may wait for the same one. */
function reasons(policy: Policy, now: Date): (machine: Readonly<Machine>) => string {
  const known = new Map<string, string>()
  return (machine) => {
    const { phase, staged, message } = machine.status?.update ?? {}
    const key = JSON.stringify([phase, staged?.version, message, wantsReboot(machine)])
    const why = known.get(key) ?? (summarizeUpdate(machine, policy, now) || 'not started')
    known.set(key, why)
    return why
  }
}

export function summarizeRollout(policy: Policy, policies: readonly Policy[] = [], machines: Machines = []) {
  const own = assignMachines(policies, machines).get(policy.metadata.name)?.machines ?? []
  return {
    stages: stagesIn(policy, own),
    locks: rebootLocksIn(policy, own),
    failures: failuresIn(policy, own),
    waiting: waitingIn(policy, own, new Date()),
  }
}
