/** Limits, compaction and sharing of a single etcd, over TLS with client certificates. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import * as assert from 'uvu/assert'
import { openPki } from '../../../api-server/pki/files.ts'
import { type EtcdOptions, type EtcdStore, openEtcdStore } from '../../../api-server/store/etcd/etcd.ts'
import {
  CompactedError,
  InvalidTransactionError,
  UnavailableError,
  UnknownOutcomeError,
} from '../../../api-server/store/store.ts'
import { ALL, bytes, failure, formatEvent, put, remove, text, write } from '../../suites/store-backend.ts'
import { type EtcdMember, startEtcd } from '../../support/etcd/etcd.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import { within } from '../../support/within.ts'
import { watching } from './watching.ts'

const test = suiteOf('etcd store: limits', { needs: ['etcd'] })

interface Shared {
  etcd: EtcdMember
  options: { endpoints: string[]; tls: { ca: Buffer; certificate: Buffer; key: Buffer } }
}

const shared = {} as Shared
let prefixes = 0

/** A separate CA, with server certificate files and a client. */
async function credentials() {
  const directory = tempDir()
  const pki = await openPki(directory)
  const server = await pki.serverCredentials(['127.0.0.1'])
  const client = await pki.storedClient('api-server', { commonName: 'flotilla:api-server' })
  const write = (name: string, content: string) => {
    writeFileSync(join(directory, name), content)
    return join(directory, name)
  }
  const ca = write('ca.pem', pki.caCertificate)
  return {
    server: { ca, certificate: write('server.pem', server.certificate), key: write('server-key.pem', server.key) },
    client: { ca, certificate: write('client.pem', client.certificate), key: write('client-key.pem', client.key) },
    options: {
      ca: Buffer.from(pki.caCertificate),
      certificate: Buffer.from(client.certificate),
      key: Buffer.from(client.key),
    },
  }
}

test.before(async () => {
  const { server, client, options } = await credentials()
  shared.etcd = await startEtcd({ tls: { server, client } })
  shared.options = { endpoints: [shared.etcd.url], tls: options }
})

test.after(async () => shared.etcd[Symbol.asyncDispose]())

/** Runs `use` with a separate store on the shared etcd. */
async function withStore(use: (store: EtcdStore) => Promise<void> | void, options: Partial<EtcdOptions> = {}) {
  await using store = await openEtcdStore({ ...shared.options, prefix: `/limits/${++prefixes}`, ...options })
  await use(store)
}

test('a paused watcher gets an error after a compaction', async () => {
  await withStore(async (store) => {
    const after = store.revision
    const value = bytes('x'.repeat(5_000))
    const one = (i: number) => store.txn({ compare: [], operations: [{ do: 'put', key: `/${i % 3}`, value }] })
    for (let i = 0; i < 25; i++) await Promise.all(Array.from({ length: 100 }, (_, j) => one(j)))
    const watch = store.watch(ALL, { after, signal: new AbortController().signal })[Symbol.asyncIterator]()
    let seen = after
    const take = async () => {
      const { value: batch = [] } = await watch.next()
      for (const { kv, previous } of batch) {
        assert.is(kv.modified, seen + 1n, 'a gap')
        assert.ok(previous !== undefined || kv.created === kv.modified, 'what was there before is missing')
        seen = kv.modified
      }
    }
    await take()
    // Some remaining events are already in flight and complete; etcd no longer has the previous values of later ones.
    await store.compact(store.revision)
    const rest = async () => {
      while (seen < store.revision) await take()
    }
    assert.instance(await failure(rest()), CompactedError)
  })
})

test('history is compacted by policy, and current keys remain', async () => {
  let nowMs = 1_000_000
  const options = { historyMaxChanges: 10, historyMaxAgeMs: 60_000, now: () => nowMs }
  await withStore(async (store) => {
    const first = await write(store, put('/a', '0'))
    nowMs += 30_000
    for (let i = 1; i <= 20; i++) await write(store, put('/a', String(i)))
    await store.compactByPolicy()
    assert.is(text((await store.get('/a', { at: first })).kv), '0')
    nowMs += 120_000
    await store.compactByPolicy()
    assert.instance(await failure(store.get('/a', { at: first })), CompactedError)
    assert.is(text((await store.get('/a', { at: store.revision - 9n })).kv), '11')
    assert.is(text((await store.get('/a')).kv), '20')
  }, options)
})

test('a compaction that would drop little history waits for five minutes after the last one', async () => {
  let nowMs = 1_000_000
  const options = { now: () => nowMs }
  await withStore(async (store) => {
    const revisions: bigint[] = []
    for (const value of ['0', '1']) {
      nowMs += 60_000
      revisions.push(await write(store, put('/a', value)))
    }
    const [first = 0n] = revisions
    for (const elapsedMs of [3_540_000, 60_000]) {
      nowMs += elapsedMs
      await store.compactByPolicy()
    }
    assert.is(text((await store.get('/a', { at: first })).kv), '0')
    nowMs += 240_000
    await store.compactByPolicy()
    assert.instance(await failure(store.get('/a', { at: first })), CompactedError)
  }, options)
})

test('a full etcd rejects writes with the next step, while reads and watches continue', async () => {
  await using etcd = await startEtcd({ args: ['--quota-backend-bytes', String(2 * 1024 * 1024)] })
  const options = { endpoints: [etcd.url], tls: {} }
  await withStore(async (store) => {
    const kept = await write(store, put('/kept', '1'))
    const fill = async () => {
      for (let i = 0; i < 100; i++) await write(store, put('/fill', 'x'.repeat(100_000)))
    }
    const refusal = await failure(fill())
    assert.instance(refusal, UnavailableError)
    assert.match(String(refusal), /etcd is out of space: .*defrag.*alarm disarm/)
    assert.is(text((await store.get('/kept')).kv), '1')
    assert.ok((await store.readRevision()) > kept)
    await store.compact(store.revision)
    const freed = async () => {
      await etcd.ctl('defrag')
      await etcd.ctl('alarm', 'disarm')
      return write(store, remove('/fill'))
    }
    await until(freed, { what: 'space after compaction, as the error says', timeoutMs: 10_000 })
  }, options)
})

test('writes that commit despite a "no space" error are reported correctly, and deletes continue', async () => {
  await using etcd = await startEtcd({ args: ['--quota-backend-bytes', String(2 * 1024 * 1024)] })
  const options = { endpoints: [etcd.url], tls: {}, isDedicated: true }
  await withStore(async (store) => {
    await using other = await openEtcdStore({ ...options, prefix: `/limits/${prefixes}` })
    const watch = watching(other, store.revision)
    const value = 'x'.repeat(120_000)
    const keys = Array.from({ length: 60 }, (_, i) => `/fill/${i}`)
    const outcomes = await Promise.all(
      keys.map((key) => write(store, put(key, value)).catch((error: unknown) => error)),
    )
    const there = new Set((await store.list(ALL)).items.map(({ key }) => key))
    // On a busy host a response may be late; the outcome is then reported as unknown.
    for (const [i, key] of keys.entries())
      if (!(outcomes[i] instanceof UnknownOutcomeError)) assert.is(there.has(key), typeof outcomes[i] === 'bigint', key)
    assert.instance(await failure(write(store, put('/one-more', value))), UnavailableError)

    const [first, second, ...rest] = (await store.list(ALL)).items
    if (first === undefined || second === undefined) throw new Error('nothing was written')
    const revision = await write(store, remove(first.key))
    assert.ok(revision > second.modified)
    const compare = (modified: bigint) => [{ key: second.key, modified }]
    const operations = [remove(second.key)]
    assert.not((await store.txn({ compare: compare(1n), operations })).ok)
    assert.ok((await store.txn({ compare: compare(second.modified), operations })).ok)
    assert.is(await other.readRevision(), store.revision)
    await nextTurn()
    assert.equal(watch.seen.slice(-2).map(formatEvent), [
      `delete ${first.key} @${revision}`,
      `delete ${second.key} @${store.revision}`,
    ])
    await watch.stop()
    await using late = await openEtcdStore({ ...options, prefix: `/limits/${prefixes}` })
    assert.is(late.revision, store.revision)
    assert.is((await late.list(ALL)).items.length, rest.length)
  }, options)
})

test('little history is kept when etcd is low on space', async () => {
  let nowMs = 1_000_000
  const options = { historyMaxAgeMs: 3_000_000, quotaBytes: 1, now: () => nowMs }
  await withStore(async (store) => {
    const first = await write(store, put('/a', '1'))
    nowMs += 11_000
    const recent = await write(store, put('/a', '2'))
    await store.compactByPolicy()
    assert.is(text((await store.get('/a', { at: first })).kv), '1', 'ten seconds are left to those who come again')
    nowMs += 11_000
    await store.compactByPolicy()
    assert.instance(await failure(store.get('/a', { at: first })), CompactedError)
    assert.is(text((await store.get('/a', { at: recent })).kv), '2')
  }, options)
})

test('a stalled watcher does not block others', async () => {
  await withStore(async (store) => {
    const after = store.revision
    for (let i = 0; i < 20; i++) await write(store, put(`/${i}`, 'x'.repeat(200_000)))
    const stop = new AbortController()
    const stalled = store.watch(ALL, { after, signal: stop.signal })[Symbol.asyncIterator]()
    await stalled.next()
    for (let i = 0; i < 20; i++) {
      const revision = await within(5_000, write(store, put('/more', 'x'.repeat(200_000))), 'a write')
      assert.is(store.revision, revision)
    }
    stop.abort()
    await stalled.return?.()
  })
})

test('an oversized request is an invalid transaction that names the limit', async () => {
  await withStore(async (store) => {
    for (const size of [1_800_000, 3_000_000]) {
      const refusal = await failure(write(store, put('/a', 'x'.repeat(size))))
      assert.instance(refusal, InvalidTransactionError, String(size))
      assert.match(String(refusal), '--max-request-bytes')
    }
    await write(store, put('/a', 'fits'))
  })
})

test('two stores on one etcd agree on revisions and see the writes of each other', async () => {
  const prefix = '/two'
  await using one = await openEtcdStore({ ...shared.options, prefix })
  await using other = await openEtcdStore({ ...shared.options, prefix })
  assert.is(one.clusterName, other.clusterName)
  const after = await one.readRevision()
  const watch = watching(other, after)
  const received: string[] = []
  for (let i = 0; i < 30; i++) {
    const revision = await write(i % 2 ? one : other, put(`/${i % 4}`, String(i)))
    received.push(`put /${i % 4}=${i} @${revision}`)
    assert.is(await one.readRevision(), revision)
    assert.is(await other.readRevision(), revision)
    await nextTurn()
    assert.is(watch.seen.at(-1)?.kv.modified, revision)
  }
  await watch.stop()
  assert.equal(watch.seen.map(formatEvent), received)
})

test('writes and compactions by other users of the etcd are invisible', async () => {
  const { ctl } = shared.etcd
  const prefix = '/beside'
  await withStore(
    async (store) => {
      const revision = await write(store, put('/a', '1'))
      for (let i = 0; i < 5; i++) await ctl('put', 'foreign', String(i))
      const status = JSON.parse(await ctl('endpoint', 'status', '-w', 'json'))
      await ctl('compact', String(status[0].Status.header.revision))
      assert.is(await store.readRevision(), revision)
      assert.is((await store.list(ALL)).revision, revision)
      assert.is(text((await store.get('/a', { at: revision })).kv), '1')
      await using late = await openEtcdStore({ ...shared.options, prefix })
      const watch = watching(late, revision)
      const next = await write(store, put('/a', '2'))
      await until(() => watch.seen.length > 0, { what: 'the event' })
      assert.equal(watch.seen.map(formatEvent), [`put /a=2 @${next}`])
      await watch.stop()
    },
    { prefix },
  )
})

test('a client without a trusted certificate is rejected with the cause', async () => {
  const timeouts = { attemptMs: 500, callMs: 1_000 }
  for (const tls of [{}, { ca: shared.options.tls.ca }, (await credentials()).options]) {
    const error = await failure(openEtcdStore({ ...shared.options, tls, timeouts }))
    assert.instance(error, UnavailableError)
    assert.match(String(error), /no etcd endpoint is reachable: https:.*(certificate|SSL|ECONNRESET|socket|closed)/i)
  }
})

test.run()
