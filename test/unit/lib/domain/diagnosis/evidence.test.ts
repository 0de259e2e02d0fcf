import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { formatUndoCommand, gatherEvidence } from '../../../../../lib/domain/diagnosis/evidence.ts'

const test = suite('evidence')
const UNIT = { kind: 'Unit', group: 'flotilla.dev', namespace: undefined, name: 'web.service' }
const at = (minute: number) => new Date(minute * 60_000).toISOString()

/** Revision N is written at minute N, and changes the Nth field. */
async function suggestUndo(failedMinute: number, fields: readonly string[], object = UNIT) {
  const revisions = fields.map((field, index) => ({
    revision: index + 1,
    time: at(index + 1),
    changes: [{ field, lines: [`-${index}`, `+${index + 1}`] }],
    restorable: true,
  }))
  const history = JSON.stringify({ undoTo: fields.length - 1, revisions: revisions.toReversed() })
  const cause = { object, inputs: [object], reason: 'Failed', message: '', since: at(failedMinute) }
  const { change } = await gatherEvidence(cause, async () => history)
  return change && (change.canUndo ? formatUndoCommand(change) : `no undo of ${change.time}`)
}

test('incidental changes since the failure began are not blamed', async () => {
  const fields = ['spec.content', 'spec.content', 'spec.resources.requests.cpu', 'metadata.labels.team']
  assert.is(await suggestUndo(2, fields), 'flotilla undo unit/web.service --to 1')
})

test('an earlier label or a later edit of the content may be the cause', async () => {
  assert.is(await suggestUndo(2, ['spec.content', 'metadata.labels.team']), 'flotilla undo unit/web.service')
  assert.is(await suggestUndo(1, ['spec.content', 'spec.content']), 'flotilla undo unit/web.service')
})

test('a restart is never blamed, and does not hide the edit before it', async () => {
  const restart = 'spec.template.metadata.annotations.kubectl.kubernetes.io/restartedAt'
  assert.is(await suggestUndo(15, [restart, restart]), undefined)
  const fields = ['spec.content', 'spec.content', restart]
  assert.is(await suggestUndo(2, fields), 'flotilla undo unit/web.service --to 1')
  assert.is(await suggestUndo(15, fields), `no undo of ${at(2)}`)
})

test('an annotation of an Ingress may always be the cause', async () => {
  const ingress = { ...UNIT, kind: 'Ingress', name: 'shop' }
  assert.is(await suggestUndo(1, ['spec.rules', 'metadata.annotations.auth'], ingress), 'flotilla undo ingress/shop')
})

test('an edit is blamed rather than a creation in the same second, but not than a later one', async () => {
  const settings = { kind: 'ConfigMap', group: '', namespace: 'default', name: 'settings' }
  const blame = async (createdMinute: number) => {
    const readText = async (path: string) => {
      const [action, time] = path.includes('configmaps') ? ['Edited', at(1)] : ['Created', at(createdMinute)]
      return JSON.stringify({ revisions: [{ revision: 1, action, time, changes: [] }] })
    }
    const cause = { object: UNIT, inputs: [UNIT, settings], reason: 'Failed', message: '', since: at(3) }
    return (await gatherEvidence(cause, readText)).change?.object
  }
  assert.equal([await blame(1), await blame(2)], [settings, UNIT])
})

const edit = (from: string, to: string) => ({
  changes: [{ field: 'spec.content', lines: [' x', `-${from}`, `+${to}`] }],
})

/** `edits` follow the creation, oldest first. */
async function canUndo(edits: readonly object[], details: object = {}, input = UNIT) {
  const revisions = [{ changes: [] }, ...edits].map((each, index) => ({
    revision: index + 1,
    time: at(index),
    ...each,
  }))
  const history = JSON.stringify({ undoTo: edits.length, revisions: revisions.toReversed() })
  const cause = { object: UNIT, inputs: [input], reason: 'Failed', message: '', since: at(9), ...details }
  const { change } = await gatherEvidence(cause, async () => history)
  return change?.canUndo
}

test('a revert is reported, but its undo is not suggested', async () => {
  assert.is(await canUndo([edit('good', 'bad'), edit('bad', 'good')]), false)
  assert.is(await canUndo([edit('good', 'bad'), { ...edit('1', '2'), automatic: true }, edit('bad', 'good')]), false)
  assert.is(await canUndo([edit('a', 'b'), edit('b', 'c'), { ...edit('c', 'a'), restored: 1 }]), false)
})

test('a further edit of the same field is not a revert', async () => {
  assert.is(await canUndo([edit('a', 'b'), edit('b', 'c')]), true)
  assert.is(await canUndo([edit('long…', 'long…'), edit('long…', 'long…')]), true)
})

test('the same bad edit after an undo can be undone again', async () => {
  assert.is(await canUndo([edit('good', 'bad'), { ...edit('bad', 'good'), restored: 1 }, edit('good', 'bad')]), true)
})

test('a version that works in another instance is not undone, but its configuration may be', async () => {
  assert.is(await canUndo([edit('a', 'b')], { worksElsewhere: true }), false)
  assert.is(await canUndo([edit('a', 'b')], { worksElsewhere: true }, { ...UNIT, kind: 'ConfigMap' }), true)
})

test.run()
