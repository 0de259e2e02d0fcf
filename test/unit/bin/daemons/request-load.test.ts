import { channel } from 'node:diagnostics_channel'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { watchRequestLoad } from '../../../../bin/daemons/request-load.ts'
import { createFakeClock, type FakeClock } from '../../../support/fakes/fake-clock.ts'

const test = suite('sustained request load')

async function send(clock: FakeClock, { perSecond, seconds }: { perSecond: number; seconds: number }) {
  for (let second = 0; second < seconds; second++) {
    for (let request = 0; request < perSecond; request++) channel('http.server.request.start').publish({})
    await clock.advance(1_000)
  }
}

test("a fleet's heartbeats and a short burst do not count", async () => {
  const clock = createFakeClock()
  const isSustained = watchRequestLoad(clock)
  await send(clock, { perSecond: 50, seconds: 60 })
  await send(clock, { perSecond: 600, seconds: 1 })
  assert.is(isSustained(), false)
})

test('the state lasts as long as the load, and ends after it', async () => {
  const clock = createFakeClock()
  const isSustained = watchRequestLoad(clock)
  await send(clock, { perSecond: 600, seconds: 30 })
  assert.is(isSustained(), true)
  await send(clock, { perSecond: 50, seconds: 11 })
  assert.is(isSustained(), false)
})

test.run()
