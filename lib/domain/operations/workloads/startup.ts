/** Reads the runs of workloads, and follows the judgment of whether they are up (docs/design/rollouts.md). */
import { ignoreApiError } from '../../../client/api-error.ts'
import { listRuns } from '../../workloads/runs.ts'
import { judgeStartup, type Run, type Startup, type StartupGoal } from '../../workloads/startup.ts'
import { assess } from '../client/diagnosis.ts'
import { type FollowOptions, follow } from '../client/follow.ts'
import { warnIfForbidden } from '../client/forbidden.ts'
import type { Reference } from '../client/reference.ts'
import type { ApiSession } from '../client/session.ts'
import { type Client, readMembers } from './members.ts'

export type StartupTracker = (runs: readonly Run[], goal: StartupGoal, isBlocked?: boolean) => Startup

export type ObjectTracker = (runs: readonly Run[], goal: StartupGoal, isBlocked?: boolean) => Promise<Startup>

/** Adds what only a server knows about a run: its present age, and whether its machine is silent. */
type Completion = (run: Run) => Run

interface StartupWait<State>
  extends Pick<FollowOptions<State, State>, 'subject' | 'describe' | 'minIntervalMs' | 'continuation'> {
  readonly read: () => Promise<State>
  /** The time by which the condition must be met, on the monotonic clock. */
  readonly untilMs: number
  /** Ends the wait although the judgment has not failed. */
  readonly isFinal?: (state: State) => boolean
}

/** Time for the check that ends a period. */
const LAST_CHECK_MS = 5_000
/** The server's report about the runs may be this old when a wait succeeds. */
const MAX_REPORT_AGE_MS = 500

/** Returns `judgeStartup` for one wait, with its clock and its memory. */
export function trackStartup(): StartupTracker {
  let previous: Startup | undefined
  return (runs, goal, isBlocked) => {
    previous = judgeStartup(runs, goal, { nowMs: performance.now(), memory: previous?.memory, isBlocked })
    return previous
  }
}

/** Resolves with the last state, also at the timeout. A period that has begun by then may end later. */
export async function followStartup<State extends { readonly startup: Startup }>(
  session: ApiSession,
  { untilMs, isFinal, ...options }: StartupWait<State>,
): Promise<State> {
  const followUntil = (timeoutMs: number, isOver: (startup: Startup) => boolean): Promise<State> =>
    follow(session, {
      ...options,
      timeoutMs,
      check: (state) => (isOver(state.startup) || isFinal?.(state) ? state : undefined),
      onTimeout: (state) => state,
    })
  const isInPeriod = ({ state, relapsed }: Startup): boolean => state === 'stabilizing' && relapsed.length === 0
  const last = await followUntil(untilMs - performance.now(), ({ state }) => state === 'met' || state === 'failed')
  if (!isInPeriod(last.startup) || isFinal?.(last)) return last
  return await followUntil(last.startup.remainingMs + LAST_CHECK_MS, (startup) => !isInPeriod(startup))
}

/** Returns the runs of each object, in order. There are none if it is missing, or if the caller may not list them. */
export async function readRuns(session: ApiSession, references: readonly Reference[]): Promise<(readonly Run[])[]> {
  const assessments = await assess(session, references, { startup: true })
  const runs: (readonly Run[])[] = []
  for (const [at, reference] of references.entries())
    runs.push(assessments[at]?.startup?.runs ?? (await readRunsWithoutAges(session, reference)))
  return runs
}

/** For a server that does not report the runs, such as one of version 0.5.0. */
async function readRunsWithoutAges(session: ApiSession, reference: Reference): Promise<Run[]> {
  const members = await readMembers(session, reference)
    .catch(ignoreApiError(404))
    .catch(warnIfForbidden(session, 'restarts and failures of single instances are not checked'))
  return listRuns(members ?? [])
}

/** Like `trackStartup`, for a caller that reads an object's runs itself. It asks the server as a period begins and ends. */
export function trackObjectStartup(client: Client, reference: Reference): ObjectTracker {
  const judge = trackStartup()
  let complete: Completion = (run) => run
  let rereadMs = 0
  return async (runs, goal, isBlocked) => {
    const isInPeriod = judgeStartup(runs, goal, { nowMs: 0, isBlocked }).state === 'stabilizing'
    const isDue = isInPeriod && performance.now() >= rereadMs
    if (isDue) complete = await readCompletion(client, reference)
    const startup = judge(runs.map(complete), goal, isBlocked)
    if (isDue) rereadMs = performance.now() + Math.max(startup.remainingMs - MAX_REPORT_AGE_MS, MAX_REPORT_AGE_MS)
    return startup
  }
}

/** Never rejects, because a run without an age is only observed for longer. */
async function readCompletion(client: Client, reference: Reference): Promise<Completion> {
  const [assessment] = await assess(client, [reference], { startup: true }).catch(() => [])
  const readMs = performance.now()
  const reported = new Map(assessment?.startup?.runs.map((run) => [run.id, run]))
  return (run) => {
    const { ageMs, isUnconfirmed } = reported.get(run.id) ?? {}
    return ageMs === undefined ? run : { ...run, ageMs: ageMs + performance.now() - readMs, isUnconfirmed }
  }
}
