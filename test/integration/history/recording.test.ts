/** Which writes become revisions, who may read and undo them, and what the commands print. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { prefixRange } from '../../../api-server/store/store.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { bindRole, LEASES, NAMESPACES, RBAC, UNITS, unitBody } from '../../support/api/raw-api.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { until } from '../../support/until.ts'
import {
  base64,
  CONFIG_MAPS,
  DEPLOYMENTS,
  deployment,
  type HistoryClient,
  historyClient,
  podTemplate,
  SECRETS,
  SERVICES,
} from './client.ts'

const test = suite('object history')
let api: TestServer
let controllers: HistoryClient
const admin = historyClient(() => api)
const as = (user: string) => ({ headers: { 'impersonate-user': user } })
const flotilla = (...args: string[]) => runCommand(args, { kubeconfig: api.kubeconfigPath })
const storedKeys = async (prefix: string) =>
  (await api.registry.store.list(prefixRange(prefix))).items.map(({ key }) => key)

test.before(async () => {
  api = await startTestServer({ legacyListen: '127.0.0.1:0' })
  const headers = { 'impersonate-user': 'flotilla:controllers', 'impersonate-group': 'system:masters' }
  controllers = historyClient(() => api, { headers })
})
test.after(async () => api[Symbol.asyncDispose]())

test('history and undo print who changed what, and bring back a deleted object', async () => {
  const path = await admin.create(CONFIG_MAPS, { metadata: { name: 'site' }, data: { text: 'a\nb\n', mode: 'slow' } })
  const headers = { 'impersonate-user': 'bob', 'impersonate-group': 'system:masters', 'user-agent': 'Helm/3.19' }
  await historyClient(() => api, { headers }).patch(path, { data: { text: 'a\nc\n', mode: 'fast' } })
  const { stdout } = await flotilla('history', 'configmap/site')
  assert.is(
    stdout.replaceAll(/ {2}20\S+ \(\w+ ago\) /g, ''),
    `Revision 2 edited by bob (impersonated by admin) with Helm
  data.text
      a
    - b
    + c
  data.mode
    - slow
    + fast

Revision 1 created by admin

To restore revision 1, run: flotilla undo configmap/default/site
`,
  )
  assert.match((await flotilla('undo', 'cm/site', '--dry-run')).stdout, 'restored to revision 1 (dry run)')
  assert.is((await admin.get(path)).data.mode, 'fast')
  assert.match((await flotilla('history', 'cm/site', '--revision', '1')).stdout, '  mode: slow\n')
  await admin.remove(path)
  assert.match((await flotilla('undo', 'cm/default/site')).stdout, /recreated from revision 2\nNote: .*new UID/)
  assert.match((await flotilla('undo', 'cm/site', '--to', '2')).stdout, 'already matches revision 2')
  assert.match((await flotilla('undo', 'cm/site', '--to', '3')).stderr, 'is its deletion')
  assert.match((await flotilla('undo', 'cm/site', '--to', '9')).stderr, 'which has revisions 1 to 4')
  assert.match((await flotilla('history', 'cm/site', '-n', 'kube-public')).stderr, 'no history of it is kept')
  assert.is((await flotilla('undo', 'cm/site', '--to', '0')).code, 1)
})

test('an undo of an immutable field says how to go on', async () => {
  const path = await admin.create(CONFIG_MAPS, { metadata: { name: 'sealed' }, data: { mode: 'slow' } })
  await admin.patch(path, { immutable: true, data: { mode: 'fast' } })
  const { code, stderr } = await flotilla('undo', 'cm/sealed')
  assert.is(code, 1)
  assert.match(stderr, /nothing was changed: .*immutable.*\n.*run: flotilla history configmap\/default\/sealed/)
})

test('an undo of a StatefulSet warns that it restarted no pod while no controller runs', async () => {
  const path = await admin.create('/apis/apps/v1/namespaces/default/statefulsets', deployment('queue'))
  await admin.patch(path, { spec: { replicas: 2 } })
  const { code, stderr } = await flotilla('undo', 'statefulset/queue')
  assert.is(code, 0)
  assert.match(stderr, /no failed pod was restarted\n.*run: flotilla restart pod\/NAME -n default/)
  assert.is((await admin.get(path)).spec.replicas, 1)
})

test('creates, status writes, bindings, dry runs and generated objects write no history', async () => {
  const before = await storedKeys('/r/history/')
  const unit = await admin.create(UNITS, unitBody('quiet.service'))
  await controllers.patch(unit, { spec: { machineName: 'm1' } })
  await admin.patch(`${unit}/status`, { status: { currentState: 'launched' } })
  await admin.patch(`${unit}?dryRun=All`, { spec: { desiredState: 'inactive' } })
  const ownerReferences = [{ apiVersion: 'apps/v1', kind: 'ReplicaSet', name: 'shop-1', uid: '1', controller: true }]
  const pod = { metadata: { name: 'child', ownerReferences }, spec: podTemplate('a').spec }
  const token = { metadata: { name: 'join' }, type: 'bootstrap.kubernetes.io/token' }
  const untracked = [
    await admin.create('/api/v1/namespaces/default/pods', pod),
    await admin.create(LEASES, { metadata: { name: 'beat' }, spec: {} }),
    await admin.create(SECRETS, token),
  ]
  for (const path of untracked) {
    await admin.patch(path, { metadata: { labels: { a: 'b' } } })
    assert.is((await api.request('GET', `${path}/revisions`)).code, 405)
    await admin.remove(path)
  }
  assert.equal(await storedKeys('/r/history/'), before)
  assert.equal(await admin.rows(unit), ['1 Created admin'])
  assert.not.match((await api.request('GET', unit)).text, 'history')
  assert.match((await flotilla('undo', 'quiet')).stderr, 'no earlier change')
})

test("an autoscaler's writes share one revision, which undo discards only for an explicit revision", async () => {
  const path = await admin.create(DEPLOYMENTS, deployment('scaled'))
  await admin.patch(`${path}/scale`, { spec: { replicas: 2 } })
  await controllers.patch(path, { metadata: { annotations: { 'deployment.kubernetes.io/revision': '7' } } })
  for (const replicas of [3, 4, 5]) await controllers.patch(`${path}/scale`, { spec: { replicas } })
  assert.equal(await admin.rows(path), [
    '1 Created admin',
    '2 Edited admin: spec.replicas 1 → 2',
    '3 Edited flotilla:controllers: spec.replicas 2 → 5',
  ])
  assert.is((await api.request('POST', `${path}/undo`, { body: { from: 2 } })).code, 409)
  assert.is((await admin.undo(path, { from: 3 })).action, 'Unchanged')
  assert.match((await admin.undo(path, { to: 1 })).notes.join(), 'autoscaler')
  const { spec, metadata } = await admin.get(path)
  assert.equal([spec.replicas, metadata.annotations], [1, { 'deployment.kubernetes.io/revision': '7' }])
})

test('an object that only controllers wrote is not attributed to a user', async () => {
  const asController = { 'impersonate-user': 'flotilla:controllers', 'impersonate-group': 'system:masters' }
  const client = historyClient(() => api, { headers: { ...asController, 'user-agent': 'flotilla-controllers' } })
  const path = await client.create(CONFIG_MAPS, { metadata: { name: 'generated' }, data: { a: 'a' } })
  await client.patch(path, { data: { a: 'b' } })
  const [revision] = (await api.request('GET', `${path}/revisions`)).body.revisions
  assert.equal([revision.automatic, revision.client], [true, 'flotilla-controllers'])
})

test("undo reverts the user's change and keeps what controllers wrote later, also within a list", async () => {
  const path = await admin.create(DEPLOYMENTS, deployment('merged'))
  const withContainer = (image: string, env?: object[]) => ({
    spec: { template: { spec: { containers: [{ name: 'main', image, env }] } } },
  })
  const env = [{ name: 'MODE', value: 'bad' }]
  await admin.patch(path, withContainer('shop:1', env))
  await controllers.patch(`${path}/scale`, { spec: { replicas: 3 } })
  await controllers.patch(path, withContainer('shop:2', env))
  const state = async () => {
    const { replicas, template } = (await admin.get(path)).spec
    return [replicas, template.spec.containers[0].image, template.spec.containers[0].env]
  }
  assert.not.match(JSON.stringify(await admin.undo(path)), 'spec.replicas')
  assert.equal(await state(), [3, 'shop:2', undefined])
  await admin.undo(path)
  assert.equal(await state(), [3, 'shop:2', env])
})

test("a ServiceAccount's write to scale is attributed to an autoscaler, unless it uses kubectl", async () => {
  const user = 'system:serviceaccount:default:scaler'
  await bindRole(api, 'scaler', 'cluster-admin', user)
  const path = await admin.create(DEPLOYMENTS, deployment('external'))
  for (const [replicas, client] of ['keda/2', 'kubectl/1'].entries()) {
    const scaler = historyClient(() => api, { headers: { 'impersonate-user': user, 'user-agent': client } })
    await scaler.patch(`${path}/scale`, { spec: { replicas: replicas + 2 } })
  }
  const { revisions } = await admin.history(path)
  assert.equal(
    revisions.map(({ automatic }) => automatic),
    [undefined, true, undefined],
  )
})

test('writes through the fleet and etcd v2 APIs are recorded', async () => {
  const options = [{ section: 'Service', name: 'ExecStart', value: '/bin/true' }]
  await admin.send('PUT', '/fleet/v1/units/old.service', { body: { desiredState: 'loaded', options } })
  await admin.send('PUT', '/fleet/v1/units/old.service', { body: { desiredState: 'launched' } })
  assert.is((await admin.rows(`${UNITS}/old.service`))[1], '2 Edited admin: spec.desiredState loaded → launched')
  for (const Type of ['vxlan', 'host-gw']) {
    const body = new URLSearchParams({ value: JSON.stringify({ Network: '10.9.0.0/16', Backend: { Type } }) })
    const response = await fetch(`${api.etcdV2Url}/v2/keys/coreos.com/network/config`, { method: 'PUT', body })
    assert.ok(response.ok, await response.text())
  }
  const subnets = '/apis/flotilla.dev/v1/subnets'
  const [{ metadata }] = (await admin.get(subnets)).items
  assert.match((await admin.rows(`${subnets}/${metadata.name}`))[1] ?? '', /^2 Edited flotilla:legacy-v2: .*host-gw/)
})

test('reading history requires get on the object, and undo also requires the verb of its write', async () => {
  const path = await admin.create(CONFIG_MAPS, { metadata: { name: 'guarded' }, data: { a: '1' } })
  await admin.patch(path, { data: { a: '2' } })
  for (const verbs of [['get'], ['update'], ['get', 'update']]) {
    const name = verbs.join('-')
    const rules = [{ apiGroups: [''], resources: ['configmaps'], resourceNames: ['guarded'], verbs }]
    await admin.create(`${RBAC}/clusterroles`, { metadata: { name }, rules })
    await bindRole(api, name, name, name)
  }
  const codes = async (user: string) => [
    (await api.request('GET', `${path}/revisions`, as(user))).code,
    (await api.request('POST', `${path}/undo`, as(user))).code,
  ]
  assert.equal(await codes('update'), [403, 403])
  assert.equal(await codes('get'), [200, 403])
  assert.equal(await codes('get-update'), [200, 200])
  assert.is((await admin.rows(path))[2], '3 Edited get-update: data.a 2 → 1')
  await admin.remove(path)
  assert.equal(await codes('get-update'), [200, 403])
  for (const body of [{ to: 'x' }, { to: -1 }, { force: true }, []])
    assert.is((await api.request('POST', `${path}/undo`, { body })).code, 400)
  assert.is((await api.request('GET', `${path}/revisions?limit=x`)).code, 400)
  assert.is((await api.request('GET', `${path}/undo`)).code, 405)
})

test('undo cannot escalate permissions or pass admission where a write could not', async () => {
  const rule = (resource: string, ...verbs: string[]) => ({ apiGroups: ['*'], resources: [resource], verbs })
  const role = await admin.create(`${RBAC}/clusterroles`, {
    metadata: { name: 'cut' },
    rules: [rule('secrets', 'get')],
  })
  await admin.patch(role, { rules: [] })
  const rules = [rule('clusterroles', 'get', 'update')]
  await admin.create(`${RBAC}/clusterroles`, { metadata: { name: 'role-editor' }, rules })
  await bindRole(api, 'role-editor', 'role-editor', 'eve')
  assert.match((await api.request('POST', `${role}/undo`, as('eve'))).text, 'not currently held')
  const namespace = await admin.create(NAMESPACES, { metadata: { name: 'strict' } })
  const pod = await admin.create(`${namespace}/pods`, { metadata: { name: 'root' }, spec: podTemplate('a').spec })
  await admin.remove(pod)
  await admin.patch(namespace, { metadata: { labels: { 'pod-security.kubernetes.io/enforce': 'restricted' } } })
  assert.match((await api.request('POST', `${pod}/undo`)).text, 'violates PodSecurity')
})

test('no response or output contains a value of a Secret, even from its annotations', async () => {
  const secret = (value: string) => ({
    metadata: {
      name: 'db',
      annotations: { 'kubectl.kubernetes.io/last-applied-configuration': value, 'example.com/original': value },
    },
    data: { password: base64(value) },
  })
  const path = await admin.create(SECRETS, secret('first-value'))
  await admin.patch(path, secret('second-value'))
  let printed = ''
  for (const format of [[], ['-o', 'json']])
    for (const args of [['history'], ['history', '--revision=1'], ['history', '--revision=2'], ['undo', '--dry-run']])
      printed += (await flotilla(...args, 'secret/db', ...format)).stdout
  printed += (await flotilla('undo', 'secret/db')).stdout
  assert.match(printed, '  data.password\n    - (old value hidden)\n    + (new value hidden)')
  for (const value of ['first-value', 'second-value'])
    for (const form of [value, base64(value)]) assert.not.ok(printed.includes(form), printed)
  assert.is((await admin.get(path)).data.password, base64('first-value'))
})

test('a recreated namespace inherits no history, neither of its objects nor its own', async () => {
  const namespace = await admin.create(NAMESPACES, { metadata: { name: 'tenant' } })
  const map = (a: string) => ({ metadata: { name: 'm' }, data: { a } })
  const path = await admin.create(`${namespace}/configmaps`, map('old 1'))
  await admin.patch(path, map('old 2'))
  await admin.remove(namespace)
  await until(async () => (await api.request('GET', namespace)).code === 404, { what: 'the namespace is gone' })
  assert.match((await admin.undo(namespace)).notes.join(), 'only a backup')
  assert.equal(await admin.rows(namespace), ['1 Created admin'])
  assert.is((await api.request('GET', `${path}/revisions`)).code, 404)
  assert.is((await api.request('POST', `${path}/undo`, { body: { to: 1 } })).code, 404)
  await admin.create(`${namespace}/configmaps`, map('new 1'))
  await admin.patch(path, map('new 2'))
  assert.equal(await admin.rows(path), ['1 Created admin', '2 Edited admin: data.a new 1 → new 2'])
})

test('an object with a finalizer can be restored once its deletion has completed', async () => {
  const path = await admin.create(CONFIG_MAPS, { metadata: { name: 'held', finalizers: ['example.com/hold'] } })
  await admin.remove(path)
  assert.is((await admin.history(path)).state, 'Terminating')
  assert.match((await api.request('POST', `${path}/undo`)).text, 'is being deleted')
  await controllers.patch(path, { metadata: { finalizers: null } })
  assert.equal(await admin.rows(path), ['1 Created admin', '2 Deleted admin'])
  assert.is((await admin.undo(path)).action, 'Recreated')
})

test('a restored Service gets its cluster IP back if it is free, and reports it otherwise', async () => {
  const spec = { type: 'NodePort', ports: [{ port: 80 }] }
  const path = await admin.create(SERVICES, { metadata: { name: 'web' }, spec })
  const original = (await admin.get(path)).spec
  await admin.remove(path)
  await admin.undo(path)
  assert.equal((await admin.get(path)).spec, original)
  await admin.remove(path)
  await admin.create(SERVICES, { metadata: { name: 'successor' }, spec: original })
  assert.match((await admin.undo(path)).notes.join(), /spec\.clusterIP.*no longer available/)
  assert.match((await admin.undo(path, { to: 1 })).notes.join(), 'no longer available')
})

test('deleted Jobs, pods and claims are recreated without the fields tied to their old UID', async () => {
  const template = { spec: { ...podTemplate('a').spec, restartPolicy: 'Never' } }
  const job = await admin.create('/apis/batch/v1/namespaces/default/jobs', {
    metadata: { name: 'j' },
    spec: { template },
  })
  const pod = await admin.create('/api/v1/namespaces/default/pods', { metadata: { name: 'bare' }, ...template })
  const spec = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Mi' } } }
  const claim = await admin.create('/api/v1/namespaces/default/persistentvolumeclaims', {
    metadata: { name: 'c' },
    spec,
  })
  await controllers.patch(claim, { spec: { volumeName: `pvc-${(await admin.get(claim)).metadata.uid}` } })
  const notes: string[] = []
  for (const path of [job, pod, claim]) {
    await admin.send('DELETE', `${path}?propagationPolicy=Background`)
    notes.push(...(await admin.undo(path)).notes)
  }
  const recreated = await admin.get(job)
  assert.equal(Object.values(recreated.spec.selector.matchLabels), [recreated.metadata.uid])
  assert.is((await admin.get(claim)).spec.volumeName, undefined)
  assert.match(notes.join(), 'Volume data is not restored: the claim gets an empty volume')
  assert.match(notes.join(), 'flotilla volume restore pvc/')
})

test('undo does not erase a released volume by restoring its reclaim policy', async () => {
  const spec = { accessModes: ['ReadWriteOnce'], capacity: { storage: '1Mi' }, hostPath: { path: '/srv/a' } }
  const volume = { metadata: { name: 'kept' }, spec: { ...spec, persistentVolumeReclaimPolicy: 'Delete' } }
  const path = await admin.create('/api/v1/persistentvolumes', volume)
  await admin.patch(path, { spec: { persistentVolumeReclaimPolicy: 'Retain' } })
  await controllers.patch(`${path}/status`, { status: { phase: 'Released' } })
  assert.match((await api.request('POST', `${path}/undo`)).text, 'would erase its data')
})

test('undo does not delete claims by scaling down a StatefulSet', async () => {
  const { metadata, spec } = deployment('db')
  const set = { metadata, spec: { ...spec, persistentVolumeClaimRetentionPolicy: { whenScaled: 'Delete' } } }
  const path = await admin.create('/apis/apps/v1/namespaces/default/statefulsets', set)
  await admin.patch(path, { spec: { replicas: 3 } })
  assert.match((await api.request('POST', `${path}/undo`)).text, 'deletes claims')
})

test('undo leaves the OS update of a Machine and its drain as they are', async () => {
  const path = await admin.create('/apis/flotilla.dev/v1/machines', { metadata: { name: 'updated' }, spec: {} })
  const update = (undo: string | null, spec: object) =>
    controllers.patch(path, { metadata: { annotations: { 'flotilla.dev/update-undo': undo } }, spec })
  const taints = [{ key: 'flotilla.dev/drain', effect: 'NoSchedule' }]
  const draining = { unschedulable: true, taints, desiredUpdate: { version: '2.0', allowReboot: true } }
  await admin.patch(path, { metadata: { labels: { rack: 'a' } } })
  await update('cordon', draining)
  await admin.undo(path)
  assert.equal((await admin.get(path)).spec, draining)
  await admin.patch(path, { metadata: { labels: { rack: 'b' } } })
  await update(null, { unschedulable: false, taints: null, desiredUpdate: { version: '3.0', allowReboot: null } })
  await admin.undo(path)
  const { metadata, spec } = await admin.get(path)
  assert.not.ok(metadata.labels?.rack || spec.unschedulable || spec.taints)
  assert.equal(spec.desiredUpdate, { version: '3.0' })
})

test('a server-side apply after an undo does not conflict', async () => {
  const path = `${CONFIG_MAPS}/applied`
  const apply = (a: string) =>
    admin.send('PATCH', `${path}?fieldManager=pipeline`, {
      type: 'application/apply-patch+yaml',
      body: { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'applied' }, data: { a } },
    })
  await apply('1')
  await apply('2')
  await admin.undo(path)
  assert.is((await apply('3')).data.a, '3')
})

test('a Node shows the history of its Machine', async () => {
  const machine = await admin.create('/apis/flotilla.dev/v1/machines', { metadata: { name: 'm1' }, spec: {} })
  await admin.patch('/api/v1/nodes/m1', { spec: { unschedulable: true } })
  for (const path of [machine, '/api/v1/nodes/m1'])
    assert.match((await admin.rows(path))[1] ?? '', 'spec.unschedulable')
  await admin.undo('/api/v1/nodes/m1')
  assert.not.ok((await admin.get(machine)).spec?.unschedulable)
})

test.run()
