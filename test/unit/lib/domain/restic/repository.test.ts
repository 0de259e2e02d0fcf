import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createLeaderGate, LeaderPausedError } from '../../../../../lib/controller/leader-gate.ts'
import { recordTask } from '../../../../../lib/domain/restic/repository.ts'
import { aborted, systemClock } from '../../../../../lib/time/clock.ts'

const test = suite('the tasks of a backup repository')

async function record(work: () => Promise<unknown>) {
  const patches: object[] = []
  const task = recordTask('retention', new AbortController().signal, work, async (patch) => patches.push(patch))
  return { result: await task.catch((error: unknown) => error), recorded: JSON.stringify(patches) }
}

test('a failure is recorded, but not a pause of the leader', async () => {
  const failed = await record(() => Promise.reject(new Error('access denied')))
  assert.is(failed.result, false)
  assert.match(failed.recorded, 'access denied')

  const gate = createLeaderGate({ ...systemClock, monotonicMs: () => 0 }, () => {})
  gate.openUntil(1)
  const paused = await record(() =>
    gate.run(undefined, (signal) => aborted(signal).then(() => signal.throwIfAborted())),
  )
  assert.instance(paused.result, LeaderPausedError)
  assert.is(paused.recorded, '[]')
})

test.run()
