import pino from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { runEventExpiry } from '../../../../api-server/reconcilers/event-expiry.ts'
import { Event } from '../../../../crds/index.ts'
import type { Kind } from '../../../../crds/kind/kind.ts'
import { type Clock, systemClock } from '../../../../lib/time/clock.ts'
import { until } from '../../../support/until.ts'
import { withRegistry } from '../registry/with-registry.ts'

const test = suite('Event expiry')

test('a pass runs after a change and when an Event expires, and otherwise once a minute', () =>
  withRegistry(async ({ registry }) => {
    let aheadMs = 0
    const timers = new Set<{ readonly delayMs: number; readonly fire: () => void }>()
    const clock: Clock = {
      ...systemClock,
      now: () => new Date(Date.now() + aheadMs),
      timer: (delayMs, fire) => {
        const timer = { delayMs, fire }
        timers.add(timer)
        return () => void timers.delete(timer)
      },
    }
    const waitForTimer = (seconds: number) =>
      until(() => [...timers].find(({ delayMs }) => Math.abs(delayMs - seconds * 1_000) < seconds * 400), {
        what: `a pass is due in about ${seconds} s`,
      })
    const fireTimer = async (seconds: number) => {
      const timer = await waitForTimer(seconds)
      timers.delete(timer)
      timer.fire()
    }
    const { entries } = registry.feed.cache(Event)
    const stop = new AbortController()
    const running = runEventExpiry(registry, pino({ level: 'silent' }), stop.signal, clock)
    try {
      await waitForTimer(60)
      const metadata = { name: 'started', namespace: 'default' }
      await registry.create(Event as Kind, 'default', { apiVersion: 'v1', kind: 'Event', metadata, involvedObject: {} })
      aheadMs = 3_570_000
      await fireTimer(2)
      await waitForTimer(30)
      assert.is(entries.size, 1)
      aheadMs = 3_700_000
      await fireTimer(30)
      await until(() => entries.size === 0, { what: 'the Event has expired' })
    } finally {
      stop.abort()
      await running
    }
  }))

test.run()
