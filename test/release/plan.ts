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

/** The runs that are valid for the current content, oldest first. */
export function currentResults({ step, history, fingerprint }: StepState): StepResult[] {
  const key = step.subject?.whenUnchanged === 'reuse' ? 'subjectKey' : 'key'
  return history.filter((result) => result.fingerprint[key] === fingerprint[key])
}

export function hasPassed(state: StepState): boolean {
  return currentResults(state).at(-1)?.hasPassed === true
}

/** The failures of a step that later passed on the same content. A run that only skipped tests is not one. */
export function flakyFailures(state: StepState): StepResult[] {
  const results = currentResults(state)
  const last = results.at(-1)
  if (!last?.hasPassed) return []
  // A change outside the step's subject may have fixed the failure of another build.
  return results.filter((result) => result.failed > 0 && result.fingerprint.key === last.fingerprint.key)
}

function failedLastTime({ history }: StepState): boolean {
  return history.at(-1)?.hasPassed === false
}

/** Ignores failed runs, which can be much shorter or longer. */
function expectedDurationMs({ step, history }: StepState): number {
  return history.findLast((result) => result.hasPassed)?.durationMs ?? step.estimateMs
}

/** Whether a stress test has passed its full count on the current subject, and has not failed since. */
export function canShorten({ step, fingerprint, history }: StepState): boolean {
  if (step.subject?.whenUnchanged !== 'shorten') return false
  const sinceLastFailure = history.slice(history.findLastIndex((result) => !result.hasPassed) + 1)
  const fullRuns = sinceLastFailure.filter((result) => !result.isShortened)
  return fullRuns.some((result) => result.fingerprint.subjectKey === fingerprint.subjectKey)
}

/** Recent failures come first. Steps that need the whole host come last, when they keep no other step waiting. */
function rank(state: StepState): number {
  if (failedLastTime(state)) return 0
  return state.step.exclusivity === 'host' ? 2 : 1
}

/** The steps that have not passed on the current content, by rank, and then shortest first. */
export function pendingSteps(states: readonly StepState[]): StepState[] {
  const pending = states.filter((state) => !hasPassed(state))
  return pending.sort((one, other) => rank(one) - rank(other) || expectedDurationMs(one) - expectedDurationMs(other))
}

/** Chooses the step to start beside the running ones, if there is any. */
export function nextStep(pending: readonly StepState[], running: readonly Step[]): StepState | undefined {
  if (running.length === 0) return pending[0]
  const held = running.map((step) => step.exclusivity)
  if (held.includes('host') || pending[0]?.step.exclusivity === 'host') return undefined

  const isVmCacheFree = !held.includes('vm-cache')
  const usesVmCache = ({ step }: StepState): boolean => step.exclusivity === 'vm-cache'
  const startable = pending.filter((state) => (usesVmCache(state) ? isVmCacheFree : state.step.exclusivity === 'none'))
  // The VM steps run one after another, so they would determine the total time if they started last.
  return startable.find(failedLastTime) ?? startable.find(usesVmCache) ?? startable[0]
}
