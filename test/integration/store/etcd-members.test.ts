/** Writes and watches while etcd members are killed, frozen or lose their quorum. */
import * as assert from 'uvu/assert'
import { Endpoints } from '../../../api-server/store/etcd/endpoints.ts'
import { type EtcdOptions, type EtcdStore, openEtcdStore } from '../../../api-server/store/etcd/etcd.ts'
import {
  type Event,
  type Revision,
  type Store,
  UnavailableError,
  UnknownOutcomeError,
} from '../../../api-server/store/store.ts'
import { failure, put, text, write } from '../../suites/store-backend.ts'
import { type EtcdMember, startEtcd, startEtcdCluster } from '../../support/etcd/etcd.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { within } from '../../support/within.ts'
import { watching } from './watching.ts'

const WRITERS = 16
const test = suiteOf('etcd store: members lost', { needs: ['etcd'] })

/** Runs `use` with a store on the members. */
async function withStore(
  members: readonly EtcdMember[],
  use: (store: EtcdStore) => Promise<void>,
  options: Partial<EtcdOptions> = {},
): Promise<void> {
  await using store = await openEtcdStore({ endpoints: members.map(({ url }) => url), ...options })
  await use(store)
}

/** For a store with short timeouts, which does not retry an unguarded write that a busy etcd is slow to commit. */
const writeEventually = (store: Store, operation: ReturnType<typeof put>) =>
  until(() => write(store, operation), { what: 'a write' })

interface Load {
  /** `key=value` of every write that was acknowledged, and its revision. */
  readonly acknowledged: Map<string, Revision>
  readonly refused: unknown[]
  stop(): Promise<void>
}

/** Sixteen writers each increment their own key, guarded by the last result they received. */
function writing(store: Store): Load {
  const acknowledged = new Map<string, Revision>()
  const refused: unknown[] = []
  let going = true
  async function one(key: string): Promise<void> {
    for (let n = 0, modified = 0n; going; n++) {
      const operations = [put(key, String(n))]
      const result = await store.txn({ compare: [{ key, modified }], operations }).catch((error: unknown) => error)
      if (result instanceof Error) refused.push(result)
      else if ((result as { ok: boolean }).ok)
        acknowledged.set(`${key}=${n}`, (result as { revision: Revision }).revision)
      else throw new Error(`${key}: somebody else has written it`)
      if (!(result instanceof Error)) modified = (result as { revision: Revision }).revision
      else modified = (await store.get(key)).kv?.modified ?? 0n
    }
  }
  const all = Promise.all(Array.from({ length: WRITERS }, (_, i) => one(`/w/${String(i).padStart(2, '0')}`)))
  all.catch(() => undefined)
  return {
    acknowledged,
    refused,
    async stop() {
      going = false
      await all
    },
  }
}

/** Every acknowledged write was delivered exactly once, at its revision, and revisions only increase. */
function checkReported(seen: readonly Event[], { acknowledged }: Load): void {
  const received = new Map(seen.map(({ kv }) => [`${kv.key}=${text(kv)}`, kv.modified]))
  assert.is(received.size, seen.length, 'something was told twice')
  for (const [what, revision] of acknowledged) assert.is(received.get(what), revision, what)
  for (const [i, { kv }] of seen.entries()) assert.ok(i === 0 || kv.modified > (seen[i - 1]?.kv.modified ?? 0n))
}

async function checkKept(store: Store, { acknowledged }: Load): Promise<void> {
  const last = new Map<string, number>()
  for (const what of acknowledged.keys()) {
    const [key = '', n = '0'] = what.split('=')
    last.set(key, Number(n))
  }
  for (const [key, n] of last) assert.ok(Number(text((await store.get(key)).kv)) >= n, `${key}=${n} was lost`)
}

test(`when etcd is killed under ${WRITERS} writers no acknowledged write is lost and watchers see each event once`, async () => {
  await using etcd = await startEtcd()
  await withStore([etcd], async (store) => {
    const watch = watching(store, store.revision)
    const load = writing(store)
    for (let round = 1; round <= 2; round++) {
      const enough = load.acknowledged.size + 50
      await until(() => load.acknowledged.size >= enough, { what: 'writes', timeoutMs: 15_000 })
      await etcd.crash()
      await etcd.restart()
    }
    const enough = load.acknowledged.size + 50
    await until(() => load.acknowledged.size >= enough, { what: 'writes after the kills', timeoutMs: 15_000 })
    await load.stop()
    const newest = await store.readRevision()
    await until(() => (watch.seen.at(-1)?.kv.modified ?? 0n) >= newest, { what: 'all events' })
    await watch.stop()
    checkReported(watch.seen, load)
    await checkKept(store, load)
    assert.equal(load.refused, [], 'guarded writes are asked again, not refused')
    console.log(`${load.acknowledged.size} acknowledged writes, 2 kills, none lost`)
  })
})

test('calls and watches fail over when one of three members is killed and another frozen', async () => {
  const members = await startEtcdCluster(3)
  const [first, second] = members as [EtcdMember, EtcdMember, EtcdMember]
  const timeouts = { attemptMs: 1_000, callMs: 10_000 }
  await withStore(
    members,
    async (store) => {
      const watch = watching(store, store.revision)
      const load = writing(store)
      await until(() => load.acknowledged.size >= 50, { what: 'writes', timeoutMs: 15_000 })
      await first.crash()
      const killed = load.acknowledged.size
      await until(() => load.acknowledged.size >= killed + 50, { what: 'writes without the first', timeoutMs: 15_000 })
      await first.restart()
      await second.freeze()
      const frozen = load.acknowledged.size
      await until(() => load.acknowledged.size >= frozen + 50, { what: 'writes past the frozen', timeoutMs: 15_000 })
      second.thaw()
      await load.stop()
      const newest = await store.readRevision()
      await until(() => (watch.seen.at(-1)?.kv.modified ?? 0n) >= newest, { what: 'all events' })
      await watch.stop()
      checkReported(watch.seen, load)
      await checkKept(store, load)
    },
    { timeouts },
  )
  await Promise.all(members.map((member) => member[Symbol.asyncDispose]()))
})

test('without a quorum, reads and writes fail within their deadline', async () => {
  const [first, ...others] = await startEtcdCluster(2)
  if (first === undefined) throw new Error('no member')
  const timeouts = { attemptMs: 1_000, callMs: 3_000 }
  await withStore(
    [first],
    async (store) => {
      await writeEventually(store, put('/a', '1'))
      await Promise.all(others.map((member) => member.crash()))
      const stop = new AbortController()
      const stopped = failure(store.readRevision({ signal: stop.signal }))
      stop.abort(new Error('enough'))
      assert.is(await within(500, stopped, 'the end of a call that was aborted'), stop.signal.reason)
      const refusals = await within(
        8_000,
        Promise.all([failure(store.get('/a')), failure(store.txn({ compare: [], operations: [put('/b')] }))]),
        'both refusals',
      )
      for (const refusal of refusals) assert.instance(refusal, UnavailableError)
      await Promise.all(others.map((member) => member.restart()))
      assert.is(text((await store.get('/a')).kv), '1')
    },
    { timeouts },
  )
  await Promise.all([first, ...others].map((member) => member[Symbol.asyncDispose]()))
})

test('during a shutdown, calls wait out an outage only once, and are served when it ends', async () => {
  const [first, second] = await startEtcdCluster(2)
  if (first === undefined || second === undefined) throw new Error('no member')
  const shutdown = new AbortController()
  const timeouts = { attemptMs: 1_000, callMs: 3_000 }
  const endpoints = new Endpoints({ urls: [first.url, second.url], timeouts, shutdown: shutdown.signal })
  const read = () => endpoints.call('KV.Range', { key: Buffer.from('/a') }, { isIdempotent: true })
  async function countFailedAttempts(): Promise<number> {
    let count = 0
    const stopCounting = endpoints.onFailover(() => count++)
    assert.instance(await failure(read()), UnavailableError)
    stopCounting()
    return count
  }
  try {
    await until(read, { what: 'a read' })
    await second.crash()
    await countFailedAttempts()
    assert.ok((await countFailedAttempts()) > 1, 'a running server retries during a long outage')
    shutdown.abort()
    for (let call = 0; call < 3; call++) assert.is(await countFailedAttempts(), 1)

    await second.restart()
    await until(read, { what: 'a read with a quorum', timeoutMs: 30_000 })
    await second.crash()
    assert.ok((await countFailedAttempts()) > 1, 'a new outage is waited out, because it may be an election')
  } finally {
    endpoints.close()
    await Promise.all([first, second].map((member) => member[Symbol.asyncDispose]()))
  }
})

test('an unguarded write is not retried, and reports an unknown outcome', async () => {
  await using etcd = await startEtcd()
  await withStore(
    [etcd],
    async (store) => {
      await writeEventually(store, put('/a', '1'))
      const watcher = watching(store, await store.readRevision())
      const compare = [{ key: '/c', modified: 0n }]
      await etcd.freeze()
      const refusals = await Promise.all([
        failure(store.txn({ compare: [], operations: [put('/a', '2')] })),
        // A guarded write is retried until its deadline; its outcome is then unknown too.
        failure(store.txn({ compare, operations: [put('/c')] })),
      ])
      etcd.thaw()
      for (const refusal of refusals) {
        assert.instance(refusal, UnknownOutcomeError)
        assert.match(String(refusal), 'may or may not have been committed')
      }
      // The write may or may not have been applied, but never twice.
      await writeEventually(store, put('/b'))
      const eventsOf = (key: string) => watcher.seen.filter(({ kv }) => kv.key === key).length
      await until(() => eventsOf('/b'), { what: 'the event of the later write' })
      await watcher.stop()
      for (const key of ['/a', '/c']) assert.ok(eventsOf(key) <= 1, `${key} was written ${eventsOf(key)} times`)
    },
    { timeouts: { attemptMs: 500, callMs: 2_000 } },
  )
})

test.run()
