/** Elections on a simulated clock and Lease, so that pauses and takeovers happen at exact moments. */
import pino from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Event, Lease } from '../../../../crds/kubernetes/index.ts'
import { childController } from '../../../../lib/async/abort.ts'
import { ApiError } from '../../../../lib/client/api-error.ts'
import type { ChangeHandler } from '../../../../lib/client/informer.ts'
import type { RecorderOptions } from '../../../../lib/controller/events.ts'
import { createElection, type LeaderOptions, leaderTiming } from '../../../../lib/controller/leader.ts'
import { createLeaderRecorder } from '../../../../lib/controller/leader-events.ts'
import { createLeaderGate } from '../../../../lib/controller/leader-gate.ts'
import { aborted, sleep } from '../../../../lib/time/clock.ts'
import { createFakeClock } from '../../../support/fakes/fake-clock.ts'

const test = suite('leader election')
const log = pino({ level: 'silent' })

type Link = 'up' | 'down' | 'losing responses'

function createWorld(machineLeaseMs?: number) {
  const clock = createFakeClock()
  const stop = new AbortController()
  const running: Promise<void>[] = []
  let stored: Lease | undefined
  const watchers = new Set<() => void>()
  const store = (lease: Lease): Lease => {
    const version = stored?.metadata.resourceVersion
    if (lease.metadata.resourceVersion !== version) throw new ApiError(409, {})
    stored = { ...lease, metadata: { ...lease.metadata, resourceVersion: String(Number(version ?? 0) + 1) } }
    for (const watcher of watchers) watcher()
    return stored
  }
  const simulateLatency = async (ms: number) => ms > 0 && sleep(clock, ms, stop.signal)
  const contend = (identity: string) => {
    const state = { link: 'up' as Link, latencyMs: 0, terms: 0, requests: 0, isWatching: true, canRead: true }
    let watched: Lease | undefined
    const list = (): Lease[] => {
      if (state.isWatching && state.link === 'up') watched = stored
      return watched ? [watched] : []
    }
    const subscribe = (onChange: ChangeHandler<Lease>) => {
      const watcher = () => onChange('test', undefined)
      watchers.add(watcher)
      return () => void watchers.delete(watcher)
    }
    const overLink = async (request: () => Lease | undefined): Promise<Lease> => {
      state.requests++
      await simulateLatency(state.latencyMs)
      const response = state.link === 'down' ? undefined : request()
      if (state.link !== 'up') throw new Error('no response')
      return response ?? Promise.reject(new ApiError(404, {}))
    }
    const write = (_: unknown, lease: Lease) => overLink(() => store(lease))
    const client = { get: () => overLink(() => stored), create: write, update: write } as LeaderOptions['client']
    const sentEvents: unknown[] = []
    const createEvent = async (_: unknown, event: Event): Promise<Event> => {
      sentEvents.push(event.reason)
      return event
    }
    const events = createLeaderRecorder({
      client: { create: createEvent } as unknown as RecorderOptions['client'],
      awaitLeadership: (signal): Promise<void> => election.awaitLeadership(signal),
      component: 'test',
      senders: 1,
      log,
      clock,
    })
    const subject = { apiVersion: 'v1', kind: 'Pod', metadata: { name: 'web' } }
    const record = (reason: string): void => events.record(subject, { type: 'Warning', reason, message: '' })
    const lead = () => ({ name: `term ${++state.terms}`, start: events.start })
    const timing = leaderTiming(machineLeaseMs)
    const election = createElection({
      client,
      watch: { list, subscribe },
      testRead: async () => assert.ok(state.canRead && state.link === 'up'),
      identity,
      lead,
      log,
      clock,
      timing,
      name: 'test',
      namespace: 'default',
    })
    const stopping = childController(stop.signal)
    running.push(election.start(stopping.signal))
    return Object.assign(state, election, { record, sentEvents, stop: () => stopping.abort() })
  }
  const close = async () => {
    stop.abort()
    await Promise.all(running)
  }
  return { clock, contend, close, holder: () => stored?.spec?.holderIdentity, [Symbol.asyncDispose]: close }
}

for (const link of ['down', 'losing responses'] as const)
  test(`an uncontested leader whose connection is ${link} defers its writes, then resumes the same term`, async () => {
    await using world = createWorld()
    const leader = world.contend('a')
    await world.clock.advance(0)
    leader.link = link
    await world.clock.advance(60_000)
    let writes = 0
    const writing = leader.whileLeading(undefined, async () => writes++)
    await world.clock.advance(1_000)
    assert.equal([leader.isLeader(), writes], [false, 0])
    leader.link = 'up'
    await world.clock.advance(500)
    await writing
    assert.equal([leader.isLeader(), writes, leader.terms], [true, 1, 1])
  })

test('a leader that renews its lease but cannot read is replaced, and continues if it has no standby', async () => {
  await using world = createWorld()
  const leader = world.contend('a')
  await world.clock.advance(0)
  leader.canRead = false
  await world.clock.advance(30_000)
  leader.canRead = true
  await world.clock.advance(10_000)
  assert.equal([leader.isLeader(), leader.terms], [true, 1])
  const standby = world.contend('b')
  await world.clock.advance(30_000)
  assert.is(world.holder(), 'a')
  leader.canRead = false
  await world.clock.advance(16_000)
  assert.equal([leader.isLeader(), standby.isLeader()], [false, true])
})

test('a stopping leader releases its lease although its last renewal was not acknowledged', async () => {
  const world = createWorld()
  const leader = world.contend('a')
  await world.clock.advance(0)
  leader.link = 'losing responses'
  await world.clock.advance(1_000)
  leader.link = 'up'
  await world.close()
  assert.is(world.holder(), '')
})

test('a standby takes a released lease without waiting for its next poll', async () => {
  await using world = createWorld()
  const leader = world.contend('a')
  await world.clock.advance(0)
  const standby = world.contend('b')
  await world.clock.advance(100)
  leader.stop()
  await world.clock.advance(0)
  assert.equal([world.holder(), standby.isLeader()], ['b', true])
})

test("a stopping leader does not release its successor's lease", async () => {
  const world = createWorld()
  const first = world.contend('a')
  await world.clock.advance(0)
  const second = world.contend('b')
  first.link = 'down'
  await world.clock.advance(4_000)
  first.link = 'up'
  second.link = 'down'
  await world.close()
  assert.is(world.holder(), 'b')
})

test('a leader that was replaced while paused never sends its deferred writes', async () => {
  await using world = createWorld()
  const first = world.contend('a')
  await world.clock.advance(0)
  const second = world.contend('b')
  const inFlight = first.whileLeading(undefined, (signal) => aborted(signal).then(() => second.isLeader()))
  first.link = 'down'
  for (let step = 0; step < 40; step++) {
    await world.clock.advance(100)
    assert.not.ok(first.isLeader() && second.isLeader())
  }
  assert.ok(second.isLeader(), 'takeover within 4 s')
  assert.is(await inFlight, false, 'aborted before the takeover')
  const held = first.whileLeading(undefined, async () => 'sent').catch((error: Error) => error.message)
  first.link = 'up'
  await world.clock.advance(10_000)
  assert.match(await held, /no longer the leader/)
  assert.equal([first.isLeader(), second.isLeader()], [false, true])
})

for (const isReplaced of [false, true])
  test(`a paused leader's Events are ${isReplaced ? 'never sent if it was replaced' : 'sent when it resumes'}`, async () => {
    await using world = createWorld()
    const first = world.contend('a')
    await world.clock.advance(0)
    const second = isReplaced ? world.contend('b') : undefined
    first.link = 'down'
    await world.clock.advance(4_000)
    const deferred = ['One', 'Two', 'Three']
    deferred.forEach(first.record)
    await world.clock.advance(1_000)
    assert.equal(first.sentEvents, [])

    first.link = 'up'
    if (second) second.link = 'down'
    await world.clock.advance(10_000)
    first.record('Current')
    await world.clock.advance(1_000)
    assert.equal(first.sentEvents, isReplaced ? ['Current'] : [...deferred, 'Current'])
  })

test('after an outage of the API, the leader has a whole lease duration to renew', async () => {
  await using world = createWorld()
  const first = world.contend('a')
  await world.clock.advance(0)
  const second = world.contend('b')
  await world.clock.advance(1_500)
  first.link = second.link = 'down'
  await world.clock.advance(20_000)
  second.link = 'up'
  await world.clock.advance(2_500)
  first.link = 'up'
  await world.clock.advance(10_000)
  assert.equal([first.isLeader(), first.terms, second.terms], [true, 1, 0])
})

for (const isWatching of [true, false])
  test(`a standby ${isWatching ? 'sends no requests while its watch works' : 'polls while its watch is stalled'}, and takes over in time`, async () => {
    await using world = createWorld()
    const first = world.contend('a')
    await world.clock.advance(100)
    const second = world.contend('b')
    await world.clock.advance(2_000)
    second.isWatching = isWatching
    second.requests = 0
    await world.clock.advance(60_000)
    assert.is(second.requests === 0, isWatching)
    first.link = 'down'
    await world.clock.advance(2_900)
    assert.is(second.terms, 0)
    await world.clock.advance(100)
    assert.is(second.terms, 1)
  })

test('a slow API postpones a takeover, but does not prevent it', async () => {
  await using world = createWorld()
  const first = world.contend('a')
  await world.clock.advance(0)
  const second = world.contend('b')
  first.link = 'down'
  second.latencyMs = 900
  await world.clock.advance(8_000)
  assert.is(second.terms, 0)
  await world.clock.advance(4_000)
  assert.is(second.terms, 1)
})

test('with a 60 s machine lease, a leader keeps working through 10 s without a renewal', async () => {
  await using world = createWorld(60_000)
  const first = world.contend('a')
  await world.clock.advance(0)
  const second = world.contend('b')
  first.link = 'down'
  await world.clock.advance(10_000)
  assert.equal([first.isLeader(), second.isLeader()], [true, false])
})

test("after a process freeze, a leader's writes are blocked even before its timer fires", () => {
  let nowMs = 0
  const gate = createLeaderGate({ ...createFakeClock(), monotonicMs: () => nowMs }, () => {})
  gate.openUntil(2_000)
  assert.ok(gate.isOpen())
  nowMs = 2_000
  assert.not.ok(gate.isOpen())
})

test.run()
