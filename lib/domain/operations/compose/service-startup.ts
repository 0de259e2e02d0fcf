/** Judges the runs of one service over time, for `up`, `start` and the other commands that wait for it. */
import type { Reference } from '../client/reference.ts'
import type { Client } from '../workloads/members.ts'
import { type ObjectTracker, trackObjectStartup } from '../workloads/startup.ts'

/** The time for which an unchanged service has been up counts. One whose containers have all ended needs no period. */
export function trackServiceStartup(client: Client, workload: Reference, isChanged: boolean): ObjectTracker {
  const judge = trackObjectStartup(client, workload)
  return (runs, goal, isBlocked) => {
    const isRunning = runs.some(({ state }) => state === 'available')
    return judge(runs, isRunning ? { ...goal, mustObserve: isChanged } : { ...goal, periodMs: 0 }, isBlocked)
  }
}
