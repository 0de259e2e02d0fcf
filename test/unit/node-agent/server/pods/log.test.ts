import * as fc from 'fast-check'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { parseLog } from '../../../../../node-agent/server/pods/log.ts'
import { createDemultiplexer } from '../../../../../node-agent/server/pods/output-frames.ts'
import { propertyRuns } from '../../../../support/inputs/input-counts.ts'

const test = suite("a container's log")

const NOW_MS = 1_700_000_000_500
const ALL = {
  follow: false,
  timestamps: false,
  tail: undefined,
  limitBytes: Number.POSITIVE_INFINITY,
  since: undefined,
}

const GOOD: Readonly<Record<string, object>> = {
  '': {},
  'container=c&follow=true&timestamps=true': { follow: true, timestamps: true },
  'tailLines=0': { tail: 0 },
  'limitBytes=10': { limitBytes: 10 },
  'sinceSeconds=600': { since: '1699999400.5' },
  'sinceTime=2023-11-14T22:13:20Z': { since: '1700000000.000000000' },
  'sinceTime=2023-11-14T23:13:20.123456789%2B01:00': { since: '1700000000.123456789' },
}

for (const [query, request] of Object.entries(GOOD))
  test(`the log query ${query || '(empty)'} is accepted`, () => {
    assert.equal(parseLog(new URLSearchParams(query), NOW_MS), { ...ALL, ...request })
  })

const BAD: Readonly<Record<string, RegExp>> = {
  'tailLines=-1': /^tailLines must be/,
  'limitBytes=0': /^limitBytes must be/,
  'sinceSeconds=1.5': /^sinceSeconds must be/,
  'sinceTime=yesterday': /^sinceTime must be/,
  'sinceTime=2023-11-14T22:13:20Z&sinceSeconds=1': /^at most one of/,
}

for (const [query, why] of Object.entries(BAD))
  test(`the log query ${query} is rejected`, () => {
    assert.match(String(parseLog(new URLSearchParams(query), NOW_MS)), why)
  })

test("Docker's frames are demultiplexed, wherever the chunks are split", () => {
  const texts = fc.array(fc.tuple(fc.boolean(), fc.string({ maxLength: 20 })), { maxLength: 8 })
  const property = fc.property(texts, fc.integer({ min: 1, max: 30 }), (pieces, size) => {
    const whole = Buffer.concat(
      pieces.flatMap(([isError, text]) => {
        const head = Buffer.from([isError ? 2 : 1, 0, 0, 0, 0, 0, 0, 0])
        head.writeUInt32BE(Buffer.byteLength(text), 4)
        return [head, Buffer.from(text)]
      }),
    )
    const take = createDemultiplexer()
    const got = { out: '', err: '' }
    for (let at = 0; at < whole.length; at += size)
      for (const { isError, bytes } of take(whole.subarray(at, at + size)))
        got[isError ? 'err' : 'out'] += bytes.toString('latin1')
    const expected = (wanted: boolean) =>
      Buffer.from(pieces.map(([isError, text]) => (isError === wanted ? text : '')).join('')).toString('latin1')
    assert.equal(got, { out: expected(false), err: expected(true) })
  })
  void fc.assert(property, propertyRuns(100))
})

test.run()
