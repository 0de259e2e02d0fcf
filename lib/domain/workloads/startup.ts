/**
 * The judgment of whether a workload is up, for every command and controller that waits for one
 * (docs/design/rollouts.md). Pure.
 */

/** A program without a probe is available as soon as it starts, and a bad setting often ends it seconds later. */
export const STABILITY_PERIOD_MS = 6_000
/** What has failed once must last longer, or a slow crash loop would eventually pass. */
export const RELAPSE_FACTOR = 2

export type RunState =
  | 'starting'
  /** It runs, but does not pass its readiness probe. */
  | 'unready'
  | 'available'
  /** It has ended, and will be started again. */
  | 'restarting'
  /** It has ended successfully, as a task should. */
  | 'completed'
  /** It has ended successfully or was skipped, but may have been meant to keep running. */
  | 'exited'
  /** It has ended with an error, and will not be started again. */
  | 'failed'
  /** Its command could not be run. */
  | 'unstartable'

/** What a pod or Unit is doing. */
export interface Run {
  /** As `flotilla why` accepts it. */
  readonly name: string
  /** Changes with every start and with every change of readiness, even one that no observer has seen. */
  readonly id: string
  readonly state: RunState
  /** Automatic restarts only. */
  readonly restarts: number
  /** It was restarted after a failure of its own. */
  readonly hasCrashed: boolean
  /**
   * How long it has at least been in this state by its recorded times, or for an unready pod, how long it has run.
   * Absent if its machine's clock is unknown.
   */
  readonly ageMs?: number | undefined
  readonly machineName?: string | undefined
  /** Its machine has missed a heartbeat, so a crash may not have been reported. */
  readonly isUnconfirmed?: boolean | undefined
}

export interface StartupGoal {
  /** A run that has ended successfully meets every condition. */
  readonly condition: 'started' | 'healthy' | 'completed'
  /** The number of runs that must meet the condition. */
  readonly replicas: number
  /** How long the available runs must stay so. Defaults to `STABILITY_PERIOD_MS`. */
  readonly periodMs?: number | undefined
  /** The caller must observe a whole period, because its change can also break what has been up for long. */
  readonly mustObserve?: boolean | undefined
  /** The state `exited` is not healthy. */
  readonly mustKeepRunning?: boolean | undefined
  /** A run that is observed to be unready for longer is not going to become healthy. */
  readonly unhealthyAfterMs?: number | undefined
  /** The goal fails once this many restarts of one run have been observed. */
  readonly maxRestarts?: number | undefined
}

export interface Observation {
  /** On any clock of the observer. It is never compared with a recorded time. */
  readonly nowMs: number
  /** From the observer's previous judgment. */
  readonly memory?: StartupMemory | undefined
  /** Something other than the runs keeps the goal from being met, such as an unfinished rollout. */
  readonly isBlocked?: boolean | undefined
}

/** Times are on the observer's clock. */
export interface StartupMemory {
  /** Since when the condition has been met without a relapse. */
  readonly metSinceMs?: number | undefined
  readonly hasRelapsed?: boolean
  /** By name. */
  readonly runs?: ReadonlyMap<string, ObservedRun>
}

interface ObservedRun extends Run {
  readonly sinceMs: number
  readonly firstRestarts: number
}

export type StartupFailure = 'unstartable' | 'failed' | 'exited' | 'crashing' | 'unhealthy'

export interface Startup {
  /** `stabilizing`: the condition is met, but not for long enough. `failed`: further waiting cannot help. */
  readonly state: 'pending' | 'stabilizing' | 'met' | 'failed'
  readonly failure?: StartupFailure | undefined
  /** How much longer it must stay up. 0 unless it is stabilizing. */
  readonly remainingMs: number
  /** The names of the runs that have restarted or gone down since the previous judgment, in which they were up. */
  readonly relapsed: readonly string[]
  readonly memory: StartupMemory
}

const MEETING_STATES: Readonly<Record<StartupGoal['condition'], readonly RunState[]>> = {
  started: ['unready', 'available', 'restarting', 'completed', 'exited', 'failed'],
  healthy: ['available', 'completed', 'exited'],
  completed: ['completed', 'exited'],
}

export function judgeStartup(runs: readonly Run[], goal: StartupGoal, observation: Observation): Startup {
  const { nowMs, memory: earlier = {}, isBlocked = false } = observation
  const observed = runs.map((run) => observeRun(run, earlier, nowMs))
  const meeting = runs.filter(({ state }) => MEETING_STATES[goal.condition].includes(state))
  const isMet = !isBlocked && meeting.length >= goal.replicas

  const wasMet = earlier.metSinceMs !== undefined
  const relapsed = runs.filter((run) => wasMet && hasGoneDown(run, earlier)).map(({ name }) => name)
  const isRelapse = wasMet && (!isMet || relapsed.length > 0)
  const hasRelapsed = isRelapse || earlier.hasRelapsed === true
  const metSinceMs = isRelapse ? nowMs : (earlier.metSinceMs ?? nowMs)
  const memory = {
    metSinceMs: isMet ? metSinceMs : undefined,
    hasRelapsed,
    runs: new Map(observed.map((run) => [run.name, run])),
  }

  const failure = findFailure(observed, goal, nowMs)
  if (failure !== undefined) return { state: 'failed', failure, remainingMs: 0, relapsed, memory }
  if (!isMet) return { state: 'pending', remainingMs: 0, relapsed, memory }
  const remainingMs = computeRemainingMs(runs, goal, nowMs - metSinceMs, hasRelapsed)
  if (remainingMs > 0) return { state: 'stabilizing', remainingMs, relapsed, memory }
  // This is no relapse: the goal is met with the next heartbeat, if one arrives.
  const isUnconfirmed = goal.periodMs !== 0 && runs.some((run) => run.state === 'available' && run.isUnconfirmed)
  return { state: isUnconfirmed ? 'pending' : 'met', remainingMs, relapsed, memory }
}

function observeRun(run: Run, { runs }: StartupMemory, nowMs: number): ObservedRun {
  const before = runs?.get(run.name)
  const isSame = before?.id === run.id && before.state === run.state
  return { ...run, sinceMs: isSame ? before.sinceMs : nowMs, firstRestarts: before?.firstRestarts ?? run.restarts }
}

function hasGoneDown({ name, id, state }: Run, { runs }: StartupMemory): boolean {
  const before = runs?.get(name)
  if (before?.state !== 'available' || MEETING_STATES.completed.includes(state)) return false
  return state !== 'available' || id !== before.id
}

/** Limits count only what was observed, so that a repeated command gives the workload a new chance. */
function findFailure(runs: readonly ObservedRun[], goal: StartupGoal, nowMs: number): StartupFailure | undefined {
  const { condition, maxRestarts = Number.POSITIVE_INFINITY, unhealthyAfterMs = Number.POSITIVE_INFINITY } = goal
  const hasState = (wanted: RunState): boolean => runs.some(({ state }) => state === wanted)
  if (hasState('unstartable')) return 'unstartable'
  if (condition !== 'started' && hasState('failed')) return 'failed'
  if (condition === 'healthy' && goal.mustKeepRunning && hasState('exited')) return 'exited'
  if (runs.some(({ restarts, firstRestarts }) => restarts - firstRestarts >= maxRestarts)) return 'crashing'
  const isUnhealthy = runs.some(({ state, sinceMs }) => state === 'unready' && nowMs - sinceMs > unhealthyAfterMs)
  return condition === 'healthy' && isUnhealthy ? 'unhealthy' : undefined
}

/** The recorded age and the observed time are both lower bounds of how long a run has been up, so the larger counts. */
function computeRemainingMs(runs: readonly Run[], goal: StartupGoal, observedMs: number, hasRelapsed: boolean): number {
  const { periodMs = STABILITY_PERIOD_MS, mustObserve = false } = goal
  // A Unit's recorded times can miss a quick restart, so they no longer count after a relapse.
  if (hasRelapsed) return Math.max(0, RELAPSE_FACTOR * periodMs - observedMs)
  let remainingMs = mustObserve ? periodMs - observedMs : 0
  for (const { hasCrashed, ageMs = 0 } of runs.filter(({ state }) => state === 'available')) {
    const requiredMs = hasCrashed ? RELAPSE_FACTOR * periodMs : periodMs
    remainingMs = Math.max(remainingMs, requiredMs - Math.max(ageMs, observedMs))
  }
  return Math.max(0, remainingMs)
}
