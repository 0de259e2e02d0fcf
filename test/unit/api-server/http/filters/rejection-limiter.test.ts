import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { RejectionLimiter } from '../../../../../api-server/http/filters/rejection-limiter.ts'

const test = suite('repeated rejections')

const refusal = (source: string) => ({ time: 't', code: 401, why: 'no', source })

function lines(sources: readonly string[]) {
  const written: { readonly source: string | undefined; readonly repeated?: number }[] = []
  const repeats = new RejectionLimiter((record) => written.push(record))
  for (const source of sources) repeats.add(refusal(source))
  repeats.close()
  return written.map(({ source, repeated = 0 }) => [source, repeated])
}

const times = <T>(count: number, create: (at: number) => T) => Array.from({ length: count }, (_, at) => create(at))

test('a few rejections are logged individually, without a summary', () => {
  assert.equal(lines(['a', 'b', 'a']), [
    ['a', 0],
    ['b', 0],
    ['a', 0],
  ])
})

test('10,000 rejections from one address produce 11 lines that count them all', () => {
  const logged = lines(times(10_000, () => 'a'))
  assert.equal([logged.length, logged.at(-1)], [11, ['a', 9_990]])
})

test('the number of lines is bounded for 10,000 addresses', () => {
  const logged = lines(times(10_000, (at) => `a${at}`))
  assert.equal([logged.length, logged.at(-1)], [101, [undefined, 9_900]])
})

test.run()
