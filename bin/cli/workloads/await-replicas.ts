/** Waits for replicas that were restarted, or have moved to another machine. */

import { followStartup, trackStartup } from '../../../lib/domain/operations/workloads/startup.ts'
import { describeUnavailable, type Replica } from '../../../lib/domain/workloads/volume-replicas.ts'
import { printable } from '../../../lib/util/printable.ts'
import type { Session } from '../client/session.ts'

interface Wait {
  readonly read: () => Promise<Replica[]>
  readonly isDone: (replicas: readonly Replica[]) => boolean
  readonly timeoutMs: number
}

/** A read may list all Units or pods of the fleet. */
const CHECK_INTERVAL_MS = 500

/** Resolves with the replicas when they have stayed done, or at the timeout. One that restarted last is unavailable. */
export async function awaitReplicas(session: Session, wait: Wait): Promise<Replica[]> {
  const judge = trackStartup()
  const read = async () => {
    const replicas = await wait.read()
    const runs = replicas.map(({ run }) => run)
    // A replacement may not exist yet.
    const startup = judge(runs, { condition: 'healthy', replicas: 0, mustObserve: true }, !wait.isDone(replicas))
    return { replicas, startup }
  }
  const untilMs = performance.now() + wait.timeoutMs
  const { replicas, startup } = await followStartup(session, {
    subject: 'the replicas',
    read,
    untilMs,
    minIntervalMs: CHECK_INTERVAL_MS,
  })
  return replicas.map((replica) =>
    replica.isAvailable && startup.relapsed.includes(replica.name)
      ? { ...replica, isAvailable: false, problem: `has restarted on ${replica.machineName}` }
      : replica,
  )
}

export function noteUnavailable({ out }: Session, prefix: string, replicas: readonly Replica[]): void {
  for (const replica of replicas.filter(({ isAvailable }) => !isAvailable))
    out.note(printable(prefix + describeUnavailable(replica)))
}
