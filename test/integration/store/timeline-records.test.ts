/** The timeline's recorder, storage and permissions, on a server without controllers. */

import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createDiagnosisService, type Permissions } from '../../../api-server/diagnosis/diagnosis-service.ts'
import { OnsetTracker } from '../../../api-server/timeline/findings.ts'
import { findGap } from '../../../api-server/timeline/interruptions.ts'
import {
  DAY_MS,
  dayOf,
  FLEET_SCOPE,
  findScope,
  getPage,
  type StoredEntry,
  toTime,
  writePage,
} from '../../../api-server/timeline/pages.ts'
import { queryTimeline } from '../../../api-server/timeline/query.ts'
import { recordProblems } from '../../../api-server/timeline/recorder.ts'
import { MAX_PAGE_ENTRIES, prune, readEntries, saveEntries } from '../../../api-server/timeline/retention.ts'
import { openApi } from '../../../bin/cli/client/api.ts'
import { CONTROLLERS_LEASE } from '../../../crds/group.ts'
import {
  ClusterRoleBinding,
  CronJob,
  EndpointSlice,
  Lease,
  Machine,
  Pod,
  RoleBinding,
  Service,
  Unit,
} from '../../../crds/index.ts'
import { SERVICE_NAME_LABEL } from '../../../crds/kubernetes/well-known-keys.ts'
import type { ApiError } from '../../../lib/client/api-error.ts'
import { renderKubeconfig } from '../../../lib/client/kubeconfig.ts'
import { CONTROL_PLANE, type FleetReport } from '../../../lib/domain/diagnosis/report.ts'
import { TIMELINE_PATH, type TimelineReport } from '../../../lib/domain/timeline/api.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { log } from '../../support/log.ts'
import { until } from '../../support/until.ts'

const test = suite('timeline records')
const ADMIN: Permissions = { canRead: () => true, canSeeServers: true }
const TENANT: Permissions = { canRead: (_, name) => name === 'default', canSeeServers: false }
const RBAC = 'rbac.authorization.k8s.io'
const namespace = 'default'
const since = toTime(0)

async function list({ registry }: TestServer, permissions = ADMIN) {
  return (await queryTimeline(registry, permissions, { since, kind: 'Pod' })).entries
}

async function request({ url: server, pki, dataDir }: TestServer, user: string, query: Record<string, string>) {
  const kubeconfig = join(dataDir, user)
  const pair = await pki.issueClient({ commonName: user })
  writeFileSync(kubeconfig, renderKubeconfig({ server, user, caCertificate: pki.caCertificate, ...pair }))
  const api = openApi({ kubeconfig }, {})
  const { value } = await api.request('GET', TIMELINE_PATH, { query }).finally(() => api.close())
  return (value as TimelineReport).entries
}

function entry(name: string, timeMs: number): StoredEntry {
  const start = toTime(timeMs)
  const object = { kind: 'Pod', namespace, name }
  return { id: start, type: 'Problem', object, start, end: start, reason: 'Crashed', summary: 'crashed' }
}

async function createLostPod({ admin }: TestServer): Promise<void> {
  const patch = (status: object) => ({ type: 'merge', subresource: 'status', body: { status } }) as const
  const lastTransitionTime = toTime(Date.now() - 30_000)
  const ready = { type: 'Ready', status: 'Unknown', reason: 'Lost', message: 'private', lastTransitionTime }
  await admin.create(Machine, { metadata: { name: 'm1' } })
  await admin.patch(Machine, 'm1', patch({ conditions: [ready] }))
  const spec = { nodeName: 'm1', containers: [{ name: 'app', image: 'app' }] }
  await admin.create(Pod, { metadata: { name: 'db' }, spec }, { namespace })
  await admin.patch(Pod, 'db', { namespace, ...patch({ phase: 'Running', reason: 'NodeLost' }) })
}

test('a problem is written once, is ended by another recorder, and is described for each reader', async () => {
  await using server = await startTestServer()
  const { registry, admin } = server
  const binding = (name: string) => ({
    metadata: { name },
    roleRef: { apiGroup: RBAC, kind: 'ClusterRole', name: 'view' } as const,
    subjects: [{ apiGroup: RBAC, kind: 'User', name } as const],
  })
  await admin.create(RoleBinding, binding('tenant'), { namespace })
  await admin.create(ClusterRoleBinding, binding('viewer'))
  await createLostPod(server)
  const deps = { registry, diagnosis: createDiagnosisService(server, registry), log }
  const record = () => recordProblems(deps, new OnsetTracker(registry, Date.now()))
  const readPage = async () => (await registry.store.get(`/timeline/open/${findScope(registry, namespace)}`)).kv
  await record()
  const page = await readPage()
  await record()
  assert.equal(await readPage(), page)

  const causes = async (user: string, query = {}) =>
    (await request(server, user, { since, ...query })).map(({ cause }) => cause)
  await until(async () => (await causes('tenant')).length > 0, { what: 'the aggregated role' })
  assert.equal(await causes('tenant'), ['its machine m1 is not ready'])
  assert.equal(await causes('viewer', { namespace }), ['machine/m1: not ready: private'])
  assert.equal(await causes('stranger'), [])
  assert.is(await causes('viewer', { since: 'today' }).catch((error: ApiError) => error.code), 400)
  const [limited] = await list(server, { ...TENANT, canRead: (kind) => kind.key === Pod.key })
  assert.equal([limited?.reason, limited?.end], ['Unhealthy', undefined])

  await admin.patch(Pod, 'db', {
    namespace,
    type: 'merge',
    subresource: 'status',
    body: { status: { phase: 'Succeeded' } },
  })
  await record()
  assert.ok((await list(server))[0]?.end)
})

test('a tenant does not see an earlier namespace with the same name', async () => {
  await using server = await startTestServer()
  await saveEntries(server.registry.store, `${namespace}/earlier`, [entry('old', Date.now())])
  assert.equal(await list(server, TENANT), [])
  assert.is((await list(server)).length, 1)
})

test('a busy object displaces only its own entries, damage loses one page, and old days expire', async () => {
  await using server = await startTestServer()
  const { store } = server.registry
  const scope = findScope(server.registry, namespace)
  const day = dayOf(Date.now() - DAY_MS)
  const dayMs = Date.parse(day)
  const busy = Array.from({ length: MAX_PAGE_ENTRIES + 10 }, (_, index) => entry('busy', dayMs + 1 + index))
  await saveEntries(store, scope, [entry('early', dayMs - DAY_MS), entry('quiet', dayMs), ...busy])
  const names = async () => (await list(server, TENANT)).map(({ object }) => object.name)
  assert.equal((await names()).slice(0, 4), ['early', 'quiet', 'timeline', 'busy'])
  const { entries, omitted } = await queryTimeline(server.registry, TENANT, { since, limit: 1 })
  assert.equal([entries[0]?.start, omitted], [busy.at(-1)?.start, MAX_PAGE_ENTRIES])

  await store.txn({
    compare: [],
    operations: [{ do: 'put', key: `/timeline/${day}/${scope}`, value: Buffer.from('x') }],
  })
  assert.equal(await names(), ['early', 'timeline'])
  await prune(store, dayMs + 30 * DAY_MS)
  assert.equal(await names(), ['timeline'])
})

test('busy namespaces displace the entries of neither a quiet one nor the machines', async () => {
  await using server = await startTestServer()
  const { store } = server.registry
  const day = dayOf(Date.now())
  const full = Array.from({ length: MAX_PAGE_ENTRIES }, (_, index) => entry('web', Date.parse(day) + index))
  for (let index = 0; index < 10; index++) await saveEntries(store, `busy/${index}`, full)
  await saveEntries(store, FLEET_SCOPE, full)
  await saveEntries(store, 'quiet/0', full.slice(0, 200))
  await prune(store, Date.parse(day))
  const count = async (scope: string) => readEntries(await getPage(store, day, scope)).length
  assert.equal(await Promise.all(['busy/0', 'quiet/0', FLEET_SCOPE].map(count)), [280, 200, MAX_PAGE_ENTRIES])
})

test('a gap begins at the last renewal of a Lease', async () => {
  await using server = await startTestServer()
  const nowMs = Date.now()
  assert.is(findGap(server.registry, nowMs), undefined)
  const spec = { renewTime: toTime(nowMs).replace('Z', '000Z') }
  await server.admin.create(Lease, { metadata: { name: CONTROLLERS_LEASE }, spec }, { namespace })
  assert.is(findGap(server.registry, nowMs + 5_000), undefined)
  assert.is(findGap(server.registry, nowMs + DAY_MS)?.start, toTime(nowMs))
})

test("a tenant finds a run's pod on a lost machine under its CronJob, from the pod's creation on", async () => {
  await using server = await startTestServer()
  const { registry, admin } = server
  await createLostPod(server)
  const spec = { nodeName: 'm1', restartPolicy: 'Never' as const, containers: [{ name: 'app', image: 'app' }] }
  const cronSpec = { schedule: '@yearly', jobTemplate: { spec: { template: { spec } } } }
  await admin.create(CronJob, { metadata: { name: 'report' }, spec: cronSpec }, { namespace })
  const ownerReferences = [
    {
      apiVersion: 'batch/v1',
      kind: 'Job',
      name: `report-${Math.floor(Date.now() / 60_000)}`,
      uid: 'gone',
      controller: true,
    },
  ]
  const pod = await admin.create(Pod, { metadata: { name: 'run', ownerReferences }, spec }, { namespace })
  const status = { conditions: [{ type: 'Ready', status: 'False', reason: 'NodeLost' }] }
  await admin.patch(Pod, 'run', { namespace, type: 'merge', subresource: 'status', body: { status } })
  await admin.delete(Pod, 'run', { namespace })
  const deps = { registry, diagnosis: createDiagnosisService(server, registry), log }
  await recordProblems(deps, new OnsetTracker(registry, Date.now()))
  const { entries } = await queryTimeline(registry, TENANT, { since, kind: 'CronJob' })
  assert.equal(
    entries.filter(({ type }) => type === 'Problem').map(({ cause, start }) => [cause, Date.parse(start)]),
    [['its machine m1 is not ready', Date.parse(pod.metadata.creationTimestamp ?? '')]],
  )
})

test('an outage is over once the object serves', async () => {
  await using server = await startTestServer()
  const servingSince = toTime(Date.now())
  const outage = { ...entry('web', Date.now() - 5_000), end: undefined, isDown: true, servingSince } as const
  await writePage(server.registry.store, { section: dayOf(Date.now()), scope: findScope(server.registry, namespace) }, [
    outage,
  ])
  assert.is((await list(server))[0]?.end, servingSince)
})

test('a unit in a crash loop is down only until its restart', async () => {
  await using server = await startTestServer()
  const name = 'flaky.service'
  await server.admin.create(Unit, {
    metadata: { name },
    spec: { content: '[Service]\nExecStart=/bin/false', machineName: 'm1' },
  })
  const object = { kind: Unit.kind, group: Unit.group, name }
  const cause = { object, reason: 'CrashLoop', message: 'restarted 3m ago, at 03:00', machine: 'm1' }
  const problems = [{ object, summary: 'keeps restarting on m1', cause, isDown: true }]
  const report = { problems, progressing: [] } as unknown as FleetReport
  const observe = () => new OnsetTracker(server.registry, Date.now()).observe(report, Date.now())[0]
  assert.equal([observe()?.isDown, observe()?.description.summary], [true, 'keeps restarting'])
  assert.is(observe()?.description.cause, 'restarted at 03:00')

  const lastTransitionTime = '2026-01-01T00:00:00Z'
  const condition = { status: 'True', reason: 'Running', message: '', observedGeneration: 1, lastTransitionTime }
  const conditions = ['Active', 'Ready'].map((type) => ({ ...condition, type }))
  const status = { observedGeneration: 1, machineName: 'm1', currentState: 'launched', conditions }
  await server.admin.patch(Unit, name, { type: 'merge', subresource: 'status', body: { status } })
  assert.is(observe()?.isDown, undefined)
  const restartMs = Date.parse(lastTransitionTime)
  const tracker = new OnsetTracker(server.registry, restartMs)
  assert.is(tracker.findRecoveryMs({ ...entry(name, 0), ...cause }, restartMs + 15_000), restartMs)
})

test('each unreachable etcd member has its own entry, until there are too many', async () => {
  await using server = await startTestServer()
  const { registry } = server
  const object = { kind: CONTROL_PLANE, name: 'store' }
  const tracker = new OnsetTracker(registry, Date.now())
  for (const name of ['m3', 'm1', 'm2', 'm4']) {
    const related = [{ kind: Machine.kind, name }]
    const cause = { object, reason: 'MemberUnreachable', message: `unreachable: ${name}`, related }
    const report = { problems: [{ object, summary: 'is unhealthy', cause }], progressing: [] } as unknown as FleetReport
    const diagnosis = { ...createDiagnosisService(server, registry), fleet: async () => report }
    await recordProblems({ registry, diagnosis, log }, tracker)
  }
  const { entries } = await queryTimeline(registry, ADMIN, { since, kind: CONTROL_PLANE })
  assert.equal(entries.map(({ cause }) => cause).sort(), [
    'unreachable: m1',
    'unreachable: m2; it later affected other machines',
    'unreachable: m3',
  ])
})

test('a problem is not listed for a time within one of its pauses', async () => {
  await using server = await startTestServer()
  const { registry } = server
  const startMs = Date.now() - 600_000
  const at = (seconds: number): string => toTime(startMs + seconds * 1_000)
  const paused = { ...entry('web', startMs), end: at(240), pauses: [{ start: at(60), end: at(180) }] }
  await saveEntries(registry.store, findScope(registry, namespace), [paused])
  const count = async (from: number, to: number) =>
    (await queryTimeline(registry, ADMIN, { since: at(from), until: at(to), kind: 'Pod' })).entries.length
  assert.equal([await count(50, 70), await count(70, 170), await count(170, 190)], [1, 0, 1])
})

test("a Service's outage ends when it gets the new primary's endpoint, however late that is noticed", async () => {
  await using server = await startTestServer()
  const { registry, admin } = server
  await createLostPod(server)
  const labels = { role: 'master' }
  const conditions = [{ type: 'Ready', status: 'False', reason: 'NodeLost' }]
  await admin.patch(Pod, 'db', { namespace, type: 'merge', body: { metadata: { labels } } })
  await admin.patch(Pod, 'db', { namespace, type: 'merge', subresource: 'status', body: { status: { conditions } } })
  const ports = [{ name: 'sql', port: 5432 }]
  const spec = { selector: labels, publishNotReadyAddresses: true, ports }
  await admin.create(Service, { metadata: { name: 'pg' }, spec }, { namespace })
  const metadata = { name: 'pg', labels: { [SERVICE_NAME_LABEL]: 'pg' } }
  await admin.create(EndpointSlice, { metadata, addressType: 'IPv4', ports, endpoints: [] }, { namespace })
  const deps = { registry, diagnosis: createDiagnosisService(server, registry), log }
  const tracker = new OnsetTracker(registry, Date.now())
  const record = async () => {
    await recordProblems(deps, tracker)
    return (await queryTimeline(registry, ADMIN, { since, kind: 'Service' })).entries.find(({ isDown }) => isDown)
  }
  // The times of writes are whole seconds.
  const passSecond = (fromMs: number) => until(() => Date.now() > fromMs + 1_100, { what: 'the next second' })
  await passSecond(Date.now())
  assert.is((await record())?.end, undefined)

  const changeMs = Date.now()
  const containers = [{ name: 'app', image: 'app' }]
  await admin.create(Pod, { metadata: { name: 'db-1', labels }, spec: { containers } }, { namespace })
  const status = { phase: 'Running', podIP: '10.244.1.2' }
  await admin.patch(Pod, 'db-1', { namespace, type: 'merge', subresource: 'status', body: { status } })
  const slice = await admin.get(EndpointSlice, 'pg', { namespace })
  await admin.update(EndpointSlice, { ...slice, endpoints: [{ addresses: [status.podIP] }] })
  const changedMs = Date.now()
  await passSecond(changedMs)
  const endMs = Date.parse((await record())?.end ?? '')
  assert.ok(endMs >= changeMs && endMs <= changedMs + 1_000, `it ended ${endMs - changedMs} ms after the change`)
})

test('the problem of a held-back machine names the fault, and no deadline', async () => {
  await using server = await startTestServer()
  const { registry, admin } = server
  const now = toTime(Date.now())
  const conditions = [{ type: 'Ready', status: 'True', reason: 'Ready', message: '', lastTransitionTime: now }]
  const failure = { reason: 'PodNetwork', message: 'its probes are lost', failures: 3, failedAt: now }
  const status = { conditions, isolation: { phase: 'HeldBack', until: toTime(Date.now() + 60_000), ...failure } }
  await admin.create(Machine, { metadata: { name: 'm1' } })
  await admin.patch(Machine, 'm1', { type: 'merge', subresource: 'status', body: { status } })
  const deps = { registry, diagnosis: createDiagnosisService(server, registry), log }
  await recordProblems(deps, new OnsetTracker(registry, Date.now()))
  const { entries } = await queryTimeline(registry, ADMIN, { since, kind: 'Machine' })
  const problem = entries.find(({ reason }) => reason === 'MachineFlapping')
  assert.equal([problem?.summary, problem?.cause], ['keeps failing', failure.message])
})

test.run()
