import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { enqueueDueMessages } from '../../../../api-server/notifications/enqueue.ts'
import { observe } from '../../../../api-server/notifications/findings.ts'
import { toPayload } from '../../../../api-server/notifications/formats.ts'
import { type Message, textOf } from '../../../../api-server/notifications/message.ts'
import { createState } from '../../../../api-server/notifications/state.ts'
import type { NotificationReceiver } from '../../../../crds/notification/receiver.ts'
import type { Cause, FleetReport, Problem } from '../../../../lib/domain/diagnosis/report.ts'

const test = suite('repeated notifications')
const DAY = 24 * 60
const object = { kind: 'Deployment', name: 'shop' }
const cause = (reason: string): Cause => ({ object, reason, message: '' })
const shop = (more: Partial<Problem> = {}): Problem[] => [
  { object, summary: 'fails', affected: 1, cause: cause('Unschedulable'), ...more },
]
const BACKUPS = Array.from({ length: 60 }, (_, n) => ({
  object: { kind: 'Unit', name: `db${n}` },
  message: 'was last backed up 3h ago',
}))

/** Polls every `step` minutes, and stores the state in between as a restart would. */
async function play(
  minutes: number,
  problemsAt: (minute: number) => Problem[],
  { step = 1, weeklySummary = false, isDelivering = true, state = createState() } = {},
) {
  const messages: Message[] = []
  const sent: string[] = []
  for (let minute = 0; minute <= minutes; minute += step) {
    const notices = [{ object, message: 'is paused' }]
    const report = { problems: problemsAt(minute), progressing: [], notices, machines: { ready: 1, total: 1 } }
    await enqueueDueMessages(state, {
      spec: { format: 'json', after: '1m', includeLogs: false, weeklySummary },
      observation: observe(report as unknown as FleetReport, () => ''),
      policies: [],
      nowMs: minute * 60_000,
      readEvidence: async () => ({ log: [] }),
      readBackupAges: async () => BACKUPS,
    })
    const delivered = isDelivering ? state.queue.splice(0) : []
    messages.push(...delivered)
    sent.push(...delivered.map(({ repeat, type, reason }) => `${minute} ${repeat ?? type} ${reason}`))
    state = JSON.parse(JSON.stringify(state))
  }
  return { sent, messages, state }
}

test('each outage behind a tolerated problem is sent, and the recovery from it is not', async () => {
  const outage = shop({ isDown: true, affected: 3, otherCauses: [cause('CrashLoopBackOff')] })
  const { sent } = await play(119, (minute) => (minute % 60 >= 10 && minute % 60 < 20 ? outage : shop()))
  assert.equal(sent, ['1 problem Unschedulable', '11 worse CrashLoopBackOff', '71 worse CrashLoopBackOff'])
})

test('a new cause is sent under the same ID, and the resolution ends both alerts', async () => {
  const phases = [shop(), shop({ cause: cause('OOMKilled') }), shop({ cause: cause('RepeatedFailures') }), shop()]
  const { sent, messages } = await play(50, (minute) => phases[Math.floor(minute / 10)] ?? [])
  assert.equal(sent, ['1 problem Unschedulable', '11 new-cause OOMKilled', '41 resolved OOMKilled'])
  assert.is(new Set(messages.map(({ id }) => id)).size, 1)
  assert.equal(messages[2]?.alerts, [{ alertname: 'Unschedulable' }, { alertname: 'OOMKilled', escalation: '1' }])
})

test('a reminder repeats the cause that was sent', async () => {
  const { sent } = await play(DAY + 60, () => shop({ otherCauses: [cause('Error')] }), { step: 60 })
  assert.equal(sent, ['60 problem Unschedulable', '1500 reminder Unschedulable'])
})

test('a replica on a lost machine does not hide the crash of the others', async () => {
  const lost = { ...cause('MachineNotReady'), object: { kind: 'Machine', name: 'm1' } }
  const { sent } = await play(20, (minute) => [
    ...shop({ object: lost.object, cause: lost }),
    ...shop({ cause: lost, otherCauses: minute < 10 ? [] : [cause('Error')] }),
  ])
  assert.equal(sent, ['1 problem MachineNotReady', '11 problem Error'])
})

const encode = (format: string, message: Message) =>
  toPayload({ metadata: { name: 'r' }, spec: { format } } as NotificationReceiver, [message])

test('each workload of a lost machine that goes from degraded to down is sent, and named first', async () => {
  const lost = { ...cause('MachineNotReady'), object: { kind: 'Machine', name: 'm1' } }
  const downByPhase = [[], [19], [18, 19], [17, 19]]
  const { sent, messages } = await play(39, (minute) => {
    const workloads = Array.from({ length: 20 }, (_, n) => {
      const isDown = downByPhase[Math.floor(minute / 10)]?.includes(n)
      return shop({
        object: { kind: 'Unit', name: `u${n}` },
        cause: lost,
        ...(isDown ? { isDown } : { isDegraded: true }),
      })
    })
    return [...shop({ object: lost.object, cause: lost }), ...workloads.flat()]
  })
  assert.equal(
    sent,
    ['1 problem', '11 worse', '21 worse', '31 worse'].map((each) => `${each} MachineNotReady`),
  )
  assert.equal(
    messages.map((message) => encode('ntfy', message).headers.priority),
    ['4', '5', '5', '5'],
  )
  assert.match(textOf(messages[1] as Message), /^.*\ndown: unit\/u19\n[\s\S]*\ndegraded: unit\/u0, .* and 11 more$/)
  assert.match(messages[1]?.affected ?? '', /^unit\/u19, /)
})

test('outages that follow each other on a lost machine are collected', async () => {
  const lost = { ...cause('MachineNotReady'), object: { kind: 'Machine', name: 'm1' } }
  const outage = (n: number) => shop({ object: { kind: 'Unit', name: `u${n}` }, cause: lost, isDown: true })
  const { sent, messages } = await play(120, (minute) => {
    const outages = Array.from({ length: Math.min(minute, 30) }, (_, n) => outage(n))
    return [...shop({ object: lost.object, cause: lost }), ...outages.flat()]
  })
  assert.is(sent.length, 5, sent.join())
  assert.match(messages.at(-1)?.down ?? '', 'and 22 more')
})

test('a degraded workload is a warning, its outage is critical, and both alerts are resolved', async () => {
  const phases = [shop({ isDegraded: true }), shop({ isDown: true })]
  const { messages } = await play(30, (minute) => phases[Math.floor(minute / 10)] ?? [])
  const severities = messages.map((message) =>
    encode('alertmanager', message)
      .body.match(/warning|critical/g)
      ?.join(),
  )
  assert.equal(severities, ['warning', 'warning,critical', 'warning,critical'])
})

test('growing counters, endless reasons and flapping cause at most ten messages a day', async () => {
  const patterns = [
    (minute: number) => shop({ affected: 1 + Math.floor(minute / 10), summary: `has failed for ${minute}m` }),
    (minute: number) => shop({ cause: cause(`Attempt${minute}`) }),
    ...[4, 30, 180].map((period) => (minute: number) => shop(minute % period < period / 2 ? {} : { isDown: true })),
  ]
  for (const pattern of patterns) {
    const { sent } = await play(DAY, pattern)
    assert.ok(sent.length > 1 && sent.length <= 10, sent.join())
  }
})

test('an open problem is repeated daily, also one that 0.3.0 has sent', async () => {
  const message = { id: 'old', type: 'problem', time: new Date(0).toISOString(), reason: 'Unschedulable' } as Message
  const incidents = { 'deployment/shop': { object: 'deployment/shop', startMs: 0, resolutions: 0, message } }
  const { sent, messages } = await play(2 * DAY, () => shop(), { step: 60, state: { ...createState(), incidents } })
  assert.equal(sent, ['1440 reminder Unschedulable', '2880 reminder Unschedulable'])
  assert.is(messages[1]?.id, 'old')
})

test('many problems share one reminder', async () => {
  const problems = BACKUPS.slice(0, 20).flatMap(({ object }) => shop({ object, cause: { ...cause('Error'), object } }))
  const { sent, messages } = await play(2 * DAY, () => problems, { step: 60 })
  assert.equal(sent.slice(20), ['1500 summary OpenProblems'])
  assert.is(messages[20]?.items?.length, 20)
})

test('the weekly summary lists every backup and notice in parts that fit a chat', async () => {
  const { sent, messages } = await play(8 * DAY, () => [], { step: 360, weeklySummary: true })
  assert.equal([...new Set(sent)], ['0 summary WeeklySummary', '10080 summary WeeklySummary'])
  assert.is(messages.flatMap(({ items }) => items).length, 2 * (BACKUPS.length + 1))
  assert.ok(messages.every((message) => textOf(message).length < 1_900))
})

test('reminders and summaries do not pile up while the receiver is down', async () => {
  const { state } = await play(30 * DAY, () => shop(), { step: 720, weeklySummary: true, isDelivering: false })
  assert.is(state.queue.map(({ type }) => type).join(), 'summary,summary,problem')
})

test.run()
