import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { hasSameCondition, setCondition } from '../../../../lib/controller/conditions.ts'

const test = suite('conditions')
const noon = new Date('2026-01-01T12:00:00.123Z')
const later = new Date('2026-01-01T13:00:00Z')
const ready = { type: 'Ready', status: 'True', reason: 'AgentReady', message: 'fine' } as const

test('a new condition gets the current time', () => {
  assert.equal(setCondition(undefined, ready, noon), [{ ...ready, lastTransitionTime: '2026-01-01T12:00:00Z' }])
})

test('the transition time moves only when the status does', () => {
  const before = setCondition(undefined, ready, noon)
  const reworded = setCondition(before, { ...ready, message: 'still fine' }, later)
  assert.is(reworded[0]?.lastTransitionTime, '2026-01-01T12:00:00Z')
  assert.is(reworded[0]?.message, 'still fine')
  const turned = setCondition(before, { ...ready, status: 'False' }, later)
  assert.is(turned[0]?.lastTransitionTime, '2026-01-01T13:00:00Z')
  assert.is(before[0]?.status, 'True', 'the list that was given stays as it was')
})

test('setting the same condition changes nothing', () => {
  const list = setCondition(undefined, ready, noon)
  assert.ok(hasSameCondition(list, ready))
  assert.not.ok(hasSameCondition(list, { ...ready, message: 'other' }))
  assert.not.ok(hasSameCondition(undefined, ready))
})

test.run()
