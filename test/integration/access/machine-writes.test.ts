/** Through each API, a machine can write only its own objects and those of its workloads. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { MACHINES_GROUP } from '../../../crds/access/identity.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { type Caller, MACHINES, MERGE, RBAC, UNITS, unitBody } from '../../support/api/raw-api.ts'

const test = suite('write permissions of machines')

const FLOTILLA = '/apis/flotilla.dev/v1'
const SUBNETS = `${FLOTILLA}/subnets`
const LEASES = '/apis/coordination.k8s.io/v1/namespaces/flotilla-machines/leases'
const CORE = '/api/v1/namespaces/default'
const KEYS = '/v2/keys'
const NETWORK = `${KEYS}/coreos.com/network`
const REBOOT_LOCKS = `${KEYS}/coreos.com/updateengine/rebootlock`
const FLEET = '/fleet/v1'

const ID = { m1: '1'.repeat(32), m2: '2'.repeat(32) } as const

let api: TestServer
let m1: Caller

async function join(name: keyof typeof ID): Promise<Caller> {
  const pair = await api.pki.issueClient({ commonName: `machine:${name}`, organizations: [MACHINES_GROUP] })
  await api.request('POST', MACHINES, { body: { metadata: { name } } })
  const status = { keyHashes: [pair.keyHash], machineID: ID[name] }
  assert.is((await api.request('PATCH', `${MACHINES}/${name}/status`, { type: MERGE, body: { status } })).code, 200)
  return api.caller(pair)
}

const leased = (cidr: string, machineName: string) => ({
  metadata: { name: cidr.replace('/', '-') },
  spec: { cidr, parent: 'flannel', machineName },
})

test.before(async () => {
  api = await startTestServer()
  m1 = await join('m1')
  await join('m2')
  for (const name of ['m1', 'm2']) {
    const body = unitBody(`on-${name}.service`, { machineName: name })
    assert.is((await api.request('POST', UNITS, { body })).code, 201)
    const pod = { metadata: { name: `on-${name}` }, spec: { nodeName: name, containers: [{ name: 'c', image: 'i' }] } }
    assert.is((await api.request('POST', `${CORE}/pods`, { body: pod })).code, 201)
  }
  for (const body of [
    { metadata: { name: 'flannel' }, spec: { cidr: '10.1.0.0/16', prefixLength: 24 } },
    leased('10.1.2.0/24', 'm2'),
  ])
    assert.is((await api.request('POST', SUBNETS, { body })).code, 201)
})
test.after(async () => api[Symbol.asyncDispose]())

type Row = readonly [what: string, request: string, body: unknown, code: number]

async function query(request: string, body: unknown) {
  const [method = '', path = ''] = request.split(' ')
  const isKeys = path.startsWith(KEYS)
  const type = isKeys ? 'application/x-www-form-urlencoded' : method === 'PATCH' ? MERGE : 'application/json'
  const sent = isKeys ? new URLSearchParams(body as Record<string, string>).toString() : body
  return api.request(method, path, { as: m1, type: path.startsWith(FLEET) ? 'application/json' : type, body: sent })
}

function rows(endpoint: string, table: readonly Row[]): void {
  for (const [what, request, body, code] of table)
    test(`${endpoint}: ${what}: ${code < 300 ? 'allowed' : 'denied'}`, async () => {
      const response = await query(request, body)
      assert.is(response.code, code, response.text)
    })
}

const labels = { metadata: { labels: { a: 'b' } } }
const event = { metadata: { name: 'e' }, involvedObject: { kind: 'Machine', name: 'm1' }, reason: 'R', message: 'm' }
const masters = [{ kind: 'Group', name: MACHINES_GROUP }]
const clusterAdmin = { kind: 'ClusterRole', name: 'cluster-admin' }

/** The mirror of a static workload. */
const MARK = { annotations: { 'kubernetes.io/config.mirror': 'file-1' } }
const shown = (name: string, spec: object = {}, metadata: object = {}) =>
  unitBody(name, { machineName: 'm1', ...spec }, { ...MARK, ...metadata })
const shownPod = (name: string, spec: object = {}) => ({
  metadata: { name, ...MARK },
  spec: { nodeName: 'm1', containers: [{ name: 'c', image: 'i' }], ...spec },
})
const secretRef = { name: 's', key: 'k' }
const ofAnother = {
  ownerReferences: [{ apiVersion: 'apps/v1', kind: 'ReplicaSet', name: 'r', uid: '1', controller: true }],
}

rows('Kubernetes', [
  ['its own Machine', `PATCH ${MACHINES}/m1`, labels, 200],
  ['its own status', `PATCH ${MACHINES}/m1/status`, { status: { os: 'x' } }, 200],
  ["another's Machine", `PATCH ${MACHINES}/m2`, labels, 403],
  ["another's status", `PATCH ${MACHINES}/m2/status`, { status: { os: 'x' } }, 403],
  ['a new Machine', `POST ${MACHINES}`, { metadata: { name: 'm3' } }, 403],
  ['deleting its own Machine', `DELETE ${MACHINES}/m1`, undefined, 403],
  ['its own Lease', `POST ${LEASES}`, { metadata: { name: 'm1' }, spec: {} }, 201],
  ['renewing its own Lease', `PATCH ${LEASES}/m1`, { spec: { leaseDurationSeconds: 9 } }, 200],
  ["another's Lease", `POST ${LEASES}`, { metadata: { name: 'm2' }, spec: {} }, 403],
  ["renewing another machine's Lease", `PATCH ${LEASES}/m2`, { spec: { leaseDurationSeconds: 9 } }, 403],
  [
    'the status of a unit on this machine',
    `PATCH ${UNITS}/on-m1.service/status`,
    { status: { machineName: 'm1' } },
    200,
  ],
  [
    'the status of a unit on another machine',
    `PATCH ${UNITS}/on-m2.service/status`,
    { status: { machineName: 'm1' } },
    403,
  ],
  ['the spec of a unit on this machine', `PATCH ${UNITS}/on-m1.service`, { spec: { desiredState: 'inactive' } }, 403],
  ['a unit', `POST ${UNITS}`, unitBody('new.service'), 403],
  ['deleting a unit on this machine', `DELETE ${UNITS}/on-m1.service`, undefined, 403],
  ['a mirror of its own unit', `POST ${UNITS}`, shown('web.m1.service'), 201],
  ['deleting the mirror of its own unit', `DELETE ${UNITS}/web.m1.service`, undefined, 200],
  ['a mirror on another machine', `POST ${UNITS}`, shown('web.m1.service', { machineName: 'm2' }), 403],
  ['a mirror under a name that others reference', `POST ${UNITS}`, shown('web@.service'), 403],
  [
    'a mirror that names a Secret',
    `POST ${UNITS}`,
    shown('web.m1.service', { credentials: [{ name: 'c', secretKeyRef: secretRef }] }),
    403,
  ],
  [
    'a mirror that names a ConfigMap',
    `POST ${UNITS}`,
    shown('web.m1.service', { environment: [{ name: 'A', configMapKeyRef: secretRef }] }),
    403,
  ],
  ['a mirror owned by another machine', `POST ${UNITS}`, shown('web.m1.service', {}, ofAnother), 403],
  ['a pod', `POST ${CORE}/pods`, { ...shownPod('web-m1'), metadata: { name: 'web-m1' } }, 403],
  ['a mirror of its own pod', `POST ${CORE}/pods`, shownPod('web-m1'), 201],
  ['a token of an account there', `POST ${CORE}/serviceaccounts/default/token`, { spec: {} }, 403],
  ['deleting the mirror of its own pod', `DELETE ${CORE}/pods/web-m1`, { gracePeriodSeconds: 0 }, 200],
  ['a mirror of a pod on another machine', `POST ${CORE}/pods`, shownPod('web-m1', { nodeName: 'm2' }), 403],
  ['a mirror with an account', `POST ${CORE}/pods`, shownPod('web-m1', { serviceAccountName: 'default' }), 403],
  [
    'a mirror of a pod that names a Secret',
    `POST ${CORE}/pods`,
    shownPod('web-m1', { volumes: [{ name: 'v', secret: { secretName: 's' } }] }),
    403,
  ],
  ['the status of a pod on this machine', `PATCH ${CORE}/pods/on-m1/status`, { status: { phase: 'Running' } }, 200],
  ['the status of a pod on another machine', `PATCH ${CORE}/pods/on-m2/status`, { status: { phase: 'Running' } }, 403],
  ['deleting a pod that is not terminating', `DELETE ${CORE}/pods/on-m1`, { gracePeriodSeconds: 0 }, 403],
  ['its own subnet', `POST ${SUBNETS}`, leased('10.1.1.0/24', 'm1'), 201],
  ['the status of its own subnet', `PATCH ${SUBNETS}/10.1.1.0-24/status`, { status: { programmedGeneration: 1 } }, 200],
  ['reassigning its subnet to another machine', `PATCH ${SUBNETS}/10.1.1.0-24`, { spec: { machineName: 'm2' } }, 403],
  ['releasing its own subnet', `DELETE ${SUBNETS}/10.1.1.0-24`, undefined, 200],
  ['a subnet for another machine', `POST ${SUBNETS}`, leased('10.1.3.0/24', 'm2'), 403],
  ["another's subnet", `PATCH ${SUBNETS}/10.1.2.0-24`, { spec: { machineName: 'm1' } }, 403],
  [
    "another machine's subnet under a new name",
    `POST ${SUBNETS}`,
    { ...leased('10.1.2.0/24', 'm1'), metadata: { name: 'x' } },
    403,
  ],
  ["deleting another machine's subnet", `DELETE ${SUBNETS}/10.1.2.0-24`, undefined, 403],
  ['the whole network', `PATCH ${SUBNETS}/flannel`, { spec: { prefixLength: 25 } }, 403],
  ['an event', `POST ${CORE}/events`, event, 201],
  ['a ConfigMap', `POST ${CORE}/configmaps`, { metadata: { name: 'c' } }, 403],
  ['a Secret', `POST ${CORE}/secrets`, { metadata: { name: 's' } }, 403],
  ['more rights', `POST ${RBAC}/clusterrolebindings`, { ...labels, roleRef: clusterAdmin, subjects: masters }, 403],
])

const LEASE = { value: '{"PublicIP":"192.0.2.1"}', ttl: '86400' }
const semaphoreBody = (max: number, ...holders: string[]) => ({
  value: JSON.stringify({ semaphore: max - holders.length, max, holders: holders.length === 0 ? null : holders }),
})

rows('etcd v2', [
  ['a plain key', `PUT ${KEYS}/plain`, { value: 'x' }, 201],
  ['deleting a plain key', `DELETE ${KEYS}/plain`, {}, 200],
  ['a free subnet', `PUT ${NETWORK}/subnets/10.1.4.0-24?prevExist=false`, LEASE, 201],
  ['renewing its own subnet', `PUT ${NETWORK}/subnets/10.1.4.0-24?prevExist=true`, LEASE, 200],
  ['deleting its own subnet', `DELETE ${NETWORK}/subnets/10.1.4.0-24`, {}, 200],
  ["another's subnet", `PUT ${NETWORK}/subnets/10.1.2.0-24`, LEASE, 401],
  ["deleting another machine's subnet", `DELETE ${NETWORK}/subnets/10.1.2.0-24`, {}, 401],
  ['deleting all subnets', `DELETE ${NETWORK}?recursive=true`, {}, 401],
  ['the whole network', `PUT ${NETWORK}/config`, { value: '{"Network":"10.2.0.0/16"}' }, 401],
  ['the first semaphore', `PUT ${REBOOT_LOCKS}/semaphore?prevExist=false`, semaphoreBody(1), 201],
  ['acquiring its own reboot lock', `PUT ${REBOOT_LOCKS}/semaphore`, semaphoreBody(1, ID.m1), 200],
  ['releasing its own reboot lock', `PUT ${REBOOT_LOCKS}/semaphore`, semaphoreBody(1), 200],
  ["acquiring another machine's reboot lock", `PUT ${REBOOT_LOCKS}/semaphore`, semaphoreBody(1, ID.m2), 401],
  ['adding reboot locks', `PUT ${REBOOT_LOCKS}/semaphore`, semaphoreBody(2, ID.m1), 401],
  ['deleting the semaphore', `DELETE ${REBOOT_LOCKS}/semaphore`, {}, 401],
  ['deleting all semaphores', `DELETE ${KEYS}/coreos.com/updateengine?recursive=true`, {}, 401],
  ['a TTL on the semaphore directory', `PUT ${REBOOT_LOCKS}?prevExist=true`, { dir: 'true', ttl: '1' }, 401],
  ['a group of its own', `PUT ${REBOOT_LOCKS}/groups/db/semaphore?prevExist=false`, semaphoreBody(1, ID.m1), 201],
  ['a write with a stale index', `PUT ${REBOOT_LOCKS}/semaphore?prevIndex=1`, semaphoreBody(1, ID.m2), 412],
])

const OPTIONS = [{ section: 'Service', name: 'ExecStart', value: '/bin/true' }]

rows('fleet', [
  ['a unit', `PUT ${FLEET}/units/f.service`, { desiredState: 'launched', options: OPTIONS }, 403],
  ['the state of a unit on this machine', `PUT ${FLEET}/units/on-m1.service`, { desiredState: 'inactive' }, 403],
  ['deleting a unit', `DELETE ${FLEET}/units/on-m2.service`, undefined, 403],
])

test('a denial through etcd v2 uses the etcd format and gives the reason', async () => {
  const lease = await query(`PUT ${NETWORK}/subnets/10.1.2.0-24`, LEASE)
  const { cause, ...rest } = lease.body
  assert.equal(rest, { errorCode: 110, message: 'The request requires user authentication', index: 0 })
  assert.match(cause, /^subnets\.flotilla\.dev "10\.1\.2\.0-24" is forbidden: User "machine:m1" cannot update/)
  const foreignLock = await query(`PUT ${REBOOT_LOCKS}/semaphore`, semaphoreBody(1, ID.m2))
  assert.is(foreignLock.body.cause, 'machine m1 may only acquire and release its own reboot lock')
})

test('a machine can confirm the deletion of its own pod', async () => {
  assert.is((await api.request('DELETE', `${CORE}/pods/on-m1`)).code, 200)
  assert.is((await query(`DELETE ${CORE}/pods/on-m1`, { gracePeriodSeconds: 0 })).code, 200)
  assert.is((await api.request('GET', `${CORE}/pods/on-m1`)).code, 404)
})

test('a subnet leased through an etcd key is attributed to the machine', async () => {
  await query(`PUT ${NETWORK}/subnets/10.1.5.0-24?prevExist=false`, LEASE)
  const { spec } = (await api.request('GET', `${SUBNETS}/10.1.5.0-24`)).body
  assert.equal(spec, { cidr: '10.1.5.0/24', parent: 'flannel', publicIP: '192.0.2.1', machineName: 'm1' })
})

test('a role bound to all machines applies through every API', async () => {
  const role = (name: string, resource: string) => ({
    metadata: { name },
    rules: [{ verbs: ['create', 'update', 'delete', 'list'], apiGroups: ['flotilla.dev'], resources: [resource] }],
  })
  for (const [name, resource] of Object.entries({ ranges: 'subnets', locks: 'updatepolicies/status' })) {
    const bound = { metadata: { name }, roleRef: { kind: 'ClusterRole', name }, subjects: masters }
    assert.is((await api.request('POST', `${RBAC}/clusterroles`, { body: role(name, resource) })).code, 201)
    assert.is((await api.request('POST', `${RBAC}/clusterrolebindings`, { body: bound })).code, 201)
  }
  assert.is((await query(`PUT ${NETWORK}/subnets/10.1.2.0-24`, LEASE)).code, 200)
  assert.is((await query(`DELETE ${SUBNETS}/10.1.2.0-24`, undefined)).code, 200)
  assert.is((await query(`PUT ${REBOOT_LOCKS}/semaphore`, semaphoreBody(2, ID.m2))).code, 200)
})

test('ordinary etcd v2 keys are accessible to machines until etcd authentication is enabled', async () => {
  const asAdmin = (path: string, body: object) => api.request('PUT', `/v2/auth/${path}`, { body })
  assert.is((await asAdmin('users/root', { user: 'root', password: 'secret' })).code, 201)
  assert.is((await asAdmin('enable', {})).code, 200)
  const everything = { kv: { read: ['/*'], write: ['/*'] } }
  assert.is((await asAdmin('roles/guest', { role: 'guest', revoke: everything })).code, 200)
  const { code, body } = await query(`PUT ${KEYS}/plain`, { value: 'x' })
  assert.equal([code, body.cause], [401, 'Insufficient credentials'])
})

test.run()
