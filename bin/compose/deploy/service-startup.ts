/** Judges the runs of one service over time, for `up`, `start` and the other commands that wait for it. */
import type { Run, Startup, StartupGoal } from '../../../lib/domain/workloads/startup.ts'
import type { Reference } from '../../cli/client/reference.ts'
import type { Client } from '../../cli/workloads/members.ts'
import { readAges, trackStartup, type WithAge } from '../../cli/workloads/startup.ts'

type ServiceTracker = (runs: readonly Run[], goal: StartupGoal, isBlocked?: boolean) => Promise<Startup>

/** The period applies to an unchanged service only if it has crashed, or a repeated command could accept a crash loop. */
export function trackServiceStartup(client: Client, workload: Reference, isChanged: boolean): ServiceTracker {
  const judge = trackStartup()
  let withAge: WithAge | undefined
  return async (runs, goal, isBlocked) => {
    const hasCrashed = runs.some((run) => run.hasCrashed)
    if (hasCrashed && goal.periodMs !== 0) withAge ??= await readAges(client, workload)
    const isWatched = (isChanged || hasCrashed) && runs.some(({ state }) => state === 'available')
    return judge(
      withAge ? runs.map(withAge) : runs,
      isWatched ? { ...goal, mustObserve: isChanged } : { ...goal, periodMs: 0 },
      isBlocked,
    )
  }
}
