import * as assert from 'uvu/assert'
import { WORK_LIMIT_MS } from '../timeouts.ts'

/** Runs synchronous work that must be bounded. It measures CPU time, which does not depend on the host's load. */
export function withinCpuLimit<T>(work: () => T): T {
  const before = process.cpuUsage()
  const result = work()
  const { user, system } = process.cpuUsage(before)
  const cpuMs = Math.round((user + system) / 1_000)
  assert.ok(cpuMs < WORK_LIMIT_MS, `took ${cpuMs} ms of CPU time`)
  return result
}
