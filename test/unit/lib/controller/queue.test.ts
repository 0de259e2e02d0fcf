import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createQueue } from '../../../../lib/controller/queue.ts'
import { createFakeClock } from '../../../support/fakes/fake-clock.ts'

const test = suite('work queue')
const signal = new AbortController().signal

test('a key added repeatedly while queued is processed once', async () => {
  const queue = createQueue()
  for (const key of ['a', 'b', 'a', 'a']) queue.add(key)
  assert.is(queue.size, 2)
  assert.equal([await queue.take(signal), await queue.take(signal)], ['a', 'b'])
})

test('a key is never processed concurrently, and is requeued if added meanwhile', async () => {
  const queue = createQueue()
  queue.add('a')
  await queue.take(signal)
  queue.add('a')
  assert.is(queue.size, 0)
  queue.done('a')
  assert.is(await queue.take(signal), 'a')
  queue.done('a')
  assert.is(queue.size, 0)
})

test('the earliest of several delayed adds wins', async () => {
  const clock = createFakeClock()
  const queue = createQueue({ clock })
  queue.add('a', { afterMs: 100 })
  queue.add('a', { afterMs: 20 })
  queue.add('a', { afterMs: 500 })
  await clock.advance(19)
  assert.is(queue.size, 0)
  await clock.advance(1)
  assert.is(queue.size, 1)
  assert.is(clock.pending, 0)
})

test('each failure doubles the backoff of its key until it succeeds', () => {
  const queue = createQueue({ clock: createFakeClock(), backoff: { firstMs: 10, maxMs: 35, jitter: 0 } })
  assert.equal([queue.retry('a'), queue.retry('a'), queue.retry('a'), queue.retry('b')], [10, 20, 35, 10])
  queue.forget('a')
  assert.is(queue.retry('a'), 10)
})

test('a waiting worker is woken by an add, and each add wakes only one', async () => {
  const queue = createQueue()
  const taken: (string | undefined)[] = []
  const workers = [1, 2].map(() => queue.take(signal).then((key) => taken.push(key)))
  queue.add('a')
  await workers[0]
  assert.equal(taken, ['a'])
  queue.add('b')
  await Promise.all(workers)
  assert.equal(taken, ['a', 'b'])
})

test('a stopped worker takes no key from the others', async () => {
  const queue = createQueue()
  const stop = new AbortController()
  const stopped = queue.take(stop.signal)
  stop.abort()
  assert.is(await stopped, undefined)
  const other = queue.take(signal)
  queue.add('a')
  assert.is(await other, 'a')
})

test('a cleared queue holds no timer', () => {
  const clock = createFakeClock()
  const queue = createQueue({ clock })
  queue.add('a', { afterMs: 10 })
  queue.retry('b')
  queue.clear()
  assert.is(clock.pending, 0)
})

test.run()
