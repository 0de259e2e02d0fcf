/** Event recording, as seen through the API. */

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { EVENT_NAMESPACE } from '../../../crds/group.ts'
import { Event } from '../../../crds/kubernetes/index.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { createRecorder, type EventRecorder } from '../../../lib/controller/events.ts'
import { fieldEquals } from '../../../lib/http/query.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { log } from '../../support/log.ts'
import { unit } from '../../support/objects/objects.ts'
import { until } from '../../support/until.ts'

const test = suite('events')
let server: TestServer
let client: ApiClient

test.before(async () => {
  server = await startTestServer()
  client = server.admin
})
test.after(async () => {
  await server[Symbol.asyncDispose]()
})

async function withRecorder(use: (recorder: EventRecorder) => Promise<void>): Promise<void> {
  const recorder = createRecorder({ client, component: 'test', host: 'here', log })
  const stop = new AbortController()
  const running = recorder.start(stop.signal)
  try {
    await use(recorder)
  } finally {
    stop.abort()
    await running
  }
}
const eventsAbout = async (name: string) => {
  const fieldSelector = fieldEquals('involvedObject.name', name)
  return (await client.list(Event, { namespace: EVENT_NAMESPACE, fieldSelector })).items
}
const moved = { type: 'Warning', reason: 'MachineLost', message: 'm1 is lost' } as const

test('a repeated Event increments the count', () =>
  withRecorder(async (recorder) => {
    const about = unit('a.service')
    recorder.record(about, moved)
    await until(async () => (await eventsAbout('a.service')).length === 1, { what: 'the event' })
    recorder.record(about, moved)
    recorder.record(about, moved)
    const [event] = await until(
      async () => {
        const events = await eventsAbout('a.service')
        return events[0]?.count === 3 && events
      },
      { what: 'the count' },
    )
    assert.equal(
      [event?.reason, event?.type, event?.message, event?.source?.component],
      ['MachineLost', 'Warning', 'm1 is lost', 'test'],
    )
    recorder.record(about, { ...moved, message: 'm2 is lost' })
    await until(async () => (await eventsAbout('a.service')).length === 2, { what: 'another saying, another event' })
  }))

for (const name of [
  'web@1.service',
  'Big_Name:x.service',
  '-.mount',
  'a\\x2db@-.service',
  `${'x'.repeat(240)}.service`,
])
  test(`an Event is recorded for a unit named ${name.slice(0, 20)}`, () =>
    withRecorder(async (recorder) => {
      recorder.record(unit(name), moved)
      await until(async () => (await eventsAbout(name)).length === 1, { what: 'the event' })
    }))

test('a deleted Event is recreated', () =>
  withRecorder(async (recorder) => {
    const about = unit('gone.service')
    recorder.record(about, moved)
    const [event] = await until(
      async () => {
        const events = await eventsAbout('gone.service')
        return events.length === 1 && events
      },
      { what: 'the event' },
    )
    await client.delete(Event, event?.metadata.name ?? '', { namespace: EVENT_NAMESPACE })
    recorder.record(about, moved)
    await until(async () => (await eventsAbout('gone.service')).length === 1, { what: 'the new event' })
  }))

test('Events are rate-limited per object', () =>
  withRecorder(async (recorder) => {
    for (let i = 0; i < 100; i++) recorder.record(unit('chatty.service'), { ...moved, message: `again ${i}` })
    recorder.record(unit('quiet.service'), moved)
    await until(async () => (await eventsAbout('quiet.service')).length === 1, { what: 'the other object' })
    await until(async () => (await eventsAbout('chatty.service')).length === 25, { what: 'the burst' })
    assert.is(recorder.dropped, 75)
  }))

test.run()
