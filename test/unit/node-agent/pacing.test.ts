import { test } from 'uvu'
import * as assert from 'uvu/assert'
import { createPacer } from '../../../node-agent/pacing.ts'

function useCpu(durationMs: number): void {
  const before = process.cpuUsage()
  while (process.cpuUsage(before).user < durationMs * 1_000);
}

function isWaiting(rest: Promise<void>): Promise<boolean> {
  return Promise.race([rest.then(() => false), new Promise<boolean>((resolve) => setImmediate(resolve, true))])
}

test('all streams rest after a stretch of work, but only while other tasks wait for the CPU', async () => {
  let isContended = false
  const pace = createPacer(() => isContended)
  useCpu(100)
  assert.is(await isWaiting(pace()), false)
  isContended = true
  useCpu(100)
  assert.equal(await Promise.all([isWaiting(pace()), isWaiting(pace())]), [true, true])
  await pace()
})

test.run()
