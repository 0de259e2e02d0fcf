/**
 * Rollout stages. A stage opens when the machines of the previous one have run the release healthily for its pause.
 * Pure.
 */
import { parseDurationMs } from '../../../crds/kind/duration.ts'
import { selects } from '../../../crds/kind/label-selector.ts'
import { nodeLabels } from '../../../crds/kubernetes/node-labels.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import type { UpdatePolicy } from '../../../crds/update-policy/update-policy.ts'
import { isMachineReady } from '../machines/state.ts'
import { stageApproval } from './approvals.ts'
import type { UpdateState } from './members.ts'
import type { Release } from './release.ts'

type Stage = NonNullable<UpdatePolicy['spec']['stages']>[number]

const DEFAULT_STAGES: readonly Stage[] = [
  { name: 'canary', machines: 1 },
  { name: '10%', percent: 10 },
  { name: '50%', percent: 50 },
  { name: 'all' },
]

interface StagedPolicy extends Pick<Readonly<UpdatePolicy>, 'status'> {
  readonly spec: Pick<UpdatePolicy['spec'], 'stages' | 'approvals'>
}

export interface Member {
  readonly machine: Readonly<Machine>
  readonly updateState: UpdateState
  readonly holdsLock: boolean
}

export interface Progress {
  readonly stage: string | undefined
  /** When all machines of the stage became healthy. Stored in the status. */
  readonly healthySince: string | undefined
  readonly awaiting: NonNullable<UpdatePolicy['status']>['awaiting']
  /** Why no more machines may update. Undefined if the last stage is open or the current one has machines left. */
  readonly waitReason: string | undefined
  /** When the next stage opens automatically. */
  readonly requeueAt: Date | undefined
  /** Whether the machine may get a reboot lock, given the current holders. */
  readonly admits: (member: Member, taken: readonly Member[]) => boolean
}

/** Appends a final stage for the machines that the user's stages do not cover. */
export function stagesOf({ stages = [] }: Pick<Readonly<UpdatePolicy['spec']>, 'stages'>): readonly Stage[] {
  const last = stages.at(-1)
  if (last === undefined) return DEFAULT_STAGES
  const isWhole = last.machineSelector === undefined && last.machines === undefined && (last.percent ?? 100) === 100
  if (isWhole) return stages
  let name = 'others'
  while (stages.some((stage) => stage.name === name)) name = `all ${name}`
  return [...stages, { name }]
}

/** `isNew`: the stage in the status belongs to a different release. */
export function computeProgress(
  { spec, status }: StagedPolicy,
  release: Release,
  members: readonly Member[],
  isNew: boolean,
  now: Date,
): Progress {
  const stages = stagesOf(spec)
  const known = isNew ? -1 : stages.findIndex(({ name }) => name === status?.stage)
  const evaluations = stages.map((stage) => evaluateStage(stage, members))
  let open = known
  let healthySince = isNew ? undefined : status?.wellSince
  const buildProgress = (rest: Partial<Progress> = {}): Progress => ({
    stage: stages[open]?.name,
    healthySince,
    awaiting: undefined,
    waitReason: undefined,
    requeueAt: undefined,
    admits: (member, taken) => evaluations.slice(0, open + 1).some((evaluation) => evaluation.admits(member, taken)),
    ...rest,
  })
  for (; open < stages.length - 1; open++, healthySince = undefined) {
    const evaluation = evaluations[open]
    const next = stages[open + 1]
    if (evaluation && !evaluation.isDone) {
      healthySince = undefined
      return buildProgress({ waitReason: evaluation.waitReason })
    }
    // Clamped, because a clock that was set back would delay the stage indefinitely.
    const sinceMs = Math.min(Date.parse(healthySince ?? '') || now.getTime(), now.getTime())
    healthySince = evaluation && new Date(sinceMs).toISOString()
    const opensMs = sinceMs + pauseMs(stages[open])
    if (opensMs > now.getTime()) {
      const requeueAt = new Date(opensMs)
      return buildProgress({ requeueAt, waitReason: `stage ${next?.name} opens at ${requeueAt.toISOString()}` })
    }
    const approval = stageApproval(release.version, next?.name ?? '')
    if (next?.approval && !spec.approvals?.includes(approval)) {
      const message = `stage ${next.name} of ${release.version} begins after approval`
      return buildProgress({ awaiting: { approval, message }, waitReason: message })
    }
  }
  return buildProgress()
}

function pauseMs(stage: Stage | undefined): number {
  try {
    return stage?.pause === undefined ? 0 : parseDurationMs(stage.pause)
  } catch {
    // The policy's conditions report the invalid duration. Later stages stay closed until it is fixed.
    return Number.MAX_SAFE_INTEGER / 2
  }
}

interface StageState {
  readonly isDone: boolean
  readonly waitReason: string | undefined
  readonly admits: Progress['admits']
}

/** Returns the stage's machines, its target size, and the machines that already run the release. */
export function reachedIn(stage: Stage, members: readonly Member[]) {
  const { machineSelector = {} } = stage
  const isIn = ({ machine }: Member) => selects(machineSelector, nodeLabels(machine))
  const inside = members.filter(isIn)
  const there = inside.filter(({ updateState }) => updateState === 'there')
  return { isIn, inside, there, most: stageSize(stage, inside.length) }
}

function evaluateStage(stage: Stage, members: readonly Member[]): StageState {
  const { name } = stage
  const { isIn, inside, there, most } = reachedIn(stage, members)
  const isPending = ({ machine, updateState, holdsLock }: Member) =>
    holdsLock || (isMachineReady(machine) && (updateState === 'staged' || updateState === 'behind'))
  const isDone =
    there.some(({ machine }) => isMachineReady(machine)) && (there.length >= most || !inside.some(isPending))
  const emptyWords =
    inside.length === 0 ? `stage ${name} selects no machine` : `no machine of stage ${name} can be updated`
  return {
    isDone,
    waitReason: isDone || inside.some(isPending) ? undefined : emptyWords,
    admits: (member, taken) => {
      const inProgress = taken.filter(
        (each) => isIn(each) && each.updateState !== 'there' && each.updateState !== 'failed',
      )
      return isIn(member) && there.length + inProgress.length < most
    },
  }
}

function stageSize({ machines, percent }: Stage, selected: number): number {
  if (machines !== undefined) return Math.min(machines, selected)
  return percent === undefined ? selected : Math.ceil((selected * percent) / 100)
}
