/** Limits the wait for file operations, which cannot be canceled and occupy a thread while their disk hangs. */
import { settlesWithin } from '../lib/async/settles-within.ts'
import { scaledTimeout } from '../lib/time/timeouts.ts'

/** `subject` identifies the files that `read` accesses, and names them in the error. */
export type HangGuard = <T>(subject: string, read: () => Promise<T>) => Promise<T>

/** Further reads are awaited without a limit, so that most of the thread pool stays free. */
const MAX_ABANDONED = 3

/** The guard rejects after `timeoutMs`, and at once while an earlier read of the same subject still hangs. */
export function createHangGuard(timeoutMs: number): HangGuard {
  const abandoned = new Set<string>()
  return async (subject, read) => {
    if (!abandoned.has(subject)) {
      const reading = read()
      const hasSettled = await settlesWithin(reading, scaledTimeout(timeoutMs))
      if (hasSettled || abandoned.size >= MAX_ABANDONED) return reading
      abandoned.add(subject)
      const release = (): boolean => abandoned.delete(subject)
      reading.then(release, release)
    }
    throw new Error(`${subject} does not respond; check its disk or network file system`)
  }
}
