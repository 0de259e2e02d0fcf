/** Clock skew is reported before it causes other failures. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { checkClockSkew } from '../../../../../bin/daemons/join/verify-server.ts'

const test = suite("a joining host's clock")
const SERVER = '2030-01-01T12:00:00Z'

const CASES: readonly (readonly [here: string, message: RegExp | undefined])[] = [
  ['2030-01-01T12:04:00Z', undefined],
  ['2030-01-01T11:56:00Z', undefined],
  [
    '2030-01-01T09:00:00Z',
    /this host's clock reads 2030-01-01T09:00Z but the server's reads 2030-01-01T12:00Z: correct the wrong one \(/,
  ],
  [
    '2030-01-02T12:00:00Z',
    /this host's clock reads 2030-01-02T12:00Z but the server's reads 2030-01-01T12:00Z: .* then join again/,
  ],
]

for (const [here, message] of CASES)
  test(`a host clock at ${here} ${message ? 'is reported as skewed' : 'is accepted'}`, () => {
    const check = () => checkClockSkew(Date.parse(SERVER), Date.parse(here))
    if (message) assert.throws(check, message)
    else assert.not.throws(check)
  })

test.run()
