/** `flotilla status`, `flotilla why`, the diagnosis API and its metric, with controllers and a machine without an agent. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { openApi } from '../../../bin/cli/client/api.ts'
import { MACHINE_LEASES } from '../../../crds/group.ts'
import { Event, Lease, Machine, Pod } from '../../../crds/index.ts'
import type { ApiError } from '../../../lib/client/api-error.ts'
import { renderKubeconfig } from '../../../lib/client/kubeconfig.ts'
import { DIAGNOSIS_PATH, type FleetReport, formatRef, type ObjectReport } from '../../../lib/domain/diagnosis/report.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { machine } from '../../support/objects/objects.ts'
import { deployment, inNamespace, listOf, manifest, podSpec, service } from '../../support/objects/workload-objects.ts'
import { tolerateSlowHost } from '../../support/processes/slow-host.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

// A late renewal or release of the leader lease would change the report.
tolerateSlowHost()

const test = suite('diagnosis')
const RBAC = 'rbac.authorization.k8s.io'
let fleet: ControlPlane
/** May view only the namespace `team`. */
let viewer: string

const flotilla = (args: string, kubeconfig = fleet.kubeconfig, stdin = '') =>
  runCommand(args.split(' '), { kubeconfig, stdin })
const report = async (kubeconfig?: string) => JSON.parse((await flotilla('status -o json', kubeconfig)).stdout)
const namesIn = ({ problems }: FleetReport) => problems.map(({ object }) => formatRef(object))

async function withApi<T>(kubeconfig: string, use: (api: ReturnType<typeof openApi>) => Promise<T>): Promise<T> {
  const api = openApi({ kubeconfig }, {})
  return await use(api).finally(() => api.close())
}

async function registerMachine(): Promise<void> {
  const metadata = { name: 'm1' }
  const spec = { holderIdentity: 'm1', leaseDurationSeconds: 300 }
  await fleet.admin.create(Lease, { metadata, spec }, { namespace: MACHINE_LEASES })
  await fleet.admin.create(Machine, { metadata })
  await fleet.admin.patch(Machine, 'm1', {
    type: 'merge',
    subresource: 'status',
    body: { status: machine('m1').status },
  })
}

/** Reports a crash loop in the agent's place, for each pod of the namespace. */
async function crash(namespace: string): Promise<void> {
  const listed = async () => (await fleet.admin.list(Pod, { namespace })).items
  await until(async () => (await listed()).length === 2, { what: `the pods of ${namespace}` })
  const state = { waiting: { reason: 'CrashLoopBackOff' } }
  const container = { name: 'app', image: 'i', imageID: '', ready: false, restartCount: 3, state }
  const status = { phase: 'Running', containerStatuses: [{ ...container, lastState: { terminated: { exitCode: 7 } } }] }
  for (const { metadata } of await listed())
    await fleet.admin.patch(Pod, metadata.name, { namespace, type: 'merge', subresource: 'status', body: { status } })
}

async function setUp(): Promise<void> {
  fleet = await startControlPlane()
  await registerMachine()
  await until(async () => (await flotilla('status --check')).code === 0, { what: 'a healthy fleet' })
  const shop = deployment('shop', podSpec(undefined, {}, { nodeName: 'm1' }), { replicas: 2 })
  const binding = manifest(`${RBAC}/v1`, 'RoleBinding', 'view', {
    roleRef: { apiGroup: RBAC, kind: 'ClusterRole', name: 'view' },
    subjects: [{ apiGroup: RBAC, kind: 'User', name: 'ann' }],
  })
  const objects = [
    shop,
    manifest('v1', 'Namespace', 'team', {}),
    ...[shop, service('shop'), binding].map((one) => inNamespace('team', one)),
  ]
  assert.is((await flotilla('apply -f -', fleet.kubeconfig, listOf(objects))).stderr, '')
  await Promise.all([crash('default'), crash('team')])
  const { url: server, pki } = fleet
  viewer = join(tempDir(), 'kubeconfig')
  const pair = await pki.issueClient({ commonName: 'ann' })
  writeFileSync(viewer, renderKubeconfig({ server, user: 'ann', caCertificate: pki.caCertificate, ...pair }))
  await until(async () => (await report()).problems.length === 3, { what: 'the problems' })
}

test.before(setUp)
test.after(() => fleet[Symbol.asyncDispose]())

test('status groups pods by their Deployment, and only --check fails', async () => {
  const { code, stdout } = await flotilla('status')
  assert.is(code, 0)
  assert.match(stdout, /^deployment\/team\/shop has 0 of 2 pods available\n {2}pod\/team\/shop-\S+ on m1: .*code 7/m)
  assert.match(stdout, '\nDown      deployment/default/shop, deployment/team/shop, service/team/shop\n')
  assert.match(stdout, '  down: service/team/shop\n  flotilla why deployment/team/shop\n')
  assert.is((await flotilla('status --check')).code, 1)
  const { problems, trouble } = await report()
  assert.equal([problems[0].affected, problems[0].cause.exitCode], [2, 7])
  assert.equal(Object.keys(trouble[0]), ['object', 'text', 'command', 'look'])
  assert.is(trouble[0].look, trouble[0].command)
})

test('status and why accept any kind of workload', async () => {
  const status = await flotilla('status deploy/team/shop')
  assert.is(status.code, 3)
  assert.match(status.stdout, /\nNAME .*\nshop-.*CrashLoopBackOff/)
  assert.equal(
    [(await flotilla('status --check deploy/shop')).code, (await flotilla('status --check ma/m1')).code],
    [1, 0],
  )
  assert.match((await flotilla('why deployment/shop')).stdout, /\nCause\n {2}pod\/default\/shop-.*exited with code 7/)
  assert.is(JSON.parse((await flotilla('why service/team/shop -o json')).stdout).cause.reason, 'CrashLoopBackOff')
  assert.match((await flotilla('why namespace/team')).stdout, /^namespace\/team exists/)
  assert.match((await flotilla('why controlplane/leader')).stdout, /^controlplane\/leader is test/)
  assert.match((await flotilla('why controlplane/weather')).stderr, /checks that you may see: store, leader, disk/)
  assert.match((await flotilla('why deployment/none')).stderr, /"none" not found/)
})

test('a user sees only what they may read', async () => {
  const own = await report(viewer)
  assert.equal(namesIn(own), ['deployment/team/shop', 'service/team/shop'])
  assert.equal([own.machines.total, own.counts.Pod], [0, 2])
  assert.ok(['ControlPlane', 'Machine', 'Deployment'].every((kind) => own.notChecked.includes(kind)))
  assert.match((await flotilla('why deployment/team/shop', viewer)).stdout, 'exited with code 7')
  const objects = ['shop', 'none'].map((name) => ({ kind: 'Deployment', namespace: 'default', name }))
  const body = { objects: [...objects, { kind: 'ControlPlane', name: 'disk' }] }
  const { value } = await withApi(viewer, (api) => api.request('POST', DIAGNOSIS_PATH, { body }))
  assert.equal(
    (value as ObjectReport).assessments.map(({ cause }) => cause?.reason),
    ['Forbidden', 'Forbidden', 'NotFound'],
  )
})

test('why names the namespaces that have a missing object, to users who may list them', async () => {
  const settings = (name: string) => manifest('v1', 'ConfigMap', name, {})
  const objects = [
    inNamespace('team', settings('once')),
    ...['team', 'kube-public'].map((namespace) => inNamespace(namespace, settings('twice'))),
    inNamespace('kube-public', settings('hidden')),
  ]
  assert.is((await flotilla('apply -f -', fleet.kubeconfig, listOf(objects))).code, 0)
  const errorOf = async (args: string, kubeconfig?: string) => {
    const { code, stdout, stderr } = await flotilla(`why ${args}`, kubeconfig)
    assert.equal([code, stdout], [1, ''])
    return stderr
  }
  assert.match(await errorOf('cm/once'), '"once" not found in the namespace default; it exists in team: add -n team\n')
  assert.match(await errorOf('cm/twice'), 'it exists in kube-public, team: add -n NAMESPACE\n')
  assert.match(await errorOf('cm/none'), /"none" not found in the namespace default\n$/)
  for (const args of ['cm/once -n default', 'cm/default/once', 'machine/once'])
    assert.match(await errorOf(args), /"once" not found\n$/)

  const { url: server, pki } = fleet
  const tenant = join(tempDir(), 'kubeconfig')
  const credentials = {
    user: 'ann',
    caCertificate: pki.caCertificate,
    ...(await pki.issueClient({ commonName: 'ann' })),
  }
  writeFileSync(tenant, renderKubeconfig({ server, namespace: 'team', ...credentials }))
  assert.is(
    await errorOf('cm/hidden', tenant),
    'Error from server (NotFound): configmaps "hidden" not found in the namespace team; if it is in another one, add -n NAMESPACE\n',
  )
})

test('a user who may read nothing gets an error instead of a healthy report', async () => {
  const { url: server, pki } = fleet
  const [kubeconfig, pair] = [join(tempDir(), 'kubeconfig'), await pki.issueClient({ commonName: 'nobody' })]
  writeFileSync(kubeconfig, renderKubeconfig({ server, user: 'nobody', caCertificate: pki.caCertificate, ...pair }))
  const { code, stderr } = await flotilla('status --check', kubeconfig)
  assert.is(code, 1)
  assert.match(stderr, 'nothing was checked')
})

test('invalid and anonymous diagnosis requests are rejected', async () => {
  const codeOf = (kubeconfig: string, method: 'GET' | 'POST' | 'PUT', options: object = {}) =>
    withApi(kubeconfig, (api) => api.request(method, DIAGNOSIS_PATH, options)).catch((error: ApiError) => error.code)
  assert.is(await codeOf(viewer, 'POST', { body: { objects: [{ kind: 'Pod' }] } }), 400)
  assert.is(await codeOf(viewer, 'GET', { query: { limit: '-1' } }), 400)
  assert.is(await codeOf(viewer, 'PUT', { body: {} }), 405)
  const anonymous = join(tempDir(), 'kubeconfig')
  const { url: server, pki } = fleet
  writeFileSync(anonymous, renderKubeconfig({ server, user: 'none', caCertificate: pki.caCertificate, token: '' }))
  assert.is(await codeOf(anonymous, 'GET'), 401)
})

test('the metric counts the problems by kind', async () => {
  const text = await withApi(fleet.kubeconfig, async (api) => {
    const chunks: Uint8Array[] = []
    for await (const chunk of await api.stream('/metrics', { silenceMs: 0 })) chunks.push(chunk)
    return Buffer.concat(chunks).toString()
  })
  for (const sample of ['{kind="Deployment"} 2', '{kind="Service"} 1', '{kind="Unit"} 0'])
    assert.match(text, `\nflotilla_problems${sample}\n`)
})

test('deleting a machine names the claims whose only copy it stores, to users who may list copies', async () => {
  const spec = {
    capacity: { storage: '1Gi' },
    accessModes: ['ReadWriteOnce'],
    claimRef: { namespace: 'default', name: 'orders' },
    local: { path: '/srv/orders' },
    nodeAffinity: {
      required: { nodeSelectorTerms: [{ matchFields: [{ key: 'metadata.name', operator: 'In', values: ['m1'] }] }] },
    },
  }
  const objects = [
    manifest('v1', 'PersistentVolume', 'disk', { spec }),
    manifest('v1', 'PersistentVolumeClaim', 'orders', {
      spec: { accessModes: spec.accessModes, storageClassName: '', resources: { requests: spec.capacity } },
    }),
    manifest(`${RBAC}/v1`, 'ClusterRole', 'remover', {
      rules: [{ apiGroups: [''], resources: ['nodes'], verbs: ['delete'] }],
    }),
    manifest(`${RBAC}/v1`, 'ClusterRoleBinding', 'remover', {
      roleRef: { apiGroup: RBAC, kind: 'ClusterRole', name: 'remover' },
      subjects: [{ apiGroup: RBAC, kind: 'User', name: 'ann' }],
    }),
  ]
  assert.is((await flotilla('apply -f -', fleet.kubeconfig, listOf(objects))).code, 0)
  const warningsFor = (kubeconfig: string) =>
    withApi(kubeconfig, async (api) =>
      (await api.request('DELETE', '/api/v1/nodes/m1', { query: { dryRun: 'All' } })).warnings.join(),
    )
  const expected = 'm1 stores the only copy of claim default/orders'
  await until(async () => (await warningsFor(fleet.kubeconfig)).includes(expected), { what: expected })
  const restricted = await until(() => warningsFor(viewer), { what: 'the binding to take effect' })
  assert.match(restricted, 'which you may not list')
  assert.not.match(restricted, 'orders')
})

test('evictions add up across restarts of the controllers, and their pods are collected', async () => {
  await using plane = await startControlPlane()
  const { admin, kubeconfig } = plane
  const namespace = 'default'
  const listPods = async (phase: string) =>
    (await admin.list(Pod, { namespace })).items.filter(({ status }) => status?.phase === phase)
  const countFailures = async () =>
    (await admin.list(Event, { namespace })).items.find(({ reason }) => reason === 'InstanceFailed')?.count
  const gated = podSpec(undefined, {}, { schedulingGates: [{ name: 'example.com/hold' }] })
  await flotilla('apply -f -', kubeconfig, listOf([deployment('cache', gated)]))
  for (const count of [1, 2, 3, 4]) {
    const { metadata } = await until(async () => (await listPods('Pending'))[0], { what: 'a new pod' })
    const lastTransitionTime = new Date(Date.now() - (5 - count) * 120_000).toISOString()
    const status = {
      phase: 'Failed',
      reason: 'Evicted',
      message: 'full',
      conditions: [{ type: 'Ready', status: 'False', lastTransitionTime }],
    }
    await admin.patch(Pod, metadata.name, { namespace, type: 'merge', subresource: 'status', body: { status } })
    await until(async () => (await countFailures()) === count, { what: `failure ${count}` })
    if (count !== 2) continue
    await plane.stopControllers()
    assert.is((await flotilla('status --check', kubeconfig)).code, 1)
    plane.startControllers()
  }
  await until(async () => (await listPods('Failed')).length === 3, { what: 'the oldest pod to be collected' })
  await until(async () => (await flotilla('status', kubeconfig)).stdout.includes('has failed 4 times'), {
    what: 'the problem',
  })
})

test.run()
