/** Watches that resume on a restarted server, whose cache has no history, are replayed from etcd. */
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { pipeline } from 'node:stream'
import * as assert from 'uvu/assert'
import { openEtcdStore } from '../../../api-server/store/etcd/etcd.ts'
import { put } from '../../suites/store-backend.ts'
import { startTestServer } from '../../support/api/api-server.ts'
import { NAMESPACES, WatchReader } from '../../support/api/raw-api.ts'
import { startEtcd } from '../../support/etcd/etcd.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { watching } from './watching.ts'

const test = suiteOf('etcd store: replays of history', { needs: ['etcd'] })
const MAPS = `${NAMESPACES}/default/configmaps`
const NEVER = { attemptMs: 600_000, callMs: 600_000 }

/** Between `hold` and `release`, new connections wait; existing ones keep working. */
async function openRelay(target: string) {
  const held: Socket[] = []
  let isHolding = false
  const forward = (near: Socket) => pipeline(near, connect(Number(new URL(target).port), '127.0.0.1'), near, () => {})
  const relay = createServer((near) => {
    near.on('error', () => undefined).unref()
    if (isHolding) held.push(near)
    else forward(near)
  })
  await once(relay.listen(0, '127.0.0.1').unref(), 'listening')
  return {
    url: `http://127.0.0.1:${(relay.address() as AddressInfo).port}`,
    held,
    hold() {
      isHolding = true
    },
    release() {
      isHolding = false
      for (const near of held) forward(near)
    },
  }
}

test('four replays connect at a time, and one whose client has left gives up its turn', async () => {
  await using etcd = await startEtcd()
  const connection = (url: string) => ({ endpoints: [url], timeouts: NEVER })
  const start = (url: string) => startTestServer({ store: 'etcd', etcd: connection(url) })
  await using first = await start(etcd.url)
  const create = async (name: string) => (await first.request('POST', MAPS, { body: { metadata: { name } } })).body
  const { resourceVersion } = (await create('seen')).metadata
  await create('missed')
  const relay = await openRelay(etcd.url)
  await using restarted = await start(relay.url)
  // A write is answered only once the live watch is connected.
  await restarted.request('POST', NAMESPACES, { body: { metadata: { name: 'ready' } } })
  relay.hold()
  const path = `${MAPS}?watch=true&resourceVersion=${resourceVersion}&fieldSelector=metadata.name%3Dmissed`
  const readers: WatchReader[] = []
  for (let n = 0; n < 12; n++) readers.push(new WatchReader(await restarted.open(path)))
  await until(() => relay.held.length >= 4, { what: 'the first replays connect' })
  await restarted.request('GET', MAPS)
  assert.is(relay.held.length, 4)
  readers.shift()?.response.destroy()
  await until(() => relay.held.length === 5, { what: 'the next replay connects' })
  relay.release()
  await until(() => readers.every(({ events }) => events[0]?.object.metadata.name === 'missed'), {
    what: 'every client gets the change that it missed',
  })
})

test('a replay that is slow to start retries without a failover', async () => {
  await using etcd = await startEtcd()
  const relay = await openRelay(etcd.url)
  const reasons: unknown[] = []
  await using store = await openEtcdStore({
    endpoints: [relay.url, etcd.url],
    timeouts: { attemptMs: 2_500, callMs: 10_000 },
    log: { info: () => undefined, warn: ({ why }: { why?: string }) => reasons.push(why) },
  })
  const before = await store.readRevision()
  await store.txn({ compare: [{ key: '/a', modified: 0n }], operations: [put('/a')] })
  await store.readRevision()
  relay.hold()
  reasons.length = 0
  const watcher = watching(store, before)
  await until(() => relay.held.length > 1 || watcher.seen.length > 0, { what: 'a second attempt', timeoutMs: 15_000 })
  relay.release()
  await until(() => watcher.seen.length === 1, { what: 'the event' })
  await watcher.stop()
  assert.not.ok(reasons.includes('timed out starting a watch'))
})

test.run()
