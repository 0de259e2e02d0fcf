/** Two servers share one etcd. Keys and objects stay consistent under concurrent writes through all four APIs. */
import pino from 'pino'
import * as assert from 'uvu/assert'
import type { Registry } from '../../../api-server/registry/registry.ts'
import { type Cleanup, startRegistry } from '../../../api-server/running-registry.ts'
import { openStore } from '../../../api-server/store/open.ts'
import { Pod, Subnet } from '../../../crds/index.ts'
import type { Kind } from '../../../crds/kind/kind.ts'
import { connect } from '../../../lib/client/client.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { type EtcdMember, startEtcd } from '../../support/etcd/etcd.ts'
import { etcdV2Client } from '../../support/etcd-v2/json-client.ts'
import {
  keysAsText,
  objectsAsText,
  runCompetingWriter,
  type SubnetClients,
} from '../../support/etcd-v2/subnet-writers.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('Subnets as etcd v2 keys, on two servers', { needs: ['etcd'] })
const log = pino({ level: 'silent' })
const CHANGES = 20

interface Servers {
  etcd: EtcdMember
  servers: TestServer[]
  apis: SubnetClients[]
}
const held = {} as Servers

async function start(): Promise<void> {
  const options = { store: 'etcd', etcd: { endpoints: [held.etcd.url] } } as const
  const one = () => startTestServer({ ...options, legacyListen: '127.0.0.1:0' })
  held.servers = [await one(), await one()]
  held.apis = held.servers.map(({ kubeconfigPath, etcdV2Url = '' }) => ({
    admin: connect({ kubeconfigPath }),
    keys: etcdV2Client(etcdV2Url),
  }))
}

async function stop(): Promise<void> {
  await Promise.all(held.apis.map(({ admin }) => admin.close()))
  await Promise.all(held.servers.map((server) => server.close()))
}

test.before(async () => {
  held.etcd = await startEtcd()
  await start()
})
test.after(async () => {
  await stop()
  await held.etcd[Symbol.asyncDispose]()
})

function apis(): readonly [SubnetClients, SubnetClients] {
  const [one, other] = held.apis
  if (one === undefined || other === undefined) throw new Error('two servers were to be started')
  return [one, other]
}

test('keys and objects converge on both servers after concurrent writes through four APIs', async () => {
  const [one, other] = apis()
  const before = await one.keys.index()
  const end = new AbortController()
  const rivals = [one, one, other, other].map((api, at) => runCompetingWriter(api, at + 1, end.signal))
  await until(async () => (await one.keys.index()) >= before + CHANGES, { what: `${CHANGES} changes` })
  end.abort()
  const written = (await Promise.all(rivals)).reduce((sum, each) => sum + each)
  await until(
    async () => {
      assert.equal(await keysAsText(one.keys), await objectsAsText(other.admin))
      assert.equal(await keysAsText(other.keys), await objectsAsText(one.admin))
      return true
    },
    { what: 'keys and objects that agree' },
  )
  // Rapid changes of an object may be coalesced; an echo would add an event.
  const reported = (await one.keys.index()) - before
  assert.ok(reported > 0 && reported <= written, `${written} writes, ${reported} events`)
})

const TYPE = { apiVersion: Subnet.apiVersion, kind: Subnet.kind }

/** A separate registry on the same store, without a legacy API. */
async function writeWithoutLegacyApis(write: (registry: Registry) => Promise<unknown>): Promise<void> {
  const cleanups: Cleanup[] = []
  await using store = await openStore('etcd', { dataDir: tempDir(), log, etcd: { endpoints: [held.etcd.url] } })
  const { registry } = await startRegistry(store, log, cleanups)
  await write(registry)
  for (const close of cleanups) await close()
}

test('a change made while no server was running produces one event at startup', async () => {
  const [one] = apis()
  for (const { metadata } of (await one.admin.list(Subnet)).items) await one.admin.delete(Subnet, metadata.name)
  const spec = { cidr: '10.1.60.0/24', parent: 'flannel' }
  await until(async () => (await keysAsText(one.keys)).length === 0, { what: 'no keys' })
  const before = await one.keys.index()
  await stop()
  await writeWithoutLegacyApis((registry) =>
    registry.create(Subnet as Kind, undefined, structuredClone({ ...TYPE, metadata: { name: 'made-unseen' }, spec })),
  )
  await start()
  const [again, twin] = apis()
  assert.equal(await keysAsText(again.keys), ['10.1.60.0-24 undefined -'])
  assert.equal(await keysAsText(twin.keys), ['10.1.60.0-24 undefined -'])
  assert.is(await again.keys.index(), before + 1)
})

test('two servers write each announcement once, even under rapid changes', async () => {
  const [one, other] = apis()
  const place = { namespace: 'default' }
  const metadata = { name: 'web', annotations: { 'flotilla.dev/announce': 'web' } }
  const containers = [{ name: 'main', image: 'web:1', ports: [{ containerPort: 80 }] }]
  await one.admin.create(Pod, { metadata, spec: { containers } as unknown as Pod['spec'] }, place)
  const before = await one.keys.index()
  for (let change = 0; change < CHANGES; change++) {
    const isReady = change % 2 === 0
    const status = { podIP: '10.244.1.2', conditions: [{ type: 'Ready', status: isReady ? 'True' : 'False' }] }
    const { admin } = change % 4 < 2 ? one : other
    await admin.patch(Pod, 'web', { ...place, type: 'merge', subresource: 'status', body: { status } })
    const value = isReady ? '10.244.1.2:80' : undefined
    for (const { keys } of [one, other])
      await until(async () => (await keys.get('/services/web/web')).node?.value === value, { what: `${value}` })
  }
  // The key and its record, each time.
  assert.is((await one.keys.index()) - before, 2 * CHANGES)
})

test.run()
