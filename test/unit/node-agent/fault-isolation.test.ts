/** One bad object stops only itself, and a loop that keeps failing is reported. */
import { pino } from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Unit } from '../../../crds/unit/unit.ts'
import { abandonAfterAbort } from '../../../lib/async/abandon.ts'
import { childController } from '../../../lib/async/abort.ts'
import { ApiError, rethrowAsRequestFailure } from '../../../lib/client/api-error.ts'
import type { NewCondition } from '../../../lib/controller/conditions.ts'
import { createController, DONE, type Result } from '../../../lib/controller/controller.ts'
import { createLoop, type LoopOptions } from '../../../lib/controller/loop.ts'
import { group, type Runnable } from '../../../lib/controller/runnable.ts'
import type { Clock } from '../../../lib/time/clock.ts'
import { DeadlineError } from '../../../lib/time/deadline.ts'
import { createCacheWriter } from '../../../node-agent/cache-writer.ts'
import type { ConditionOwner } from '../../../node-agent/machine/conditions.ts'
import { runMonitored } from '../../../node-agent/machine/loop-health.ts'
import { createGate } from '../../../node-agent/state-copies/gate.ts'
import type { Inventory } from '../../../node-agent/state-copies/inventory.ts'
import type { Ledger } from '../../../node-agent/state-copies/ledger.ts'
import { createStateLocks } from '../../../node-agent/state-copies/locks.ts'
import { createFakeClock } from '../../support/fakes/fake-clock.ts'
import { until } from '../../support/until.ts'

const test = suite('fault isolation in the agent')
const log = pino({ level: 'silent' })
const { signal } = new AbortController()
const hang = (): Promise<never> => new Promise(() => {})

async function monitor(create: (clock: Clock) => Runnable, conditions: Pick<NewCondition, 'type' | 'status'>[] = []) {
  const clock = createFakeClock()
  const messages: (string | undefined)[] = []
  const set = ([condition]: readonly (NewCondition | undefined)[]): void =>
    void messages.push(condition?.message?.split(';')[0])
  const options = { clock, conditions: { own: () => ({ set }) as ConditionOwner }, storedConditions: () => conditions }
  void runMonitored(group('agent', [create(clock)]), options, new AbortController().signal)
  await clock.advance(0)
  await clock.advance(200_000)
  return { clock, messages }
}

function podLoop(options: LoopOptions): (clock: Clock) => Runnable {
  const retry = { delayMs: 5_000, onError: () => {} }
  return (clock) => ({
    name: 'pods',
    start: (stop) => createLoop(clock).run({ ...options, retry, resyncMs: 5_000 }, childController(stop).signal),
  })
}

test('a failing loop is reported once, although its error changes, until it succeeds', async () => {
  let attempts = 0
  let isBroken = true
  const sync = async (): Promise<Result> => (isBroken ? Promise.reject(new Error(`EIO ${attempts++}`)) : DONE)
  const { clock, messages } = await monitor(podLoop({ sync }))
  assert.match(messages.join(), /^the agent's pods loop keeps failing: EIO \d+$/)
  isBroken = false
  await clock.advance(10_000)
  assert.equal(messages.slice(1), [undefined])
})

test('a sync that never ends is reported, unless the loop is long-running', async () => {
  assert.match((await monitor(podLoop({ sync: hang }))).messages.join(), 'pods loop is stuck')
  assert.equal((await monitor(podLoop({ sync: hang, isLongRunning: true }))).messages, [])
})

test('failed API requests and failures that another condition explains are not reported', async () => {
  const timeOut = (): Promise<never> => Promise.reject(new DeadlineError(1))
  for (const sync of [() => Promise.reject(new ApiError(404, {})), () => timeOut().catch(rethrowAsRequestFailure)])
    assert.equal((await monitor(podLoop({ sync }))).messages, [])
  assert.equal((await monitor(podLoop({ sync: timeOut }), [{ type: 'DockerReady', status: 'False' }])).messages, [])
  assert.equal((await monitor(podLoop({ sync: timeOut }), [{ type: 'DiskFailure', status: 'True' }])).messages, [])
})

test("a controller's failing key is reported while its other keys succeed", async () => {
  const { messages } = await monitor((clock) => {
    const reconcile = async ({ name }: { name: string }): Promise<Result> =>
      name === 'bad' ? Promise.reject(new Error('EIO')) : { requeueAfterMs: 5_000 }
    const controller = createController({ name: 'checks', reconcile, clock, log })
    controller.enqueue('bad')
    controller.enqueue('good')
    return group('data copies', [controller])
  })
  assert.equal(messages, ["the agent's data copies loop (checks: bad) keeps failing: EIO"])
})

test('a cache write that fails or hangs does not hold up its caller, and the newest write follows it', async () => {
  const writeCache = createCacheWriter('a cache', log, signal)
  const written: string[] = []
  let thaw = (): void => {}
  await writeCache(() => Promise.reject(new Error('EROFS')))
  await writeCache(
    () =>
      new Promise<void>((resolve) => {
        thaw = resolve
      }),
  )
  for (const value of ['older', 'newest']) await writeCache(async () => written.push(value))
  assert.equal(written, [])
  thaw()
  await until(() => written.length > 0, { what: 'the next write', timeoutMs: 10_000 })
  assert.equal(written, ['newest'])
})

test("a check of one Unit's state that hangs or fails blocks no other Unit", async () => {
  let thaw = (): void => {}
  const thawed = new Promise<void>((resolve) => {
    thaw = resolve
  })
  const put: Ledger['put'] = async ({ unitName }) => {
    if (unitName === 'failing') throw new Error('EIO')
    if (unitName === 'hung') await thawed
  }
  const ledger: Ledger = { put, list: () => [], get: () => undefined, remove: async () => {} }
  const inventory = { machineName: 'm1', ledger, users: new Map(), log, ...createStateLocks() } as unknown as Inventory
  const gate = createGate(inventory, { onChange: () => {}, onSynced: () => {}, signal })
  const units = ['hung', 'failing', 'healthy'].map((name) => {
    const content = `[Service]\nStateDirectory=flotilla-test-${name}\n`
    return {
      metadata: { name, uid: name },
      spec: { unitName: `${name}.service`, desiredState: 'launched', content },
    } as Unit
  })
  let wakes = 0
  const reaches = (expected: string) =>
    until(
      async () => {
        const input = {
          units,
          online: false,
          installed: new Set<string>(),
          isSkipped: () => false,
          wake: () => wakes++,
        }
        const verdicts = [...(await gate.check(input)).values()]
        return (
          verdicts.map(({ isPending, obstacle }) => (isPending || obstacle ? 'waits' : 'starts')).join() === expected
        )
      },
      { what: expected, timeoutMs: 30_000 },
    )
  await reaches('waits,waits,starts')
  thaw()
  await reaches('starts,waits,starts')
  assert.ok(wakes > 0)
})

test('canceled work is awaited while it cleans up, and abandoned if it hangs', async () => {
  const stop = new AbortController()
  const outcome = abandonAfterAbort(hang(), stop.signal, 1).catch((reason: unknown) => reason)
  stop.abort('hung')
  assert.is(await outcome, 'hung')
  assert.is(await abandonAfterAbort(Promise.resolve('done'), stop.signal), 'done')
})

test.run()
