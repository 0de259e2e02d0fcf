// deadline: 180 s
/** Every workload controller runs the shared suite against a real API server; the cases of single kinds follow. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { Deployment, Job, PersistentVolumeClaim, Pod, ReplicaSet, StatefulSet } from '../../../crds/kubernetes/index.ts'
import { withPodDefaults } from '../../../crds/kubernetes/pod/pod-defaults.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import {
  type Collector,
  type Harness,
  LABELS,
  SUBJECTS,
  type Subject,
  startCollector,
  startHarness,
  template,
} from '../../suites/workloads/harness.ts'
import { type Define, ownershipSuite } from '../../suites/workloads/ownership.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { registerSimulatedMachine } from '../../support/fakes/simulated-machine.ts'
import { until } from '../../support/until.ts'

const test = suite('workload controllers')
let server: TestServer
let admin: ApiClient
let collector: Collector

test.before(async () => {
  server = await startTestServer()
  admin = server.admin
  await registerSimulatedMachine(admin, 'm1', {})
  collector = await startCollector(admin)
})
test.after(async () => {
  await collector?.stop()
  await server?.[Symbol.asyncDispose]()
})

const define: Define = (subject, title, run) =>
  test(`${subject.kind.kind} ${title}`, async () => {
    const harness = await startHarness(admin, subject, collector)
    try {
      await run(harness)
    } finally {
      await harness[Symbol.asyncDispose]()
    }
  })

for (const subject of Object.values<Subject>(SUBJECTS)) ownershipSuite(define, subject)

async function statusOf(h: Harness, subject: Subject) {
  return ((await h.owner(subject.kind)) as ApiObject).status as { observedGeneration?: number; collisionCount?: number }
}

for (const subject of [SUBJECTS.Deployment, SUBJECTS.StatefulSet, SUBJECTS.DaemonSet] as Subject[]) {
  const [hashed] = subject.dependents

  define(subject, `chooses another hash when a different ${hashed.kind} has the name`, async (h) => {
    const { metadata } = await h.dependent(await h.apply(), hashed)
    await h.orphan()
    await h.remove(hashed, metadata.name)
    const other = { ...SUBJECTS.ReplicaSet.spec({ hostname: 'other' }), replicas: 0 }
    const content = hashed === ReplicaSet ? { spec: other } : { revision: 1, data: { spec: other } }
    await h.create(hashed, { metadata: { name: metadata.name }, ...content })
    assert.is.not((await h.dependent(await h.apply(), hashed)).metadata.name, metadata.name)
    assert.is((await statusOf(h, subject)).collisionCount, 1)
  })

  define(subject, 'does not roll when pod-only defaults leave or enter its template', async (h) => {
    const container = {
      name: 'main',
      image: 'one:1',
      resources: { limits: { cpu: '1' } },
      ports: [{ containerPort: 80 }],
    }
    const podSpec = { hostNetwork: true, containers: [container] }
    const withDefaults = withPodDefaults(template(podSpec))
    const owner = await h.apply({ ...subject.spec(), template: withDefaults })
    const before = await Promise.all(subject.dependents.map((kind) => h.dependent(owner, kind)))
    const expectNoRollout = async (generation: number): Promise<void> => {
      const isObserved = async () => (await statusOf(h, subject)).observedGeneration === generation
      await until(isObserved, { what: `generation ${generation} is observed` })
      const after = (await Promise.all(subject.dependents.map(h.list))).flat() as ApiObject[]
      assert.equal(
        after.map(({ metadata }) => metadata.uid),
        before.map(({ metadata }) => metadata.uid),
      )
    }
    // An update would keep the stored defaults; a recreated workload starts without them.
    await h.orphan()
    await h.apply(subject.spec(podSpec))
    await expectNoRollout(1)
    await h.patch(subject.kind, 'web', { spec: { template: withDefaults } })
    await expectNoRollout(2)
  })
}

define(
  SUBJECTS.Deployment,
  'continues the revisions of an adopted ReplicaSet and, to recreate, waits for its pods',
  async (h) => {
    const REVISION = 'deployment.kubernetes.io/revision'
    const metadata = { name: 'old', labels: LABELS, annotations: { [REVISION]: String(2n ** 60n) } }
    const { uid } = (await h.create(ReplicaSet, { metadata, spec: SUBJECTS.ReplicaSet.spec({ hostname: 'old' }) }))
      .metadata
    const ownerReferences = [{ apiVersion: 'apps/v1', kind: 'ReplicaSet', name: 'old', uid, controller: true }]
    await h.create(Pod, { metadata: { name: 'old', ownerReferences }, spec: template().spec })
    await h.apply({ ...SUBJECTS.Deployment.spec(), strategy: { type: 'Recreate' } })
    const sizes = async () => (await h.list(ReplicaSet)).map(({ spec }) => spec.replicas).join()
    await until(async () => (await statusOf(h, SUBJECTS.Deployment)).observedGeneration, { what: 'it has settled' })
    assert.is((await h.owner(Deployment)).metadata.annotations?.[REVISION], String(2n ** 60n + 1n))
    assert.is(await sizes(), '0,0')
    await h.remove(Pod, 'old')
    await until(async () => (await sizes()) === '0,1', { what: 'the new ReplicaSet is scaled up' })
  },
)

define(SUBJECTS.ReplicaSet, 'reports rejected pods in an Event and a condition', async (h) => {
  await h.apply({ ...SUBJECTS.ReplicaSet.spec({ priorityClassName: 'missing' }), replicas: 200 })
  assert.match((await h.warning('FailedCreate')).message ?? '', 'missing')
  const condition = async () => (await h.owner(ReplicaSet)).status?.conditions?.[0]
  assert.is((await until(condition, { what: 'ReplicaFailure' })).reason, 'FailedCreate')
  assert.ok(h.control.creates < 200, 'the batch stops at the first rejection')
  await h.patch(ReplicaSet, 'web', { spec: { replicas: 1, template: { spec: { priorityClassName: null } } } })
  await until(async () => (await condition()) === undefined, { what: 'the condition is removed' })
})

define(SUBJECTS.StatefulSet, 'keeps its claims through --cascade=orphan and owns them again', async (h) => {
  const claim = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } }
  const spec = {
    ...SUBJECTS.StatefulSet.spec(),
    volumeClaimTemplates: [{ metadata: { name: 'data' }, spec: claim }],
    persistentVolumeClaimRetentionPolicy: { whenDeleted: 'Delete' },
  }
  const before = await h.dependent(await h.apply(spec), PersistentVolumeClaim)
  const resume = h.delayWatch(StatefulSet)
  await h.orphan()
  resume()
  assert.is((await h.dependent(await h.apply(spec), PersistentVolumeClaim)).metadata.uid, before.metadata.uid)
})

define(SUBJECTS.StatefulSet, 'adopts a failed orphan in order to replace it', async (h) => {
  const failed = await h.create(Pod, { ...template(), metadata: { name: 'web-0', labels: LABELS } })
  await h.patch(Pod, 'web-0', { status: { phase: 'Failed' } })
  await h.dependent(await h.apply(), Pod, failed)
})

define(SUBJECTS.Job, 'counts an adopted pod once', async (h) => {
  await h.create(Pod, { ...template({ restartPolicy: 'Never' }), metadata: { name: 'orphan', labels: LABELS } })
  const owner = await h.apply({ ...SUBJECTS.Job.spec({}), completions: 2 })
  assert.is((await h.dependent(owner, Pod)).metadata.name, 'orphan')
  await h.patch(Pod, 'orphan', { status: { phase: 'Succeeded' } })
  await until(async () => (await h.owner(Job)).status?.succeeded === 1, { what: 'the pod is counted' })
  await h.patch(Pod, 'orphan', { metadata: { ownerReferences: null } })
  await until(async () => (await h.controlledBy(owner, Pod)).length === 2, { what: 'it is adopted again' })
  await h.patch(Job, 'web', { spec: { suspend: true } })
  const status = await until(async () => [(await h.owner(Job)).status].find((each) => each?.conditions?.length), {
    what: 'a later status',
  })
  assert.equal([status.succeeded, status.uncountedTerminatedPods, status.conditions?.[0]?.type], [1, {}, 'Suspended'])
})

define(SUBJECTS.DaemonSet, 'deletes its pod when the machine loses the label', async (h) => {
  const label = (disk: string | null) =>
    admin.patch(Machine, 'm1', { type: 'merge', body: { metadata: { labels: { disk } } } })
  await label('ssd')
  await h.dependent(await h.apply(SUBJECTS.DaemonSet.spec({ nodeSelector: { disk: 'ssd' } })), Pod)
  await label(null)
  await until(async () => (await h.list(Pod)).length === 0, { what: 'the pod is deleted' })
})

test.run()
