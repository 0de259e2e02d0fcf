/** locksmith's semaphores and the reboot locks of UpdatePolicies are the same data. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { MACHINES_GROUP } from '../../../crds/access/identity.ts'
import { UpdatePolicy } from '../../../crds/update-policy/update-policy.ts'
import { type ApiClient, connect } from '../../../lib/client/client.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { MACHINES, MERGE } from '../../support/api/raw-api.ts'
import { type EtcdV2Client, etcdV2Client } from '../../support/etcd-v2/json-client.ts'
import { type Locksmith, locksmith } from '../../support/etcd-v2/locksmith.ts'
import { firstStatus } from '../../support/fakes/simulated-update.ts'
import { until } from '../../support/until.ts'

const test = suite('reboot locks for legacy clients')

let api: TestServer
let admin: ApiClient
let keys: EtcdV2Client

test.before(async () => {
  api = await startTestServer({ legacyListen: '127.0.0.1:0' })
  admin = connect({ kubeconfigPath: api.kubeconfigPath })
  keys = etcdV2Client(api.etcdV2Url ?? '')
})
test.after(async () => {
  await admin.close()
  await api[Symbol.asyncDispose]()
})

const create = (name: string, spec: object = {}) =>
  admin.create(UpdatePolicy, { metadata: { name }, spec: spec as never })
const holdersOf = async (name: string) => (await admin.get(UpdatePolicy, name)).status?.holders

const CONVERSATION: readonly (readonly [request: (ctl: Locksmith) => Promise<string>, response: string])[] = [
  [(ctl) => ctl.status(), '1 1'],
  [(ctl) => ctl.lock('b'), 'ok'],
  [(ctl) => ctl.lock('a'), 'semaphore is at 0'],
  [(ctl) => ctl.status(), '0 1 b'],
  [(ctl) => ctl.setMax(3), 'ok'],
  [(ctl) => ctl.lock('b'), 'holder exists'],
  [(ctl) => ctl.lock('a'), 'ok'],
  [(ctl) => ctl.status(), '1 3 a b'],
  [(ctl) => ctl.setMax(1), 'ok'],
  [(ctl) => ctl.status(), '-1 1 a b'],
  [(ctl) => ctl.unlock('c'), 'holder does not exist'],
  [(ctl) => ctl.unlock('b'), 'ok'],
  [(ctl) => ctl.unlock('a'), 'ok'],
  [(ctl) => ctl.status(), '1 1'],
]

for (const [what, group] of [
  ['a plain key', 'plain'],
  ['an UpdatePolicy', 'policy'],
] as const)
  test(`locksmithctl works with ${what}`, async () => {
    if (group === 'policy') await create(group)
    const ctl = locksmith(keys, group)
    for (const [at, [request, response]] of CONVERSATION.entries())
      assert.is(await request(ctl), response, `line ${at + 1}`)
    const { items } = await admin.list(UpdatePolicy)
    assert.equal(
      items.map(({ metadata }) => metadata.name),
      group === 'policy' ? ['policy'] : [],
      'neither API creates a policy',
    )
  })

test('a new policy adopts existing holders, and each API sees the changes of the other', async () => {
  const ctl = locksmith(keys)
  await ctl.setMax(2)
  await ctl.lock('old')
  const { spec } = await create('default', { maxUnavailable: 3 })
  await until(async () => (await ctl.status()) === '2 3 old', { what: 'the semaphore of the policy' })
  assert.equal(await holdersOf('default'), ['old'])
  await ctl.lock('new')
  const taken = await admin.get(UpdatePolicy, 'default')
  assert.equal(
    taken.status?.grants?.map(({ holder }) => holder),
    ['old', 'new'],
  )
  assert.equal(taken.spec, spec)
  await ctl.setMax(5)
  assert.is((await admin.get(UpdatePolicy, 'default')).spec.maxUnavailable, 5)
  await admin.patch(UpdatePolicy, 'default', {
    type: 'merge',
    body: { status: { holders: ['new'] } },
    subresource: 'status',
  })
  await until(async () => (await ctl.status()) === '4 5 new', { what: 'the reboot lock that was given back' })
  assert.is(await locksmith(keys, 'default').status(), '4 5 new', 'no group is the group default')
})

test('a percentage maxUnavailable is a number in the semaphore and stays a percentage in the policy', async () => {
  await create('share', { maxUnavailable: '25%' })
  await admin.patch(UpdatePolicy, 'share', { type: 'merge', body: { status: { total: 8 } }, subresource: 'status' })
  const ctl = locksmith(keys, 'share')
  await until(async () => (await ctl.status()) === '2 2', { what: 'a quarter of eight' })
  await ctl.lock('a')
  assert.is((await admin.get(UpdatePolicy, 'share')).spec.maxUnavailable, '25%')
})

test('an invalid semaphore is rejected, and the policy outlives its key', async () => {
  const key = '/coreos.com/updateengine/rebootlock/groups/share/semaphore'
  const before = await keys.get(key)
  for (const [what, response] of [
    ['no JSON', await keys.put(key, { value: 'x' })],
    ['numbers that contradict each other', await keys.put(key, { value: '{"semaphore":9,"max":2,"holders":[]}' })],
    ['a number that no policy may have', await keys.put(key, { value: '{"semaphore":-1,"max":-1,"holders":[]}' })],
    ['an end', await keys.put(key, { ttl: 1, refresh: true }, 'prevExist=true')],
    ['no key', await keys.remove(key)],
  ] as const)
    assert.is(response.errorCode, 209, `${what}: ${JSON.stringify(response)}`)
  assert.is((await keys.put(key, { value: before.node?.value ?? '' }, 'prevIndex=1')).errorCode, 101)
  assert.equal(await keys.get(key), before)
  await keys.remove('/coreos.com/updateengine', 'recursive=true')
  await until(async () => (await keys.get(key)).node?.value === before.node?.value, { what: 'the key to be back' })
  await admin.delete(UpdatePolicy, 'share')
  assert.is(await locksmith(keys, 'share').unlock('a'), 'ok', 'a plain key again, with its holders')
})

interface Reboot {
  readonly request?: 'pre-reboot' | 'steady-state'
  readonly id?: string
  readonly group?: string
  readonly headers?: Readonly<Record<string, string>>
  readonly body?: string
  readonly method?: string
}

const PROTOCOL = { 'fleet-lock-protocol': 'true', 'content-type': 'application/json' }

async function reboot({ request = 'pre-reboot', id = 'a', group = 'coreos', ...more }: Reboot): Promise<string> {
  const { headers = PROTOCOL, body = JSON.stringify({ client_params: { id, group } }), method = 'POST' } = more
  const init = { method, headers, ...(method === 'POST' && { body }), signal: AbortSignal.timeout(8_000) }
  const response = await fetch(`${api.etcdV2Url}/fleetlock/v1/${request}`, init)
  const text = await response.text()
  return response.ok || method !== 'POST' ? `${response.status}` : `${response.status} ${JSON.parse(text).kind}`
}

const FLEET_LOCK: readonly (readonly [what: string, request: Reboot, response: string])[] = [
  ['a free lock', {}, '200'],
  ['the same one again', {}, '200'],
  ['none is free', { id: 'b' }, '500 failed_lock_semaphore_full'],
  ['released by a client that holds no lock', { request: 'steady-state', id: 'b' }, '200'],
  ['still none is free', { id: 'b' }, '500 failed_lock_semaphore_full'],
  ['released', { request: 'steady-state' }, '200'],
  ['free for the next one', { id: 'b' }, '200'],
  ['a group without a policy', { group: 'nobody' }, '400 unknown_group'],
  ['an invalid group name', { group: 'a/b' }, '400 invalid_client_identity'],
  ['no id', { id: '' }, '400 invalid_client_identity'],
  ['no header', { headers: { 'content-type': 'application/json' } }, '400 invalid_client_identity'],
  ['another protocol', { headers: { ...PROTOCOL, 'fleet-lock-protocol': 'false' } }, '400 invalid_client_identity'],
  ['no JSON', { body: 'x' }, '400 invalid_client_identity'],
  ['a GET', { method: 'GET' }, '405'],
]

test('FleetLock responses follow the protocol', async () => {
  await create('coreos')
  for (const [what, request, response] of FLEET_LOCK) assert.is(await reboot(request), response, what)
  assert.equal(await holdersOf('coreos'), ['b'])
  await until(async () => (await locksmith(keys, 'coreos').status()) === '0 1 b', { what: 'locksmithctl to see it' })
  assert.equal(
    (await admin.list(UpdatePolicy)).items.filter(({ metadata }) => metadata.name === 'nobody'),
    [],
  )
})

test('a paused policy releases locks but grants none, through either API', async () => {
  await create('resting', { paused: true, maxUnavailable: 2 })
  assert.is(await reboot({ group: 'resting' }), '500 failed_lock')
  const ctl = locksmith(keys, 'resting')
  assert.is(await ctl.lock('a'), '101 [UpdatePolicy resting is not granting reboot locks: the policy is paused]')
  await admin.patch(UpdatePolicy, 'resting', { type: 'merge', body: { spec: { paused: false } } })
  await until(async () => (await ctl.lock('a')) === 'ok', { what: 'a reboot lock' })
  await admin.patch(UpdatePolicy, 'resting', { type: 'merge', body: { spec: { paused: true } } })
  assert.is(await reboot({ group: 'resting', request: 'steady-state' }), '200')
  assert.equal(await holdersOf('resting'), [])
})

test('a policy whose strategy is off grants no lock, through either API', async () => {
  await create('off', { strategy: 'off' })
  assert.is(await reboot({ group: 'off' }), '500 failed_lock')
  assert.match(await locksmith(keys, 'off').lock('a'), 'its strategy is off')
})

test('machines that are not Ready and group limits restrict lock grants through either API', async () => {
  const limited = { maxUnavailable: 2, groups: [{ label: 'rack', maxUnavailable: 1 }] }
  await create('racks', { ...limited, machineSelector: { matchExpressions: [{ key: 'rack', operator: 'Exists' }] } })
  const machines = { down: 'a', neighbor: 'a', other: 'b' }
  for (const [name, rack] of Object.entries(machines)) {
    await api.request('POST', MACHINES, { body: { metadata: { name, labels: { rack } } } })
    const { conditions, bootID } = firstStatus(name) ?? {}
    const status = { bootID, ...(name !== 'down' && { conditions }) }
    await api.request('PATCH', `${MACHINES}/${name}/status`, { type: MERGE, body: { status } })
  }
  // The machines follow the oldest policy that selects them.
  for (const { metadata } of (await admin.list(UpdatePolicy)).items)
    if (metadata.name !== 'racks') await admin.delete(UpdatePolicy, metadata.name)
  const ctl = locksmith(keys, 'racks')
  assert.match(await ctl.lock('neighbor'), '1 of rack=a may be down and 1 are')
  assert.is(await ctl.lock('other'), 'ok')
  assert.is((await admin.get(UpdatePolicy, 'racks')).status?.grants?.[0]?.bootID, firstStatus('other')?.bootID)
  assert.is(await reboot({ group: 'racks', id: 'no-agent' }), '500 failed_lock')
  assert.match(await ctl.lock('no-agent'), '2 may be down and 2 are')
  for (const name of Object.keys(machines)) await api.request('DELETE', `${MACHINES}/${name}`)
})

test('a cluster machine has one lock, whatever ID it sends', async () => {
  await create('fleet', { maxUnavailable: 5 })
  const pair = await api.pki.issueClient({ commonName: 'machine:m1', organizations: [MACHINES_GROUP] })
  await api.request('POST', MACHINES, { body: { metadata: { name: 'm1' } } })
  const status = { keyHashes: [pair.keyHash], machineID: '1'.repeat(32) }
  await api.request('PATCH', `${MACHINES}/m1/status`, { type: MERGE, body: { status } })
  const as = api.caller(pair)
  const request = async (what: string, id: string) => {
    const body = { client_params: { id, group: 'fleet' } }
    return (await api.request('POST', `/fleetlock/v1/${what}`, { as, headers: PROTOCOL, body })).code
  }
  assert.equal([await request('pre-reboot', 'a'), await request('pre-reboot', 'b')], [200, 200])
  assert.equal(await holdersOf('fleet'), [status.machineID])
  assert.is(await request('steady-state', 'c'), 200)
  assert.equal(await holdersOf('fleet'), [])
  // Only the update controller releases a lock that it granted, because the machine may be up but unhealthy.
  const grants = [{ holder: status.machineID, machine: 'm1', grantedAt: '2026-01-01T00:00:00Z' }]
  const given = { status: { holders: [status.machineID], grants } }
  await admin.patch(UpdatePolicy, 'fleet', { type: 'merge', body: given, subresource: 'status' })
  assert.is(await request('steady-state', 'a'), 200)
  assert.equal(await holdersOf('fleet'), [status.machineID])
})

test.run()
