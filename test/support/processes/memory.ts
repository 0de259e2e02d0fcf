/** Measures the memory of the test's own process. */
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'

/** Keeps garbage from one measurement from being charged to the next. */
export function collectGarbage(): void {
  setFlagsFromString('--expose-gc')
  runInNewContext('gc')()
}

/** The size of all live objects and buffers. RSS would hide growth into memory that an earlier test file has freed. */
export function measureLiveBytes(): number {
  collectGarbage()
  // Buffers are freed in the background, and the next collection waits for that.
  collectGarbage()
  const { heapUsed, external } = process.memoryUsage()
  return heapUsed + external
}
