import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { ObservedUnit } from '../../../../lib/domain/agent-api/observed-unit.ts'
import { createAgentState } from '../../../../node-agent/units/agent-state.ts'

const test = suite('a queued restart')

test('stays pending while the previous process is active', () => {
  const record = { uid: 'u', name: 'a', unitName: 'a.service', hash: '', epoch: '', started: true }
  const state = createAgentState(new Map(), new Map([['u', record]]), { wake: () => {}, signal: AbortSignal.abort() })
  state.justStarted.set('u', 0)
  state.replacedPids.set('u', 10)
  const isPendingWith = (mainPID: number): boolean => {
    state.observed.set('a.service', { activeState: 'active', mainPID } as ObservedUnit)
    state.expireStarts(5_000)
    return state.justStarted.has('u')
  }
  assert.ok(isPendingWith(10))
  assert.not.ok(isPendingWith(11))
})

test.run()
