import pino from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type CronJobOptions, createCronJobs } from '../../../../../controllers/workloads/cron-job/index.ts'
import type { ApiObject } from '../../../../../crds/kind/kind.ts'
import type { CronJob, Job } from '../../../../../crds/kubernetes/index.ts'
import { ApiError } from '../../../../../lib/client/api-error.ts'
import { keyOf } from '../../../../../lib/client/informer.ts'
import { createFakeClock } from '../../../../support/fakes/fake-clock.ts'

const test = suite('CronJobs by the clock')
const MINUTE_MS = 60_000

/** A fake informer whose contents the test sets. */
function objects<T extends ApiObject>() {
  const all = new Map<string, T>()
  const reported = new Set<(key: string) => void>()
  return {
    get: (key: string) => all.get(key),
    list: () => [...all.values()],
    inGroup: () => [...all.values()],
    subscribe: (listener: (key: string) => void) => {
      reported.add(listener)
      return () => reported.delete(listener)
    },
    put: (object: T) => {
      all.set(keyOf(object), object)
      for (const listener of reported) listener(keyOf(object))
    },
  }
}

test('each run starts once, from one timer, even when the status cannot be stored', async () => {
  const clock = createFakeClock()
  const [cronJobs, jobs] = [objects<CronJob>(), objects<Job>()]
  const created: string[] = []
  let version = 1
  let failures = 3
  const metadata = { name: 'tick', namespace: 'default', uid: 'c', creationTimestamp: clock.now().toISOString() }
  const spec = { schedule: '*/10 * * * *', jobTemplate: { spec: {} } }
  cronJobs.put({ metadata: { ...metadata, resourceVersion: '1' }, spec } as unknown as CronJob)
  const client = {
    create: async (_: unknown, draft: Job) => {
      if (created.includes(draft.metadata.name)) throw new ApiError(409, { reason: 'AlreadyExists' })
      created.push(draft.metadata.name)
      return { ...draft, metadata: { ...draft.metadata, namespace: 'default', resourceVersion: String(++version) } }
    },
    update: async (_: unknown, next: CronJob) => {
      if (failures-- > 0) throw new Error('no server')
      const written = { ...next, metadata: { ...next.metadata, resourceVersion: String(++version) } }
      cronJobs.put(written)
      return written
    },
  } as unknown as CronJobOptions['client']
  const stop = new AbortController()
  const options = { client, cronJobs, jobs, clock, events: { record: () => undefined }, log: pino({ level: 'silent' }) }
  const running = createCronJobs(options).start(stop.signal)
  await clock.advance(9 * MINUTE_MS)
  assert.equal([created.length, clock.pending], [0, 1])
  await clock.advance(22 * MINUTE_MS)
  const minute = Math.floor(Date.UTC(2026, 0, 1) / MINUTE_MS)
  assert.equal(
    created,
    [10, 20, 30].map((after) => `tick-${minute + after}`),
  )
  assert.is(clock.pending, 1)
  stop.abort()
  await running
})

test.run()
