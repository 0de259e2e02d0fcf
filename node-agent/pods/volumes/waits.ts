/** Polls for the data that containers wait for, so that they start without sitting out their backoff. */
import { DONE } from '../../../lib/controller/controller.ts'
import { runLoop } from '../../../lib/controller/loop.ts'
import { ContainerError, MAX_BACKOFF_MS } from '../start-failure.ts'

/** Rejects with a ContainerError if `findProblem` returns a message. Calls with the same key share one poll. */
export type RequireData = (key: string, findProblem: () => Promise<string | undefined>) => Promise<void>

interface Wait {
  /** A container that still waits has retried by then. */
  expiresAtMs: number
  isOver: boolean
}

const POLL_MS = 2_000

export function createDataWaits(onChange: () => void, signal: AbortSignal): RequireData {
  const waits = new Map<string, Wait>()
  const startWait = (key: string, hasChanged: () => Promise<boolean>): Wait => {
    const wait: Wait = { expiresAtMs: 0, isOver: false }
    waits.set(key, wait)
    const sync = async (): Promise<typeof DONE> => {
      // The container's next attempt reports an error of the check.
      wait.isOver = (await hasChanged().catch(() => true)) || performance.now() > wait.expiresAtMs
      if (wait.isOver) {
        waits.delete(key)
        onChange()
      }
      return DONE
    }
    void runLoop(
      { name: 'volumes', sync, initialDelayMs: POLL_MS, resyncMs: POLL_MS, until: () => wait.isOver },
      signal,
    )
    return wait
  }
  return async (key, findProblem) => {
    const problem = await findProblem()
    if (problem === undefined) return
    const wait = waits.get(key) ?? startWait(key, async () => (await findProblem()) !== problem)
    wait.expiresAtMs = performance.now() + 2 * MAX_BACKOFF_MS
    throw new ContainerError('FailedMount', problem, () => wait.isOver)
  }
}
