/** Repeats requests at a steady rate, and records the failures. */
import { setTimeout as delay } from 'node:timers/promises'
import * as assert from 'uvu/assert'

export function createLoad() {
  const loops: Promise<void>[] = []
  let isRunning = true
  const load = {
    requests: 0,
    failures: [] as string[],
    add: (name: string, intervalMs: number, request: () => Promise<unknown>) =>
      void loops.push(repeat(name, intervalMs, request)),
    async stop() {
      isRunning = false
      await Promise.all(loops)
    },
  }
  async function repeat(name: string, intervalMs: number, request: () => Promise<unknown>): Promise<void> {
    for (; isRunning; load.requests++) {
      await request().catch((error) => load.failures.push(`${new Date().toISOString()} ${name}: ${error.message}`))
      await delay(intervalMs)
    }
  }
  return load
}

export function assertNoneMissing(target: string, acknowledged: readonly string[], stored: readonly string[]): void {
  console.log(`${acknowledged.length} acknowledged writes to ${target}`)
  assert.ok(acknowledged.length > 0, `nothing was written to ${target}`)
  const missing = acknowledged.filter((write) => !stored.includes(write))
  assert.equal(missing, [], `${target} lost writes`)
}
