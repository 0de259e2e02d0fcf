import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { ACME_ATTEMPTS } from '../../../../../crds/keys/ingress.ts'
import {
  type Attempt,
  FIRST_BACKOFF_MS,
  nextAttempt,
  nextOrderMs,
  readAttempts,
} from '../../../../../lib/domain/acme/attempts.ts'
import { parseRetryAfter } from '../../../../../lib/http/retry-after.ts'

const test = suite('ACME backoff')
const settings = { directory: 'https://ca.example/dir', email: undefined, caBundle: undefined, zones: [] }
const hosts = ['shop.example']
const after = (last?: Attempt) => nextAttempt(last, hosts, settings, { nowMs: 0, firstBackoffMs: FIRST_BACKOFF_MS })

test('the backoff grows from one minute to six hours', () => {
  let last: Attempt | undefined
  const minutes = Array.from({ length: 7 }, () => {
    last = after(last)
    return nextOrderMs(last, hosts, settings) / 60_000
  })
  assert.equal(minutes, [1, 4, 16, 64, 256, 360, 360])
})

test("years of failures do not use up Let's Encrypt's allowance, which grows by one a day", () => {
  let last = after()
  let days = 0
  for (; days < 3_650; last = after(last)) days += nextOrderMs(last, hosts, settings) / 86_400_000
  assert.ok(last.count - days < 100, `${last.count} failures`)
})

test('changing the hosts resets the backoff, but only changing the CA ends a Retry-After delay', () => {
  const limited = { ...after(), retryAfter: new Date(900_000).toISOString() }
  assert.is(nextOrderMs(after(), ['www.shop.example'], settings), 0)
  assert.is(nextOrderMs(limited, ['www.shop.example'], settings), 900_000)
  assert.is(nextOrderMs(limited, hosts, { ...settings, directory: 'https://other.example/dir' }), 0)
})

test('an invalid annotation is ignored', () => {
  for (const text of ['', '{', '[]', '{"a":{"count":"many"}}'])
    assert.is(readAttempts({ annotations: { [ACME_ATTEMPTS]: text } }).size, 0)
})

test('Retry-After is a number of seconds or a date, and is bounded', () => {
  assert.is(parseRetryAfter('120', 1_000), 121_000)
  assert.is(parseRetryAfter('Thu, 01 Jan 1970 01:00:00 GMT', 0), 3_600_000)
  assert.is(parseRetryAfter('9'.repeat(400), 0), 31 * 86_400_000)
  assert.is(parseRetryAfter('soon', 0), undefined)
})

test.run()
