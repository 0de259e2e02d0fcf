import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import {
  type KeysClient,
  KeysError,
  type KeysResponse,
  UnavailableError,
} from '../../../../../../bin/cli/etcd-v2/keys-client.ts'
import { startRenewer } from '../../../../../../bin/cli/etcd-v2/lock/renewer.ts'
import { createFakeClock } from '../../../../../support/fakes/fake-clock.ts'

const test = suite('keeping a held key')
const HELD = { key: '/k', value: 'me', ttlSeconds: 30, createdIndex: 7, sentMs: 0 }

const respond = (createdIndex: number): KeysResponse => ({
  action: 'compareAndSwap',
  node: { key: '/k', value: 'me', createdIndex, modifiedIndex: createdIndex + 1 },
  etcdIndex: createdIndex + 1,
})

/** Renews `HELD` against a server that replies with `refresh`, and records the events. */
function scene(refresh: () => Promise<KeysResponse>) {
  const clock = createFakeClock()
  const happened: string[] = []
  const note = (what: string): void => void happened.push(`${clock.monotonicMs()} ${what}`)
  const keys: Pick<KeysClient, 'refresh'> = {
    refresh: () => {
      note('renew')
      return refresh()
    },
  }
  const keeper = startRenewer({
    keys,
    held: HELD,
    clock,
    onTerminate: (reason) => note(`terminate: ${reason}`),
    onKill: () => note('kill'),
  })
  return { clock, happened, keeper }
}

test('a lock key is renewed three times per TTL for as long as renewals succeed', async () => {
  const { clock, happened, keeper } = scene(async () => respond(7))
  await clock.advance(60_000)
  assert.equal(happened, ['10000 renew', '20000 renew', '30000 renew', '40000 renew', '50000 renew', '60000 renew'])
  assert.is(keeper.lost(), undefined)
  await keeper.stop()
  assert.is(clock.pending, 0)
})

test('renewals are retried until the deadline, and the command stops before the TTL', async () => {
  const { clock, happened, keeper } = scene(async () => {
    throw new UnavailableError('http://a', 'does not answer')
  })
  await clock.advance(60_000)
  assert.is(happened[0], '10000 renew')
  assert.equal(happened.slice(-2), ['22500 terminate: could not be renewed before its TTL runs out', '28500 kill'])
  assert.is(happened.filter((line) => line.endsWith('renew')).length, 13)
  await keeper.stop()
})

const LOSSES: readonly (readonly [string, string, () => Promise<KeysResponse>])[] = [
  ['gone', 'is gone', async () => Promise.reject(refusal(100))],
  ["another's", 'was taken by another', async () => Promise.reject(refusal(101))],
  ['recreated with the same value', 'was recreated by another holder', async () => respond(9)],
]

function refusal(errorCode: number): KeysError {
  return new KeysError({ errorCode, message: 'no', index: 9 })
}

for (const [what, reason, refresh] of LOSSES)
  test(`the lock is lost if its key is ${what}`, async () => {
    const { clock, happened, keeper } = scene(refresh)
    await clock.advance(12_000)
    assert.equal(happened, ['10000 renew', `10000 terminate: ${reason}`])
    assert.is(keeper.lost(), reason)
    await keeper.stop()
  })

test('an unrelated error does not lose the key before its TTL', async () => {
  let refused = true
  const { clock, happened, keeper } = scene(async () => {
    if (refused) throw refusal(110)
    return respond(7)
  })
  await clock.advance(12_000)
  refused = false
  await clock.advance(10_600)
  assert.is(keeper.lost(), undefined)
  assert.not(happened.some((line) => line.includes('terminate')))
  await keeper.stop()
})

test('a stopped renewer does nothing', async () => {
  const { clock, happened, keeper } = scene(async () => respond(7))
  await keeper.stop()
  await clock.advance(60_000)
  assert.equal(happened, [])
})

test.run()
