/** The etcd store on a host where connecting takes longer than one attempt may. */
import { once } from 'node:events'
import { type AddressInfo, connect, createServer } from 'node:net'
import { pipeline } from 'node:stream'
import { openEtcdStore } from '../../../api-server/store/etcd/etcd.ts'
import { put } from '../../suites/store-backend.ts'
import { startEtcd } from '../../support/etcd/etcd.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { watching } from './watching.ts'

const TIMEOUTS = { attemptMs: 400, callMs: 10_000 }
const CONNECT_MS = 600

const test = suiteOf('etcd store: slow connections', { needs: ['etcd'] })

test('a watch starts even if every connection takes longer than the timeout of one attempt', async () => {
  await using etcd = await startEtcd()
  const relay = createServer((near) => {
    near.on('error', () => undefined)
    setTimeout(() => pipeline(near, connect(Number(new URL(etcd.url).port), '127.0.0.1'), near, () => {}), CONNECT_MS)
  })
  await once(relay.listen(0, '127.0.0.1').unref(), 'listening')
  const endpoints = [`http://127.0.0.1:${(relay.address() as AddressInfo).port}`]
  await using store = await openEtcdStore({ endpoints, timeouts: TIMEOUTS })
  const watcher = watching(store, await store.readRevision())
  // Only a guarded write is retried if etcd takes longer than one attempt to commit it.
  await store.txn({ compare: [{ key: '/a', modified: 0n }], operations: [put('/a')] })
  await until(() => watcher.seen.length === 1, { what: 'the event' })
  await watcher.stop()
})

test.run()
