import { pino } from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Event } from '../../../../crds/kubernetes/index.ts'
import { createBatching, createLoadMeter } from '../../../../lib/controller/batching.ts'
import { createRecorder } from '../../../../lib/controller/events.ts'
import { sleep } from '../../../../lib/time/clock.ts'
import { createFakeClock } from '../../../support/fakes/fake-clock.ts'

const test = suite('batching while the API server is busy')

function underLoad() {
  const clock = createFakeClock()
  const server = { isBusy: true }
  const load = { isBusy: () => server.isBusy }
  const enqueued: string[] = []
  return { clock, server, load, enqueued, batching: createBatching(load, clock, (key) => enqueued.push(key)) }
}

test('the server is busy only while many requests keep waiting', async () => {
  const clock = createFakeClock()
  const load = createLoadMeter(clock)
  const isBusyAfter = async (requests: number, latencyMs: number): Promise<boolean> => {
    for (let sent = 0; sent < requests; sent++) void load.track(sleep(clock, latencyMs))
    await clock.advance(latencyMs)
    return load.isBusy()
  }
  assert.not.ok(await isBusyAfter(16, 20))
  assert.not.ok(await isBusyAfter(1, 60_000))
  assert.ok(await isBusyAfter(16, 60_000))
  assert.not.ok(await isBusyAfter(0, 200))
})

test('a key is postponed once, however often it changes', async () => {
  const { clock, batching, enqueued } = underLoad()
  assert.ok(batching.postpone('web', 1_000))
  await clock.advance(900)
  assert.ok(batching.postpone('web', 1_000))
  assert.equal(enqueued, [])
  await clock.advance(100)
  assert.equal(enqueued, ['web'])
  assert.not.ok(batching.postpone('web', 1_000))
  assert.ok(batching.postpone('web', 1_000))
})

test('an urgent change ends the wait', async () => {
  const { clock, batching, enqueued } = underLoad()
  batching.postpone('web', 1_000)
  assert.not.ok(batching.postpone('web', 0))
  await clock.advance(1_000)
  assert.equal(enqueued, [])
})

test('the wait ends with the load, even if the released writes renew it', async () => {
  const { clock, server, batching, enqueued } = underLoad()
  batching.postpone('web', 1_000)
  server.isBusy = false
  assert.not.ok(batching.postpone('db', 1_000))
  await clock.advance(50)
  assert.equal(enqueued, ['web'])
  server.isBusy = true
  assert.not.ok(batching.postpone('web', 1_000))
})

test('routine Events are combined without losing a message, and warnings do not wait', async () => {
  const { clock, load } = underLoad()
  const sent: Event[] = []
  const create = async (_kind: unknown, event: Event): Promise<Event> => {
    sent.push(event)
    return event
  }
  const log = pino({ level: 'silent' })
  const recorder = createRecorder({ client: { create } as never, component: 'test', log, clock, load })
  const stop = new AbortController()
  const running = recorder.start(stop.signal)
  const subject = { apiVersion: 'apps/v1', kind: 'ReplicaSet', metadata: { name: 'web', uid: '1' } }
  const messages = ['a', 'b', 'c'].map((name) => `Created pod ${name.repeat(400)}`)
  for (const message of messages) recorder.record(subject, { type: 'Normal', reason: 'SuccessfulCreate', message })
  recorder.record(subject, { type: 'Warning', reason: 'FailedCreate', message: 'denied' })
  await clock.advance(0)
  const takeSent = () => sent.splice(0).map(({ message, count }) => [message, count])
  assert.equal(takeSent(), [
    [messages[2], 1],
    ['denied', 1],
  ])
  await clock.advance(5_000)
  assert.equal(takeSent(), [[`${messages[0]}; ${messages[1]}`, 2]])
  stop.abort()
  await running
})

test.run()
