// ci
/** Retries of the etcd store: they follow an election without a timeout, and never repeat a committed write. */
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import * as assert from 'uvu/assert'
import { openEtcdStore } from '../../../api-server/store/etcd/etcd.ts'
import { put, write } from '../../suites/store-backend.ts'
import { findLeader, startEtcd, startEtcdCluster } from '../../support/etcd/etcd.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { within } from '../../support/within.ts'

const NEVER = { attemptMs: 600_000, callMs: 600_000 }
const create = (key: string) => ({ compare: [{ key, modified: 0n }], operations: [put(key)] })

const test = suiteOf('etcd store: elections', { needs: ['etcd'] })

test('calls that hang on a frozen leader, or on its follower, are repeated after the election', async () => {
  const members = await startEtcdCluster(3)
  try {
    const leader = await findLeader(members)
    const followers = members.filter((member) => member !== leader).map(({ url }) => url)
    await using direct = await openEtcdStore({ endpoints: [leader.url, ...followers], timeouts: NEVER })
    await using forwarded = await openEtcdStore({ endpoints: [...followers, leader.url], timeouts: NEVER })
    await leader.freeze()
    const calls = Promise.all([direct.txn(create('/a')), forwarded.txn(create('/b')), direct.get('/c')])
    const [first, second] = await within(20_000, calls, 'the calls')
    assert.equal([first.ok, second.ok], [true, true])
    assert.is((await forwarded.get('/a')).kv?.modified, first.revision)
    assert.is((await direct.get('/b')).kv?.modified, second.revision)
  } finally {
    await Promise.all(members.map((member) => member.crash()))
  }
})

test('a create whose response was lost is not repeated after its key was deleted', async () => {
  await using etcd = await startEtcd()
  const responses: Socket[] = []
  const relay = createServer((near) => {
    const far = connect(Number(new URL(etcd.url).port), '127.0.0.1')
    for (const socket of [near, far]) socket.unref().on('error', () => undefined)
    near.pipe(far).pipe(near)
    far.on('close', () => near.destroy())
    responses.push(far)
  })
  await once(relay.listen(0, '127.0.0.1').unref(), 'listening')
  const relayed = `http://127.0.0.1:${(relay.address() as AddressInfo).port}`
  await using store = await openEtcdStore({ endpoints: [relayed, etcd.url], timeouts: NEVER })
  await using other = await openEtcdStore({ endpoints: [etcd.url] })
  await write(store, put('/connected'))
  for (const socket of responses) socket.unpipe()
  const created = store.txn(create('/a'))
  await until(async () => (await other.get('/a')).kv, { what: 'the create' })
  await write(other, { do: 'delete', key: '/a' })
  for (const socket of responses) socket.destroy()
  assert.is((await created).ok, true)
  await write(store, put('/later'))
  assert.is((await other.get('/a')).kv, undefined)
})

test.run()
