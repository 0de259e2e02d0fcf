import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { REPLACE_ANNOTATION } from '../../../../crds/keys/workloads.ts'
import type { ApiClient } from '../../../../lib/client/client.ts'
import { REPLACEMENT_WAIT_MS } from '../../../../lib/domain/workloads/replacement.ts'
import { systemClock } from '../../../../lib/time/clock.ts'
import { awaitCancellation } from '../../../../node-agent/update/departure.ts'
import { awaitReplacements } from '../../../../node-agent/update/replacements.ts'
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

const replica = (nodeName: string | undefined, condition: object, annotations = {}) => ({
  metadata: { namespace: 'default', annotations, ownerReferences: [{ uid: 'set', controller: true }] },
  spec: { nodeName },
  status: { conditions: [condition] },
})
const READY = { type: 'Ready', status: 'True' }
const MARKED = replica('m1', READY, { [REPLACE_ANNOTATION]: 'true' })
const STARTING = replica('m2', {})
const UNSCHEDULABLE = replica(undefined, { type: 'PodScheduled', status: 'False' })

for (const [title, pods, elapsedMs, expected] of [
  ['waits for a replacement that is starting', [MARKED, STARTING], 20_000, true],
  ['waits for a replacement to be created', [MARKED], 0, true],
  ['does not wait for an unmarked pod', [replica('m1', READY)], 0, false],
  ['does not wait for a replacement that was refused', [MARKED], 20_000, false],
  ['does not wait for a replacement that fits nowhere', [MARKED, UNSCHEDULABLE], 0, false],
  ['does not wait beyond the limit', [MARKED, STARTING], REPLACEMENT_WAIT_MS, false],
] as const)
  test(`the shutdown ${title}`, async () => {
    let polls = 0
    // The pods are gone at the second poll.
    const list = async (_: unknown, { fieldSelector }: { fieldSelector?: string }) => {
      if (fieldSelector) polls++
      return { items: polls > 1 ? [] : pods }
    }
    const announcedMs = systemClock.monotonicMs() - elapsedMs
    await awaitReplacements({ list } as unknown as ApiClient, 'm1', announcedMs, AbortSignal.timeout(30_000))
    assert.is(polls > 1, expected)
  })

test.run()
