import pino from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createMessage, describeResolution, type Message } from '../../../../api-server/notifications/message.ts'
import { Outbox } from '../../../../api-server/notifications/outbox.ts'
import { identifyService, interpretResponse } from '../../../../api-server/notifications/responses.ts'
import { createState } from '../../../../api-server/notifications/state.ts'

const test = suite('delivering notifications')
const DISCORD = '/api/webhooks/1/token/slack'
const problem = (object: string) => createMessage('problem', { object, summary: 'fails', reason: 'Error' })
const chatAt = (path: string) => identifyService(new URL(path, 'http://localhost'), true)

function open(objects: string[], respond: (object: string) => number, path = '/hook') {
  const state = { ...createState(), queue: objects.map(problem) }
  const requests: string[] = []
  const post = async (messages: readonly Message[]) => {
    const names = messages.map(({ object }) => object).join()
    const status = respond(names)
    requests.push(`${status} ${names}`)
    return interpretResponse(status, {}, chatAt(path))
  }
  const outbox = new Outbox(state, post, pino({ level: 'silent' }))
  const attempt = async (count: number) => {
    for (let n = 0; n < count; n++) await outbox.deliverNext()
  }
  return { state, requests, outbox, attempt }
}

for (const status of [400, 403, 413])
  test(`a message that got ${status} is kept, and is not repeated until a test succeeds`, async () => {
    const { state, requests, outbox, attempt } = open(['a', 'b'], (object) => (object === 'a' ? status : 200))
    await attempt(5)
    assert.equal(requests, [`${status} a`, '200 b'])
    await outbox.sendTest(problem('test'))
    assert.equal([state.queue[0]?.object, state.rejected], ['a', []])
  })

test('a message that alone causes server errors is set aside', async () => {
  const { state, requests, attempt } = open(['a', 'b'], (object) => (object === 'a' ? 500 : 200))
  await attempt(9)
  assert.equal(requests, ['500 a', '500 a', '500 a', '200 b', '500 a'])
  assert.is(state.rejected.length, 1)
})

test('an outage takes nothing out of the queue', async () => {
  for (const status of [404, 429, 500, 503]) {
    const { state, attempt } = open(['a', 'b'], () => status)
    await attempt(9)
    assert.is(state.queue.map(({ object }) => object).join(), 'a,b')
  }
})

test('a deleted Discord webhook is not used again, even by another server', async () => {
  const { state, attempt } = open(['a'], () => 404, DISCORD)
  await attempt(1)
  const successor = new Outbox(state, () => Promise.reject(), pino({ level: 'silent' }))
  assert.equal([successor.isDue, state.queue.length], [false, 1])
})

test('the delay after a 429 is read in the unit of the service', () => {
  for (const [path, headers] of [
    [DISCORD, { 'retry-after': '2000' }],
    [DISCORD, { 'x-ratelimit-reset-after': '2.0' }],
    ['/api/v10/webhooks/1/token/slack', { 'retry-after': '2' }],
    ['/services/T/B/X', { 'retry-after': '2' }],
  ] as const)
    assert.is(interpretResponse(429, headers, chatAt(path)).retryAfterMs, 2_000, path)
})

test('a resolved alert is repeated for five minutes, unless it fires again', async () => {
  const { state, requests, outbox } = open([], () => 200)
  state.incidents = { back: { object: 'back', startMs: 0, resolutions: 1, message: problem('back') } }
  const old = { ...describeResolution(problem('old')), time: new Date(Date.now() - 290_000).toISOString() }
  await outbox.repeatAlerts([old, ...['new', 'back'].map(problem).map(describeResolution)])
  outbox.reset()
  await outbox.repeatAlerts([])
  assert.equal(requests, ['200 old,new,back', '200 new,back'])
})

test.run()
