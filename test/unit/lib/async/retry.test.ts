import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type RetryOptions, retry } from '../../../../lib/async/retry.ts'
import { ApiError } from '../../../../lib/client/api-error.ts'
import { retryOnConflict } from '../../../../lib/client/conflicts.ts'
import { errorMessage } from '../../../../lib/util/errors.ts'

const test = suite('retry')

/** Retries an operation that succeeds at its fourth attempt. Resolves with its result or the error's message. */
function outcome(options: RetryOptions): Promise<string> {
  const operation = async (attempt: number): Promise<string> => {
    if (attempt < 4) throw new Error(`failure ${attempt}`)
    return 'success'
  }
  return retry(operation, options).catch(errorMessage)
}

test('the limit includes the first attempt, and the last error is reported', async () => {
  assert.is(await outcome({ attempts: 4 }), 'success')
  assert.is(await outcome({ attempts: 3 }), 'failure 3')
})

test('an error that is not retryable ends the retries', async () => {
  assert.is(await outcome({ isRetryable: async (error) => errorMessage(error) === 'failure 1' }), 'failure 2')
})

test('onRetry and the delay run between attempts, and not after the last', async () => {
  const calls: string[] = []
  await outcome({
    attempts: 3,
    onRetry: (error) => calls.push(errorMessage(error)),
    delayMs: (attempt) => {
      calls.push(`delay ${attempt}`)
      return 1
    },
  })
  assert.equal(calls, ['failure 1', 'delay 1', 'failure 2', 'delay 2'])
})

test('a failure of onRetry ends the retries', async () => {
  assert.is(await outcome({ onRetry: () => Promise.reject(new Error('cleanup failed')) }), 'cleanup failed')
})

test('an abort interrupts the delay', async () => {
  const stop = new AbortController()
  const onRetry = () => setImmediate(() => stop.abort())
  assert.is(await outcome({ onRetry, delayMs: 3_600_000, signal: stop.signal }), 'failure 1')
})

test('retryOnConflict repeats only after a 409', async () => {
  const codes = [409, 409, 404, 500]
  const update = () => Promise.reject(new ApiError(codes.shift() ?? 0, {}))
  assert.is(await retryOnConflict(5, update).catch(errorMessage), 'HTTP 404')
})

test.run()
