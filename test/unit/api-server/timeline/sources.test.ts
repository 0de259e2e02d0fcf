import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { NewEntry } from '../../../../api-server/timeline/source.ts'
import { BurstFinder } from '../../../../api-server/timeline/sources/error-bursts.ts'
import { RecentEntries } from '../../../../api-server/timeline/sources/recent-entries.ts'
import type { Pause } from '../../../../lib/domain/timeline/api.ts'
import { MINUTE_MS } from '../../../../lib/domain/usage/points.ts'

const test = suite("the timeline's sources")
const START_MS = Date.parse('2027-01-01T00:00:00Z')
const object = { kind: 'Ingress', namespace: 'shop', name: 'web' }

const formatPeriod = ({ start, end }: Pause): string => `${start.slice(11, 16)}-${end.slice(11, 16)}`

/** Polls for three hours of 200 requests a minute, with one restart, and returns each entry's last version and pauses. */
async function findBursts(errorsAt: (minute: number) => number): Promise<string[]> {
  const createFinder = (): BurstFinder =>
    new BurstFinder({
      findNamespaceUid: () => 'uid',
      usage: {
        query: async ({ since, until = '' }) => {
          const first = (Date.parse(since) - START_MS) / MINUTE_MS
          const length = (Date.parse(until) - Date.parse(since)) / MINUTE_MS
          const errors = Array.from({ length }, (_, index) => errorsAt(first + index))
          const series = { errors, requests: errors.map(() => 200) }
          return { start: since, stepSeconds: 60, subjects: [{ object, series }], unanswered: [] }
        },
      },
    })
  const [first, second] = [createFinder(), createFinder()]
  const entries = new Map<string, string>()
  for (let minute = 0; minute < 180; minute++)
    for (const { id, start, end, summary, pauses = [] } of await (minute < 70 ? first : second).poll(
      START_MS + minute * MINUTE_MS,
    ))
      entries.set(id, [formatPeriod({ start, end }), summary.split(' ')[1], ...pauses.map(formatPeriod)].join(' '))
  return [...entries.values()]
}

test('a long burst is one entry with an exact count, also across a restart', async () => {
  assert.equal(await findBursts((minute) => (minute >= 10 && minute < 110 ? 7 : 0)), ['00:10-01:50 700'])
})

test('a pause separates bursts, and stray errors are not listed', async () => {
  const errors: Record<number, number> = { 5: 3, 7: 3, 20: 4, 30: 50 }
  assert.equal(await findBursts((minute) => errors[minute] ?? 1), ['00:05-00:08 6 00:06-00:07', '00:30-00:31 50'])
})

test('the quiet minutes of a burst are pauses, and one in a later hour ends it', async () => {
  const failing = [55, 56, 58, 59, 60, 62, 65]
  assert.equal(await findBursts((minute) => (failing.includes(minute) ? 10 : 0)), [
    '00:55-01:01 50 00:57-00:58',
    '01:02-01:06 20 01:03-01:05',
  ])
})

test('a server that takes over stores what it saw, separately for a recreated namespace', () => {
  const stored: string[] = []
  let isRecording = false
  const add = ({ id, count = 1 }: NewEntry): void => void stored.push(`${id} ${count}`)
  const recent = new RecentEntries({ add, isRecording: () => isRecording })
  const time = new Date(START_MS).toISOString()
  const crash = { type: 'Problem', object, reason: 'Crashed', summary: 'crashed', start: time, end: time } as const
  for (const [id, namespaceUid] of Object.entries({ a: 'old', b: 'old', c: 'new' }))
    recent.add({ ...crash, id, namespaceUid }, 0)
  assert.equal(stored, [])
  isRecording = true
  recent.flush(15_000)
  recent.flush(20_000)
  assert.equal(stored, ['a 2', 'c 1'])
})

/** Adds a problem each minute, and returns the last version of each entry. */
function mergeRecent(changes: readonly Partial<NewEntry>[]): NewEntry[] {
  const stored = new Map<string, NewEntry>()
  const recent = new RecentEntries({ add: (entry) => void stored.set(entry.id, entry), isRecording: () => true })
  const time = new Date(START_MS).toISOString()
  const crash = { type: 'Problem', object, reason: 'Crashed', summary: 'crashed', start: time, end: time } as const
  for (const [index, change] of changes.entries())
    recent.add({ ...crash, id: `${index}`, ...change }, index * MINUTE_MS)
  return [...stored.values()]
}

test('a crash keeps its machine and cause, and many machines share an entry that names none', () => {
  const crashes = ['m3', 'm1', 'm3', 'm2', 'm4', 'm5'].map((machine) => ({ machine, cause: `pod-${machine}` }))
  assert.equal(
    mergeRecent(crashes).map(({ machine = '-', cause, count = 1 }) => `${machine} ${cause} x${count}`),
    ['m3 pod-m3 x2', 'm1 pod-m1 x1', 'm2 pod-m2 x1', '- pod-m5 x2'],
  )
})

test('a later eviction does not change where an earlier one moved to', () => {
  const changes = ['m1', 'm2'].flatMap((machine) => [
    { reason: 'Evicted', summary: 'was evicted from m3' },
    { reason: 'Arrived', summary: `moved to ${machine}`, machine },
  ])
  assert.equal(
    mergeRecent(changes).map(({ summary }) => summary),
    ['was evicted from m3 and moved to m1', 'was evicted from m3 and moved to m2'],
  )
})

test('an eviction by the agent becomes a failover too', () => {
  const changes = [
    { reason: 'Evicted', summary: 'had a pod evicted', machine: 'm1' },
    { reason: 'Arrived', summary: 'moved to m2', machine: 'm2' },
  ]
  assert.equal(
    mergeRecent(changes).map(({ type, summary }) => `${type}: ${summary}`),
    ['Failover: had a pod evicted and moved to m2'],
  )
})

test.run()
