import { getEventListeners } from 'node:events'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { childController } from '../../../../lib/async/abort.ts'

const test = suite('child controller')

test("a child aborts with its parent's reason, even if it is created afterward", () => {
  const parent = new AbortController()
  const child = childController(parent.signal)
  assert.not(child.signal.aborted)
  parent.abort('stopping')
  assert.is(child.signal.reason, 'stopping')
  assert.is(childController(parent.signal).signal.reason, 'stopping')
})

test('an aborted child leaves its parent running and without a listener', () => {
  const { signal } = new AbortController()
  childController(signal).abort()
  assert.not(signal.aborted)
  assert.equal(getEventListeners(signal, 'abort'), [])
})

test.run()
