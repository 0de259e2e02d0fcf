import { setImmediate as nextTurn } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { forEachConcurrently, mapConcurrentlyInOrder } from '../../../../lib/async/concurrently.ts'
import { keyedLimiter, limiter } from '../../../../lib/async/limiter.ts'
import { batches } from '../../../../lib/util/batches.ts'
import { errorMessage } from '../../../../lib/util/errors.ts'

const test = suite('concurrency limits')

test('serialized tasks run in order, and one that fails does not stop the next', async () => {
  const serialize = limiter(1)
  const finished: number[] = []
  const first = serialize(async () => {
    await nextTurn()
    finished.push(1)
    throw new Error('first')
  })
  const second = serialize(async () => finished.push(2))
  assert.is(await first.catch(errorMessage), 'first')
  await second
  assert.equal(finished, [1, 2])
})

test('a full queue rejects a task, and its capacity stays the same', async () => {
  const limit = limiter(2, { maxWaiting: 1, overflowError: () => new Error('busy') })
  const submitFour = () => Promise.all([1, 2, 3, 4].map((task) => limit(() => nextTurn(task)).catch(errorMessage)))
  assert.equal(await submitFour(), [1, 2, 3, 'busy'])
  assert.equal(await submitFour(), [1, 2, 3, 'busy'])
})

test('a task that is canceled while it waits leaves the queue at once', async () => {
  const limit = limiter(1, { maxWaiting: 1, overflowError: () => new Error('busy') })
  const cancel = new AbortController()
  const running = limit(() => nextTurn('running'), cancel.signal)
  const waiting = limit(async () => 'waiting', cancel.signal).catch(errorMessage)
  cancel.abort(new Error('canceled'))
  const next = limit(async () => 'next')
  assert.is(await Promise.race([running, waiting]), 'canceled')
  assert.equal(await Promise.all([running, next]), ['running', 'next'])
})

test('forEachConcurrently visits every item before it reports the first error', async () => {
  const visited: string[] = []
  const visit = async (item: string): Promise<void> => {
    visited.push(item)
    throw new Error(item)
  }
  assert.is(await forEachConcurrently(['a', 'b', 'c'], 2, visit).catch(errorMessage), 'a')
  assert.equal(visited, ['a', 'b', 'c'])
})

test('results are delivered in order with bounded lookahead', async () => {
  const delivered: number[] = []
  let running = 0
  let peak = 0
  const work = async (item: number): Promise<number> => {
    peak = Math.max(peak, ++running)
    for (let turns = 0; turns < 10 - item; turns++) await Promise.resolve()
    running--
    return item
  }
  await mapConcurrentlyInOrder([1, 2, 3, 4, 5, 6, 7, 8, 9], 3, work, async (item) => void delivered.push(item))
  assert.equal(delivered, [1, 2, 3, 4, 5, 6, 7, 8, 9])
  assert.is(peak, 3)
})

test('batches keep the order and are never empty', () => {
  assert.equal([...batches([1, 2, 3], 2)], [[1, 2], [3]])
  assert.equal([...batches([], 2)], [])
})

test('a keyed limiter bounds the running and the waiting tasks of each key', async () => {
  const limit = keyedLimiter(2, { maxWaiting: 1, overflowError: () => new Error('full') })
  let open = (): void => {}
  const gate = new Promise<void>((resolve) => {
    open = resolve
  })
  let started = 0
  const task = (): Promise<void> => {
    started += 1
    return gate
  }
  const accepted = [limit('a', task), limit('a', task), limit('a', task)]
  assert.is(await limit('a', task).catch(String), 'Error: full')
  assert.is(await limit('b', async () => started), 2)
  open()
  await Promise.all(accepted)
  assert.is(started, 3)
})

test.run()
