/** Waits for replicas that were restarted, or have moved to another machine. */

import { describeUnavailable, type Replica, STABLE_MS } from '../../../lib/domain/workloads/volume-replicas.ts'
import { sleep, systemClock } from '../../../lib/time/clock.ts'
import type { Session } from '../client/session.ts'
import { isTransientError } from '../client/watch.ts'
import { printable } from '../terminal/output.ts'

interface Wait {
  readonly read: () => Promise<Replica[]>
  readonly isDone: (replicas: readonly Replica[]) => boolean
  readonly timeoutMs: number
}

const POLL_MS = 500

/** Resolves with the replicas when they have stayed done, or are not done after the timeout. */
export async function awaitReplicas({ signal }: Session, wait: Wait): Promise<Replica[]> {
  const deadlineMs = performance.now() + wait.timeoutMs
  let doneSinceMs: number | undefined
  for (;;) {
    const replicas = await wait.read().catch((error: unknown) => {
      if (signal.aborted || !isTransientError(error) || performance.now() >= deadlineMs) throw error
      return undefined
    })
    const nowMs = performance.now()
    if (replicas && wait.isDone(replicas)) {
      doneSinceMs ??= nowMs
      if (nowMs - doneSinceMs >= STABLE_MS) return replicas
    } else {
      doneSinceMs = undefined
      if (replicas && nowMs >= deadlineMs) return replicas
    }
    await sleep(systemClock, POLL_MS, signal)
    signal.throwIfAborted()
  }
}

export function noteUnavailable({ out }: Session, prefix: string, replicas: readonly Replica[]): void {
  for (const replica of replicas.filter(({ isAvailable }) => !isAvailable))
    out.note(printable(prefix + describeUnavailable(replica)))
}
