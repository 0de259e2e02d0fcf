import { getEventListeners } from 'node:events'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { DONE, type Result } from '../../../../lib/controller/controller.ts'
import { AGAIN, createLoop, type LoopOptions } from '../../../../lib/controller/loop.ts'
import { createFakeClock } from '../../../support/fakes/fake-clock.ts'

const test = suite('loop')
const FAILURE = new Error('sync failed')

interface Scenario extends Omit<LoopOptions, 'sync'> {
  /** The outcomes of the first syncs. Later ones are DONE. */
  readonly outcomes?: readonly (Result | Error)[]
  /** The duration of each sync. */
  readonly syncMs?: number
}

/** Runs a loop on a fake clock, and records when each sync starts. */
async function startLoop({ outcomes = [], syncMs, ...options }: Scenario = {}) {
  const clock = createFakeClock()
  const loop = createLoop(clock)
  const stopping = new AbortController()
  const starts: number[] = []
  const sync = async (): Promise<Result> => {
    const outcome = outcomes[starts.length] ?? DONE
    starts.push(clock.monotonicMs())
    if (syncMs) await new Promise<void>((resolve) => clock.timer(syncMs, resolve))
    if (outcome instanceof Error) throw outcome
    return outcome
  }
  const stoppedAtMs = loop.run({ ...options, sync }, stopping.signal).then(clock.monotonicMs)
  await clock.advance(0)
  const wake = (): Promise<void> => {
    loop.wake()
    return clock.advance(0)
  }
  return { clock, wake, stopping, starts, stoppedAtMs }
}

test('the first sync is immediate, and the next follows the requested delay or the resync interval', async () => {
  const { clock, starts } = await startLoop({ resyncMs: 100, outcomes: [{ requeueAfterMs: 30 }] })
  await clock.advance(250)
  assert.equal(starts, [0, 30, 130, 230])
})

test('without a resync interval, an idle loop has no timer and syncs when woken', async () => {
  const { clock, wake, starts } = await startLoop()
  await clock.advance(50)
  assert.is(clock.pending, 0)
  await wake()
  await clock.advance(50)
  assert.equal(starts, [0, 50])
})

test('wake-ups during a sync cause exactly one more sync after it', async () => {
  const { clock, wake, starts } = await startLoop({ syncMs: 10 })
  await wake()
  await wake()
  await clock.advance(100)
  assert.equal(starts, [0, 10])
})

test('a wake-up does not shorten the coalescing window', async () => {
  const { clock, wake, starts } = await startLoop({ syncMs: 10, coalesceMs: (syncMs) => 4 * syncMs })
  await wake()
  await clock.advance(20)
  await wake()
  await clock.advance(30)
  assert.equal(starts, [0, 50])
})

test('AGAIN skips the coalescing window', async () => {
  const { clock, starts } = await startLoop({ resyncMs: 100, coalesceMs: 5, outcomes: [AGAIN] })
  await clock.advance(110)
  assert.equal(starts, [0, 0, 105])
})

test('each failure is reported, and the backoff doubles up to its limit until a sync succeeds', async () => {
  const errors: unknown[] = []
  const { clock, starts } = await startLoop({
    resyncMs: 100,
    retry: { delayMs: { firstMs: 10, maxMs: 30, jitter: 0 }, onError: (error) => errors.push(error) },
    outcomes: [FAILURE, FAILURE, FAILURE, DONE, FAILURE],
  })
  await clock.advance(200)
  assert.equal(starts, [0, 10, 30, 60, 160, 170])
  assert.equal(errors, Array(4).fill(FAILURE))
})

test('a wake-up ends the initial delay and a retry delay', async () => {
  const { clock, wake, starts } = await startLoop({
    initialDelayMs: 100,
    retry: { delayMs: 50, onError: () => {} },
    outcomes: [FAILURE, FAILURE],
  })
  await clock.advance(10)
  await wake()
  await clock.advance(60)
  await wake()
  await clock.advance(100)
  assert.equal(starts, [10, 60, 70])
})

test('without a retry policy, a failure rejects the run', async () => {
  const running = createLoop().run({ sync: () => Promise.reject(FAILURE) }, new AbortController().signal)
  assert.is(await running.catch((error: unknown) => error), FAILURE)
})

test('an abort waits for the sync in progress, and does not report its failure', async () => {
  const retry = { delayMs: 50, onError: () => assert.unreachable() }
  const { clock, stopping, stoppedAtMs } = await startLoop({ syncMs: 10, retry, outcomes: [FAILURE] })
  stopping.abort()
  await clock.advance(100)
  assert.is(await stoppedAtMs, 10)
})

test('an abort ends a delay, and leaves no timer or listener', async () => {
  const { clock, stopping, stoppedAtMs } = await startLoop({ resyncMs: 100, coalesceMs: 5 })
  await clock.advance(250)
  stopping.abort()
  assert.is(await stoppedAtMs, 250)
  assert.is(clock.pending, 0)
  assert.equal(getEventListeners(stopping.signal, 'abort'), [])
})

test('a nested run receives the wake-ups until its condition ends it', async () => {
  const clock = createFakeClock()
  const loop = createLoop(clock)
  const { signal } = new AbortController()
  const phases: string[] = []
  let isActive = false
  const record = async (phase: string): Promise<Result> => {
    phases.push(phase)
    return DONE
  }
  const sync = async (): Promise<Result> => {
    if (!isActive) return record('idle')
    await loop.run({ sync: () => record('active'), until: () => !isActive }, signal)
    return AGAIN
  }
  void loop.run({ sync }, signal)
  for (isActive of [true, true, false, true]) {
    loop.wake()
    await clock.advance(1)
  }
  assert.equal(phases, ['idle', 'active', 'active', 'idle', 'active'])
})

test.run()
