/** The watch verifier detects every type of violation. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Acknowledged, Recording } from '../../support/linearizability/recorder.ts'
import { type ReceivedEvent, verifyEvents } from '../../support/linearizability/watcher.ts'

const test = suite('watch event verification')

const acknowledged: Acknowledged[] = [
  { key: 'lin-0', action: { do: 'create', token: 'a' }, version: 5n, atMs: 0 },
  { key: 'lin-0', action: { do: 'replace', expected: 'a', token: 'b' }, version: 7n, atMs: 0 },
  { key: 'lin-0', action: { do: 'remove', expected: 'b' }, version: undefined, atMs: 0 },
]
const tried = new Set(['a', 'b', 'doubtful'])
const recording: Recording = { operations: [], acknowledged, tried, count: 0, stop: async () => undefined }

const buildEvent = (type: string, token: string, version: bigint): ReceivedEvent => ({
  type,
  key: 'lin-0',
  token,
  version,
})
const [added, modified, deleted] = [
  buildEvent('ADDED', 'a', 5n),
  buildEvent('MODIFIED', 'b', 7n),
  buildEvent('DELETED', 'b', 8n),
]

test('events delivered once and in order pass, including those of unacknowledged writes', () => {
  verifyEvents([added, modified, deleted], recording)
  verifyEvents([added, modified, deleted, buildEvent('ADDED', 'doubtful', 9n)], recording)
})

/** uvu's `throws` would treat assertion errors from the callee as its own. */
function faultOf(events: readonly ReceivedEvent[]): string {
  try {
    verifyEvents(events, recording)
    return 'none found'
  } catch (error) {
    return (error as Error).message
  }
}

const FAULTS: readonly (readonly [string, readonly ReceivedEvent[], RegExp])[] = [
  ['a create that was missed', [modified, deleted], /never told: ADDED/],
  ['a change that was missed', [added, deleted], /never told: MODIFIED/],
  ['a delete that was missed', [added, modified], /never told: DELETED/],
  ['an event at the version before', [added, added, modified, deleted], /5 was told after 5/],
  ['an event that is repeated later', [added, modified, deleted, buildEvent('DELETED', 'b', 9n)], /told twice/],
  ['two in the wrong order', [added, deleted, modified], /7 was told after 8/],
  ['a version that differs from the acknowledged one', [added, buildEvent('MODIFIED', 'b', 6n), deleted], /MODIFIED/],
  ['an event without a write', [added, modified, deleted, buildEvent('ADDED', 'c', 9n)], /nobody wrote/],
]

for (const [what, events, message] of FAULTS)
  test(`the check detects ${what}`, () => {
    assert.match(faultOf(events), message)
  })

test.run()
