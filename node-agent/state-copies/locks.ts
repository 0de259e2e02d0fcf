/** Serializes access to the ledger and the state directories, so that no check sees half of a transfer's renames. */
import { keyedLimiter, limiter } from '../../lib/async/limiter.ts'
import { settlesWithin } from '../../lib/async/settles-within.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'

export interface StateLocks {
  /** For work that renames or deletes directories of these Units. Others may share them, so it excludes all Units. */
  readonly exclusively: <T>(unitNames: readonly string[], work: () => Promise<T>) => Promise<T>
  /** For work that only reads the Unit's directories. If it hangs, it goes on to exclude only work on the same Unit. */
  readonly inspecting: <T>(unitName: string, work: () => Promise<T>) => Promise<T>
}

const YIELD_AFTER_MS = 1_000

export function createStateLocks(): StateLocks {
  const lockAll = limiter(1)
  const lockUnit = keyedLimiter()
  const lockInOrder = <T>([first, ...rest]: readonly string[], work: () => Promise<T>): Promise<T> =>
    first === undefined ? lockAll(work) : lockUnit(first, () => lockInOrder(rest, work))
  return {
    exclusively: (unitNames, work) => lockInOrder([...new Set(unitNames)].toSorted(), work),
    inspecting: (unitName, work) =>
      lockUnit(unitName, async () => {
        const { result } = await lockAll(async () => {
          const running = work()
          await settlesWithin(running, scaledTimeout(YIELD_AFTER_MS))
          return { result: running }
        })
        return result
      }),
  }
}
