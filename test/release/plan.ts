/** Decides which steps must run, in which order, and which may run together. Pure. */
import type { Fingerprint } from './fingerprint.ts'
import type { StepResult } from './results.ts'
import type { Step } from './steps.ts'

export interface StepState {
  readonly step: Step
  readonly fingerprint: Fingerprint
  /** The recorded runs on any content, oldest first. */
  readonly history: readonly StepResult[]
}

export interface Shard {
  /** From 1 to `count`. */
  readonly number: number
  readonly count: number
}

/** The runs that are valid for the current content, oldest first. */
export function currentResults({ history, fingerprint }: StepState): StepResult[] {
  return history.filter((result) => result.fingerprint.key === fingerprint.key)
}

export function hasPassed(state: StepState): boolean {
  return currentResults(state).at(-1)?.hasPassed === true
}

/** The failures of a step that later passed on the same content. A run that only skipped tests is not one. */
export function flakyFailures(state: StepState): StepResult[] {
  return hasPassed(state) ? currentResults(state).filter((result) => result.failed > 0) : []
}

function failedLastTime({ history }: StepState): boolean {
  return history.at(-1)?.hasPassed === false
}

function longestFirst(one: Step, other: Step): number {
  return other.estimateMs - one.estimateMs
}

/** Divides the steps into shards of similar duration, and returns one of them. */
export function selectShard(steps: readonly Step[], { number, count }: Shard): Step[] {
  const loadsMs = Array.from({ length: Math.min(count, steps.length) }, () => 0)
  const selected: Step[] = []
  for (const step of steps.toSorted(longestFirst)) {
    const lightestMs = Math.min(...loadsMs)
    const index = loadsMs.indexOf(lightestMs)
    loadsMs[index] = lightestMs + step.estimateMs
    if (index === number - 1) selected.push(step)
  }
  return selected
}

/** Recent failures come first. Steps that need the whole host come last, when they keep no other step waiting. */
function rank(state: StepState): number {
  if (failedLastTime(state)) return 0
  return state.step.footprint === 'host' ? 2 : 1
}

/** The steps that have not passed on the current content. Long ones start early, so that none runs alone at the end. */
export function pendingSteps(states: readonly StepState[]): StepState[] {
  const pending = states.filter((state) => !hasPassed(state))
  return pending.sort((one, other) => rank(one) - rank(other) || longestFirst(one.step, other.step))
}

function canStart({ footprint }: Step, running: readonly Step[], cores: number): boolean {
  const occupied = running.map((step) => step.footprint)
  if (footprint === 'host' || occupied.includes('host')) return false
  if (footprint === 'processes') return true
  if (footprint === 'vm' && occupied.includes('vm')) return false
  const fleetsAndVms = occupied.filter((each) => each !== 'processes')
  return fleetsAndVms.length < cores
}

/** Chooses the step to start beside the running ones, if there is any. Each fleet and VM gets a core. */
export function nextStep(
  pending: readonly StepState[],
  running: readonly Step[],
  cores: number,
): StepState | undefined {
  if (running.length === 0) return pending[0]
  if (pending[0]?.step.footprint === 'host') return undefined
  const startable = pending.filter(({ step }) => canStart(step, running, cores))
  // The fleets and VMs determine the total time, and the other steps use the CPU time that those leave idle.
  const fleetOrVm = startable.find(({ step }) => step.footprint !== 'processes')
  return startable.find(failedLastTime) ?? fleetOrVm ?? startable[0]
}
