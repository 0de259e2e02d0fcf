import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { awaitCancellation } from '../../../../node-agent/update/departure.ts'
import { createStateReporter, type UpdateState } from '../../../../node-agent/update/status.ts'

const test = suite('a reboot on the host')
const inPhase = (phase: UpdateState['update']['phase']): UpdateState => ({
  update: { phase },
  conditions: [],
  slots: undefined,
})

test('the phase Rebooting lasts until it is retracted, and then the newest phase returns', () => {
  const phases: string[] = []
  const { onState, announce, retract } = createStateReporter(({ update }) => phases.push(update.phase))
  onState(inPhase('Idle'))
  assert.ok(announce())
  onState(inPhase('Staged'))
  assert.equal(phases, ['Idle', 'Rebooting'])
  retract()
  onState(inPhase('Queued'))
  assert.equal(phases, ['Idle', 'Rebooting', 'Staged', 'Queued'])
})

test('only an answer from systemd without a reboot job is a cancellation', async () => {
  const answers = [true, new Error('systemd does not respond'), true, false]
  const isRebootQueued = async (): Promise<boolean> => {
    const answer = answers.shift()
    if (answer instanceof Error) throw answer
    return answer ?? true
  }
  assert.is(await awaitCancellation(isRebootQueued, AbortSignal.timeout(10_000), 1), true)
  assert.equal(answers, [])
  assert.is(await awaitCancellation(isRebootQueued, AbortSignal.abort(), 1), false)
})

test.run()
