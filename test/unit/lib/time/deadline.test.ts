import { setImmediate } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { DeadlineError, withDeadline, withResponseDeadline } from '../../../../lib/time/deadline.ts'

const test = suite('withDeadline')
const never = () => new Promise<never>(() => {})
const rejection = (promise: Promise<unknown>) =>
  promise.then(
    () => undefined,
    (error: unknown) => error,
  )

test('returns the result of a call that finishes in time', async () => {
  assert.is(await withDeadline(undefined, 1_000, async () => 7), 7)
})

test('rejects with DeadlineError even when the call ignores its signal', async () => {
  const error = await rejection(withDeadline(undefined, 5, never))
  assert.instance(error, DeadlineError)
  assert.is((error as DeadlineError).timeoutMs, 5)
})

test('rejects with the abort reason, even if a library wraps it', async () => {
  const parent = new AbortController()
  const call = withDeadline(
    parent.signal,
    1_000,
    (signal) => new Promise((_, reject) => signal.addEventListener('abort', () => reject(new Error('socket closed')))),
  )
  parent.abort(new Error('stopping'))
  assert.is(((await rejection(call)) as Error).message, 'stopping')
})

test('does not start a call that is already canceled', async () => {
  let started = false
  await rejection(
    withDeadline(AbortSignal.abort(), 1_000, async () => {
      started = true
    }),
  )
  assert.is(started, false)
})

test('leaves no listener on the parent signal', async () => {
  const { signal } = new AbortController()
  let listeners = 0
  const counted = Object.assign(Object.create(signal) as AbortSignal, {
    throwIfAborted: () => {},
    addEventListener: () => listeners++,
    removeEventListener: () => listeners--,
  })
  await withDeadline(counted, 1_000, async () => 1)
  await rejection(withDeadline(counted, 1_000, () => Promise.reject(new Error('no'))))
  assert.is(listeners, 0)
})

test('a response deadline does not count a stall of this process', async () => {
  const respondAfterStall = async (): Promise<string> => {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 60)
    for (let iteration = 0; iteration < 4; iteration++) await setImmediate()
    return 'response'
  }
  assert.instance(await rejection(withDeadline(undefined, 30, respondAfterStall)), DeadlineError)
  assert.is(await withResponseDeadline(undefined, 30, respondAfterStall), 'response')
})

test('a response deadline expires if the peer is silent', async () => {
  assert.instance(await rejection(withResponseDeadline(undefined, 30, never)), DeadlineError)
})

test.run()
