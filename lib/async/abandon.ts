/** Stops waiting for canceled work that cannot stop, such as a process that survives SIGKILL on a hung disk. */
import { scaledTimeout } from '../time/timeouts.ts'

const GRACE_MS = 30_000

/** Settles like `work`, or rejects with the signal's reason if `work` is still running `graceMs` after the abort. */
export function abandonAfterAbort<T>(work: Promise<T>, signal: AbortSignal, graceMs = GRACE_MS): Promise<T> {
  return new Promise((resolve, reject) => {
    let timer: NodeJS.Timeout | undefined
    const onAbort = (): void => {
      timer = setTimeout(reject, scaledTimeout(graceMs), signal.reason)
    }
    if (signal.aborted) onAbort()
    else signal.addEventListener('abort', onAbort, { once: true })
    void work.then(resolve, reject).finally(() => {
      clearTimeout(timer)
      signal.removeEventListener('abort', onAbort)
    })
  })
}
