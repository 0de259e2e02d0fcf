import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createHints } from '../../../../node-agent/units/agent-state.ts'
import { until } from '../../../support/until.ts'

const test = suite('agent: change notifications')

/** A manager that reports its unit as changed whenever the unit is read. */
function echo(isChanged: () => boolean) {
  const polls: number[] = []
  const stop = new AbortController()
  const hints = createHints({
    signal: stop.signal,
    onDue: ([name = '']) => {
      polls.push(performance.now())
      hints.recordCheck(name, isChanged())
      if (!stop.signal.aborted) setImmediate(() => hints.notify([name]))
    },
  })
  return { hints, looks: polls, stop: () => stop.abort() }
}

test('a check that triggers a notification does not cause a loop', async () => {
  const { hints, looks, stop } = echo(() => false)
  hints.notify(['a.service'])
  const startMs = performance.now()
  await until(() => performance.now() - startMs > 400, { what: 'some time' })
  stop()
  assert.ok(looks.length <= 12, `${looks.length} looks`)
})

test('a unit that keeps changing is checked without delay', async () => {
  const { hints, looks, stop } = echo(() => true)
  hints.notify(['a.service'])
  await until(() => looks.length > 50, { what: '50 looks', timeoutMs: 1_000 })
  stop()
})

test('acting on a unit resets its backoff', () => {
  const due: string[] = []
  const hints = createHints({
    signal: new AbortController().signal,
    nowMs: () => 0,
    onDue: (names) => due.push(...names),
  })
  for (let pollCount = 0; pollCount < 10; pollCount++) hints.recordCheck('a.service', false)
  hints.notify(['a.service', 'b.service'])
  assert.equal(due, ['b.service'])
  hints.resetBackoff('a.service')
  hints.notify(['a.service'])
  assert.equal(due, ['b.service', 'a.service', 'a.service'])
})

test.run()
