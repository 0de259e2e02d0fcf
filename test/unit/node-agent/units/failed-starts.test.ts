import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type AgentState, createAgentState } from '../../../../node-agent/units/agent-state.ts'
import { forgetFailedStarts } from '../../../../node-agent/units/observe.ts'

const test = suite('failed starts')
const UID = 'uid-of-the-timer'

/** A timer that was started after the given number of file installations. */
function memoryWith(startedAfter: number, installs: number, jobResult: string | undefined): AgentState {
  const record = { uid: UID, name: 'a.timer', unitName: 'a.timer', hash: 'h', epoch: 'e', started: true }
  const stop = new AbortController()
  const state = createAgentState(new Map(), new Map([[UID, record]]), { wake: () => undefined, signal: stop.signal })
  stop.abort()
  const rest = { loadState: 'loaded', activeState: 'inactive', subState: 'dead', result: 'success', mainPID: 0 }
  const seen = { name: 'a.timer', ...rest, restarts: 0, activeEnterTimestampUs: 0, exitStatus: 0 }
  state.observed.set('a.timer', jobResult === undefined ? seen : { ...seen, jobResult })
  state.installs = installs
  state.startedAfter.set(UID, startedAfter)
  return state
}

for (const [what, state, isStarted] of [
  ['the start is retried after another file is installed', memoryWith(1, 2, 'failed'), false],
  ['a start that failed on a dependency is also retried', memoryWith(1, 2, 'dependency'), false],
  ['the start is not retried if nothing was installed', memoryWith(2, 2, 'failed'), true],
  ['a manually stopped unit is not restarted', memoryWith(1, 2, undefined), true],
] as const)
  test(what, () => {
    forgetFailedStarts(state)
    assert.is(state.records.get(UID)?.started, isStarted)
  })

test.run()
