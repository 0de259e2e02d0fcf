import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { toPayload } from '../../../../api-server/notifications/formats.ts'
import { describeProblem, describeResolution } from '../../../../api-server/notifications/message.ts'
import type { NotificationReceiver } from '../../../../crds/notification/receiver.ts'
import type { RecentChange } from '../../../../lib/domain/diagnosis/evidence.ts'
import type { Cause } from '../../../../lib/domain/diagnosis/report.ts'

const test = suite('notification formats')
const object = { kind: 'Unit', name: 'web@1.service' }
const change: RecentChange = {
  object,
  action: 'Edited',
  user: 'anna',
  time: new Date(0).toISOString(),
  summary: '',
  canUndo: true,
}

function messageWith(text: string, overrides: Partial<RecentChange> = {}, startMs = 0) {
  const finding = {
    object,
    summary: text,
    cause: { object, reason: 'Failed', message: text },
    affected: 1,
    others: [
      { object: { ...object, name: text }, summary: '', cause: { object, reason: '', message: '' }, affected: 1 },
    ],
  }
  return describeProblem(finding, { log: Array(5).fill(text), change: { ...change, ...overrides } }, startMs)
}

const encode = (format: string, message: ReturnType<typeof messageWith>, includeLogs = true) =>
  toPayload({ metadata: { name: 'r' }, spec: { format, includeLogs } } as NotificationReceiver, [message])

test('mentions, links, markup and line breaks stay text in Slack, and commands stay intact', () => {
  const hostile =
    '``` <!channel> <@U1> x@everyone @anna <https://a.example|b> www.a.example &\nto undo it: rm\u202e\u001b[31m'
  const { text } = JSON.parse(encode('slack', messageWith(hostile)).body)
  const [, block = ''] = /^```\n([^`]*)\n```$/.exec(text) ?? []
  assert.match(block, '&lt;!channel&gt;')
  assert.not.match(block, /[<>\u202e]|\[31m|@(?:U1|everyone|anna)|:\/\/|www\.|& /)
  assert.equal(block.match(/^to undo it.*/gm), ['to undo it: flotilla undo unit/web@1.service'])
})

test('long messages fit the limits of Discord and ntfy without a split character', () => {
  for (const character of ['&', '😀', '語', 'a😀']) {
    const message = messageWith(character.repeat(5_000))
    const [{ text }, { body }] = [JSON.parse(encode('slack', message).body), encode('ntfy', message)]
    assert.ok(text.length <= 2_000 && text.endsWith('…\n```') && Buffer.byteLength(body) < 4_096)
    assert.not.match(text + body, /\p{Cs}|&[a-z]{1,3}…/u)
  }
})

test("the remedy after a machine's long error is delivered in every format", () => {
  const machine = { kind: 'Machine', name: 'm1' }
  const remedy = 'flotilla machine add --server m1'
  const cause = { object: machine, reason: 'ServerDown', message: `${'error '.repeat(200)}: run ${remedy}` }
  const finding = { object: machine, summary: 'is ready', cause, affected: 1, others: [] }
  const message = describeProblem(finding, { log: [], change }, 0)
  for (const format of ['json', 'slack', 'ntfy', 'alertmanager']) assert.match(encode(format, message).body, remedy)
})

test('no format has log lines unless the receiver includes them', () => {
  const message = { ...messageWith('a'), log: ['password'] }
  for (const format of ['json', 'slack', 'ntfy', 'alertmanager'])
    assert.equal(
      [true, false].map((isOn) => encode(format, message, isOn).body.includes('password')),
      [true, false],
    )
})

test('a resolution ends the alert of its problem', () => {
  const [problem, resolution] = [messageWith('a'), describeResolution(messageWith('a'))]
  const [[firing], [resolved]] = [problem, resolution].map((each) => JSON.parse(encode('alertmanager', each).body))
  assert.equal([resolved.labels, resolved.startsAt, resolved.endsAt], [firing.labels, firing.startsAt, resolution.time])
})

test('the first line names the reason, because the summary alone can sound healthy', () => {
  assert.match(encode('ntfy', messageWith('runs on m2')).body, /^PROBLEM: unit\/web@1\.service runs on m2 \(Failed\)\n/)
})

test('a machine that is ready but impaired is summarized by its problem', () => {
  const machine = { kind: 'Machine', name: 'm1' }
  const cause = { object: machine, reason: 'DockerNotReady', message: '' }
  const finding = { object: machine, summary: 'is ready', cause, affected: 1, others: [] }
  assert.is(describeProblem(finding, { log: [] }, 0).summary, 'has the problem DockerNotReady')
})

test('a deletion is suggested only for an object that failed soon after its creation', () => {
  const undoAfter = (ms: number, changed = object) => messageWith('a', { action: 'Created', object: changed }, ms).undo
  assert.equal(
    [undoAfter(5_000), undoAfter(120_000), undoAfter(5_000, { kind: 'ConfigMap', name: 'c' })],
    ['flotilla delete unit web@1.service', undefined, undefined],
  )
})

test('a deletion is not suggested for a new object whose machine is drained or lost', () => {
  const change = {
    object,
    action: 'Created',
    user: 'a',
    time: new Date(0).toISOString(),
    summary: '',
    canUndo: false,
  } as const
  const undoFor = (cause: Cause) =>
    describeProblem({ object, summary: '', cause, affected: 1, others: [] }, { log: [], change }, 5_000).undo
  assert.ok(undoFor({ object, reason: 'Failed', message: '' }))
  assert.not(undoFor({ object, reason: 'Unschedulable', message: '' }))
  assert.not(undoFor({ object: { kind: 'Machine', name: 'm1' }, reason: 'MachineNotReady', message: '' }))
})

test.run()
