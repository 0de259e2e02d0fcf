import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import {
  type KeyNode,
  type KeysClient,
  KeysError,
  type KeysResponse,
  UnavailableError,
} from '../../../../../../bin/cli/etcd-v2/keys-client.ts'
import { acquire } from '../../../../../../bin/cli/etcd-v2/lock/campaign.ts'
import type { HeldKey } from '../../../../../../bin/cli/etcd-v2/lock/renewer.ts'
import { createFakeClock, type FakeClock } from '../../../../../support/fakes/fake-clock.ts'

const test = suite('acquiring a contended key')

const refusal = (errorCode: number) => new KeysError({ errorCode, message: 'no', index: 9 })
const away = () => new UnavailableError('http://a', 'does not answer')
const respond = (createdIndex: number, value: string, more: Partial<KeyNode> = {}): KeysResponse => ({
  action: 'get',
  node: { key: '/k', value, createdIndex, modifiedIndex: createdIndex, ...more },
  etcdIndex: 20,
})

type Reply = (clock: FakeClock) => Promise<KeysResponse | undefined>
const replyWith =
  (value: KeysResponse | undefined): Reply =>
  async () =>
    value
const fails =
  (error: Error): Reply =>
  async () =>
    Promise.reject(error)
const after =
  (ms: number, reply: Reply): Reply =>
  (clock) =>
    new Promise((resolve, reject) => void clock.timer(ms, () => reply(clock).then(resolve, reject)))

interface Outcome {
  readonly held: HeldKey | undefined
  readonly error: unknown
  readonly calls: readonly string[]
}

/** Campaigns against a server with scripted replies and returns the requests. */
async function campaign(replies: readonly Reply[], { isValueUnique = true } = {}): Promise<Outcome> {
  const clock = createFakeClock()
  const calls: string[] = []
  const rest = replies.values()
  const reply = (name: string) => (_key: string, detail: unknown) => {
    calls.push(name === 'nextEvent' ? `${name} ${detail}` : name)
    const next = rest.next()
    if (next.done) throw new Error(`${name} was not expected`)
    return next.value(clock) as Promise<KeysResponse>
  }
  const keys: KeysClient = {
    create: reply('create'),
    refresh: reply('refresh'),
    get: reply('get'),
    deleteAt: reply('deleteAt'),
    nextEvent: reply('nextEvent'),
    close: async () => {},
  }
  const candidate = { keys, key: '/k', value: 'me', isValueUnique, ttlSeconds: 30, clock }
  const ears = { onHeldByOther: () => {}, onUnavailable: () => {} }
  let settled: Outcome | undefined
  acquire({ ...candidate, ...ears }, new AbortController().signal).then(
    (held) => (settled = { held, error: undefined, calls }),
    (error: unknown) => (settled = { held: undefined, error, calls }),
  )
  for (let turn = 0; settled === undefined && turn < 200; turn++) await clock.advance(1_000)
  if (settled === undefined) throw new Error(`undecided after ${calls}`)
  return settled
}

test('a free lock key is acquired, and its TTL is measured from when the request was sent', async () => {
  const { held, calls } = await campaign([after(2_000, replyWith(respond(7, 'me')))])
  assert.equal(calls, ['create'])
  assert.equal(held, { key: '/k', value: 'me', ttlSeconds: 30, createdIndex: 7, sentMs: 0 })
})

test('a key whose creation was acknowledged late is renewed before use', async () => {
  const { held, calls } = await campaign([after(12_000, replyWith(respond(7, 'me'))), replyWith(respond(7, 'me'))])
  assert.equal(calls, ['create', 'refresh'])
  assert.is(held?.sentMs, 12_000)
})

test('a key that expired before its late response is requested again', async () => {
  const late = [after(31_000, replyWith(respond(7, 'me'))), fails(refusal(100)), replyWith(respond(9, 'me'))]
  const { held, calls } = await campaign(late)
  assert.equal(calls, ['create', 'refresh', 'create'])
  assert.is(held?.createdIndex, 9)
})

test("a lock key with the caller's unique value is acquired even if the response was lost", async () => {
  const { held, calls } = await campaign([
    ...[fails(away()), fails(refusal(105)), replyWith(respond(7, 'me')), replyWith(respond(7, 'me'))],
  ])
  assert.equal(calls, ['create', 'create', 'get', 'refresh'])
  assert.is(held?.createdIndex, 7)
})

test('with a shared value, only an acknowledged creation acquires the key', async () => {
  const replies = [
    fails(refusal(105)),
    replyWith(respond(7, 'me')),
    replyWith(respond(8, '')),
    replyWith(respond(9, 'me')),
  ]
  const { held, calls } = await campaign(replies, { isValueUnique: false })
  assert.equal(calls, ['create', 'get', 'nextEvent 21', 'create'])
  assert.is(held?.createdIndex, 9)
})

test('a cleared history, a cleared watcher and an empty response each cause a reread', async () => {
  for (const end of [fails(refusal(401)), fails(refusal(400)), replyWith(undefined)]) {
    const { calls } = await campaign([
      ...[fails(refusal(105)), replyWith(respond(7, 'other')), end, replyWith(respond(9, 'me'))],
    ])
    assert.equal(calls, ['create', 'get', 'nextEvent 21', 'create'])
  }
})

test('a key deleted between the conflict and the read is requested immediately', async () => {
  const { calls } = await campaign([fails(refusal(105)), fails(refusal(100)), replyWith(respond(9, 'me'))])
  assert.equal(calls, ['create', 'get', 'create'])
})

test('a permanent error ends the attempt to acquire the lock', async () => {
  assert.is(((await campaign([fails(refusal(110))])).error as KeysError).code, 110)
  const directory = await campaign([fails(refusal(105)), replyWith(respond(7, '', { dir: true }))])
  assert.match(String(directory.error), /is a directory/)
})

test.run()
