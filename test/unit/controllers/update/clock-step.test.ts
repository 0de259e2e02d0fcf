import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { shiftTimes } from '../../../../controllers/update/clock-step.ts'
import { watchClock } from '../../../../lib/time/clock.ts'
import { policyOf } from './fleet.ts'

const test = suite('clock steps during an update')

test('a clock step is reported once, and small steps are ignored', () => {
  let [wallMs, monotonicMs] = [1_000_000, 0]
  const setByMs = watchClock({ now: () => new Date(wallMs), monotonicMs: () => monotonicMs })
  const pass = (ms: number, byMs = 0): number => {
    monotonicMs += ms
    wallMs += ms + byMs
    return setByMs()
  }
  assert.equal([pass(60_000), pass(0, 500), pass(0, 3_600_000), pass(1_000)], [0, 0, 3_600_500, 0])
  assert.is(pass(1_000, -60_000), -60_000)
})

test('reboot locks keep their remaining time across a clock step', () => {
  const grant = { holder: 'a', grantedAt: '2026-05-01T12:00:00.000Z', deadline: '2026-05-01T13:00:00.000Z' }
  const status = { holders: ['a'], grants: [grant], wellSince: '2026-05-01T11:00:00.000Z' }
  assert.equal(shiftTimes(policyOf({}, 'base', status), 3_600_000), {
    holders: ['a'],
    grants: [{ holder: 'a', grantedAt: '2026-05-01T13:00:00.000Z', deadline: '2026-05-01T14:00:00.000Z' }],
    wellSince: '2026-05-01T12:00:00.000Z',
  })
  assert.is(shiftTimes(policyOf(), 1_000), undefined)
})

test.run()
