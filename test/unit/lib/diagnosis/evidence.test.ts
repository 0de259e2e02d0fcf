import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { formatUndoCommand, gatherEvidence } from '../../../../lib/diagnosis/evidence.ts'

const test = suite('evidence')
const UNIT = { kind: 'Unit', group: 'flotilla.dev', namespace: undefined, name: 'web.service' }
const at = (minute: number) => new Date(minute * 60_000).toISOString()

/** Revision N is written at minute N, and changes the Nth field. */
async function suggestUndo(failedMinute: number, fields: readonly string[], object = UNIT) {
  const revisions = fields.map((field, index) => ({
    revision: index + 1,
    time: at(index + 1),
    changes: [{ field }],
    restorable: true,
  }))
  const history = JSON.stringify({ undoTo: fields.length - 1, revisions: revisions.toReversed() })
  const cause = { object, inputs: [object], reason: 'Failed', message: '', since: at(failedMinute) }
  const { change } = await gatherEvidence(cause, async () => history)
  return change && formatUndoCommand(change)
}

test('incidental changes since the failure began are not blamed', async () => {
  const fields = ['spec.content', 'spec.content', 'spec.resources.requests.cpu', 'metadata.labels.team']
  assert.is(await suggestUndo(2, fields), 'flotilla undo unit/web.service --to 1')
})

test('an earlier label or a later edit of the content may be the cause', async () => {
  assert.is(await suggestUndo(2, ['spec.content', 'metadata.labels.team']), 'flotilla undo unit/web.service')
  assert.is(await suggestUndo(1, ['spec.content', 'spec.content']), 'flotilla undo unit/web.service')
})

test('an annotation of an Ingress may always be the cause', async () => {
  const ingress = { ...UNIT, kind: 'Ingress', name: 'shop' }
  assert.is(await suggestUndo(1, ['spec.rules', 'metadata.annotations.auth'], ingress), 'flotilla undo ingress/shop')
})

test.run()
