/** Deletions, custom resources, autoscalers and CronJobs that make no progress. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { hashContainers } from '../../../../controllers/workloads/cron-job/failed-run.ts'
import { SCHEDULED } from '../../../../controllers/workloads/cron-job/plan.ts'
import { LAST_FAILED_RUN } from '../../../../crds/keys/workloads.ts'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { claim, deployment, jobSpec, manifest, podSpec } from '../../../support/objects/workload-objects.ts'
import {
  ago,
  assessFirst,
  condition,
  type HealthCase,
  LOST,
  machine,
  ownedBy,
  pod,
  running,
  stored,
  testCases,
  waiting,
} from './fixtures.ts'

const test = suite('stuck objects')

const deleted = (seconds: number, ...finalizers: string[]) => ({ deletionTimestamp: ago(seconds), finalizers })
const HELD = deleted(130, 'example.com/cleanup')
const object = (kind: string, metadata: object, status = {}) =>
  stored(manifest('v1', kind, 'default', {}), status, metadata)
const NAMESPACE = object('Namespace', deleted(130), {
  conditions: [{ type: 'NamespaceFinalizersRemaining', status: 'True', message: 'example.com/cleanup in 1 resource' }],
})
/** Its deadline is still ahead. */
const slowPod = (metadata = {}) => pod(running(600), { metadata: { ...deleted(-300), ...metadata } })
const AVAILABLE = { replicas: 1, updatedReplicas: 1, availableReplicas: 1 }
const WEB = stored(deployment('web'), AVAILABLE)
const FOREGROUND = stored(deployment('web'), AVAILABLE, deleted(130, 'foregroundDeletion'))
const CLAIM_USER = pod(running(600), { isReady: true })
const USES_CLAIM = {
  nodeName: 'm1',
  volumes: [{ name: 'v', persistentVolumeClaim: { claimName: 'data' } }],
  containers: [],
}

const database = (conditions: unknown, spec = {}, metadata = {}) =>
  stored(manifest('example.com/v1', 'Database', 'db', { spec }), { conditions }, metadata)
const unready = (seconds: number, reason = 'DiskFull') => condition('Ready', 'False', seconds, reason)

function autoscaler(type: string, reason: string, message: string, seconds = 600, status = {}): ApiObject {
  const spec = { maxReplicas: 3, scaleTargetRef: { kind: 'Deployment', name: 'web' } }
  const conditions = [
    { ...condition(type, reason === 'ValidMetricFound' ? 'True' : 'False', seconds, reason), message },
  ]
  return stored(manifest('autoscaling/v2', 'HorizontalPodAutoscaler', 'web', { spec }), { conditions, ...status })
}
const noMetric = (message: string, seconds?: number) =>
  autoscaler('ScalingActive', 'FailedGetResourceMetric', message, seconds)
const NO_USAGE = 'no ready replica has reported its cpu usage yet'

function cronJob(spec: object = {}, status: object = {}, metadata: object = {}): ApiObject {
  const defaults = {
    schedule: '* * * * *',
    concurrencyPolicy: 'Forbid',
    jobTemplate: { spec: jobSpec(podSpec('new')) },
  }
  return stored(manifest('batch/v1', 'CronJob', 'c', { spec: { ...defaults, ...spec } }), status, metadata)
}
function run(seconds: number, status: object = { active: 1 }, spec = {}): ApiObject {
  const metadata = {
    ...ownedBy(cronJob()),
    creationTimestamp: ago(seconds),
    annotations: { [SCHEDULED]: ago(seconds) },
  }
  return stored(manifest('batch/v1', 'Job', `c-${seconds}`, { spec: jobSpec(podSpec('old'), spec) }), status, metadata)
}
function recorded(script: string) {
  const containersHash = hashContainers(jobSpec(podSpec(script)) as never)
  const failure = { job: 'c-1', createdAt: ago(600), reason: 'BackoffLimitExceeded', message: '', containersHash }
  return { annotations: { [LAST_FAILED_RUN]: JSON.stringify(failure) } }
}
const STUCK_POD = pod(waiting('ErrImageNeverPull'), { metadata: ownedBy(run(30)) })
const SLOW_SUCCESS = run(3_000, { completionTime: ago(2_400), conditions: [condition('Complete', 'True', 2_400)] })

// biome-ignore format: a table
const CASES: readonly HealthCase[] = [
  ['a ConfigMap with a finalizer', 'StuckTerminating', [object('ConfigMap', HELD)], /kubectl patch configmaps default -n default --type merge -p '{"metadata":{"finalizers":\[\]}}'/],
  ['a finalizer that may still be working', 'progressing', [object('Secret', deleted(5, 'a/b'))], /finalizer a\/b/],
  ['a custom resource with a finalizer', 'StuckTerminating', [database([], {}, HELD)], /patch databases.example.com db/],
  ['a Namespace with such an object', 'StuckTerminating', [NAMESPACE, object('Secret', HELD)], /secret\/default\/default.*example.com\/cleanup.*patch secrets/s],
  ['a Namespace with a slow pod', 'progressing', [NAMESPACE, slowPod()], /waiting for pod\/default\/p/],
  ['a foreground deletion with a slow pod', 'progressing', [FOREGROUND, slowPod(ownedBy(FOREGROUND))]],
  ['an owned object whose owner is healthy', 'StuckTerminating', [object('ConfigMap', { ...HELD, ...ownedBy(WEB) }), WEB]],
  ['a claim that a pod still uses', 'StuckTerminating', [stored(claim('data'), {}, deleted(130, 'kubernetes.io/pvc-protection')), { ...CLAIM_USER, spec: USES_CLAIM }], /pod\/default\/p, which still uses it\n\nflotilla why pod/],

  ['Ready=False', 'DiskFull', [database([unready(40)])], /not ready: DiskFull/],
  ['Ready=False for a moment', 'progressing', [database([unready(5)])], /DiskFull/],
  ['Ready=False while provisioning', 'progressing', [database([unready(300, 'Provisioning')])]],
  ['provisioning that never ends', 'Provisioning', [database([unready(700, 'Provisioning')])]],
  ['Ready=False about an earlier spec', 'progressing', [database([{ ...unready(700), observedGeneration: 1 }], {}, { generation: 2 })]],
  ['Ready=False while suspended', 'healthy', [database([unready(700)], { suspend: true })]],
  ['Ready=False after completion', 'healthy', [database([unready(700), condition('Complete', 'True', 700)])]],
  ['Ready=false without a reason or time', 'NotReady', [database([{ type: 'Ready', status: false }])]],
  ['Stalled=True', 'Stalled', [database([condition('Stalled', 'True', 40)])]],
  ['Ready=True', 'healthy', [database([condition('Ready', 'True', 40), condition('Available', 'False', 40)])], /^is ready/],
  ['conditions of another shape', 'healthy', [database([null, 'Ready', { type: 7 }])]],
  ['conditions that are not a list', 'healthy', [database({ Ready: 'False' })]],
  ['an unavailable APIService', 'MissingEndpoints', [stored(manifest('apiregistration.k8s.io/v1', 'APIService', 'v1.a', {}), { conditions: [condition('Available', 'False', 40, 'MissingEndpoints')] })]],

  ['an autoscaler without a target', 'FailedGetScale', [autoscaler('AbleToScale', 'FailedGetScale', 'not found')]],
  ['an autoscaler whose target may be about to arrive', 'progressing', [autoscaler('AbleToScale', 'FailedGetScale', 'not found', 10)]],
  ['an autoscaler without requests', 'FailedGetResourceMetric', [noMetric('missing request for cpu'), WEB], /kubectl edit deployment web -n default/],
  ['a rollout that may add the requests', 'progressing', [noMetric('missing request for cpu'), stored(deployment('web'), { replicas: 1 })]],
  ['an autoscaler before the first metrics', 'healthy', [noMetric(NO_USAGE, 60), WEB]],
  ['an autoscaler that never gets metrics', 'FailedGetResourceMetric', [noMetric(NO_USAGE), WEB], /flotilla top machines/],
  ['an autoscaler with one unusable metric', 'FailedGetMetric', [autoscaler('ScalingActive', 'ValidMetricFound', 'External', 600, { currentMetrics: [{ type: '' }] })]],
  ['two autoscalers with one target', 'AmbiguousSelector', [autoscaler('ScalingActive', 'AmbiguousSelector', '')]],
  ['an autoscaler of a target at zero', 'healthy', [autoscaler('ScalingActive', 'ScalingDisabled', '')]],

  ['a failed run that has expired', 'BackoffLimitExceeded', [cronJob({}, {}, recorded('new'))], /job\/c-1 failed and has been deleted/],
  ['an expired failure before a success', 'healthy', [cronJob({}, { lastSuccessfulTime: ago(60) }, recorded('new'))]],
  ['an expired failure of an earlier command', 'healthy', [cronJob({}, {}, recorded('old'))]],
  ['a stuck run of a corrected CronJob', 'ErrImageNeverPull', [cronJob(), run(30), STUCK_POD], /blocks all later ones.*kubectl delete job c-30/s],
  ['a stuck run that will be replaced', 'healthy', [cronJob({ concurrencyPolicy: 'Replace' }), run(30), STUCK_POD]],
  ['a run that overlaps the next', 'healthy', [cronJob(), run(90)], /is skipping runs/],
  ['a run that hangs', 'RunBlocked', [cronJob(), run(600)], /job\/c-600 has been active for 10m/],
  ['runs that hang side by side', 'RunHung', [cronJob({ concurrencyPolicy: 'Allow' }), run(600), run(60)], /job\/c-600/],
  ['a slow run beside successful ones', 'healthy', [cronJob({ concurrencyPolicy: 'Allow' }, { lastSuccessfulTime: ago(30) }), run(600)]],
  ['a run that is as slow as usual', 'healthy', [cronJob({}, { lastSuccessfulTime: ago(2_400) }), run(600), SLOW_SUCCESS]],
  ['a long run with a deadline', 'healthy', [cronJob(), run(600, { active: 1 }, { activeDeadlineSeconds: 900 })]],
  ['a long run that blocks nothing', 'healthy', [cronJob({ schedule: '@daily' }), run(600)]],
  ['a starting deadline of zero', 'MissedSchedule', [cronJob({ startingDeadlineSeconds: 0 })]],
]

testCases(test, CASES)

test('a healthy fleet in mid-rollout raises no alarm', async () => {
  const web = stored(deployment('web', podSpec(), { replicas: 2 }), { replicas: 3, updatedReplicas: 1 })
  const metadata = (name: string, more = {}) => ({ ...ownedBy(web), name, uid: name, ...more })
  const { report } = await assessFirst([
    web,
    pod(waiting('ContainerCreating'), { seconds: 20, metadata: metadata('new') }),
    pod(running(600), { metadata: metadata('old', deleted(-20)) }),
    noMetric(NO_USAGE),
    database([unready(90, 'Reconciling')]),
    object('ConfigMap', deleted(20, 'example.com/cleanup')),
    cronJob(),
    run(90),
  ])
  const problems = report.problems.filter(({ cause }) => cause.reason !== 'NoLeader')
  assert.equal(problems, [])
  assert.equal(
    report.progressing.map(({ object }) => object.name),
    ['web', 'db'],
  )
})

test('a stuck Namespace names the finalizer, but not an object that the user may not list', async () => {
  const { text, report } = await assessFirst(
    [NAMESPACE, object('Secret', HELD), database([unready(700)])],
    ['Secret', 'Database'],
  )
  assert.match(text, 'example.com/cleanup')
  assert.not.match(text + JSON.stringify(report.problems), /secret|database/i)
  assert.ok(report.notChecked.includes('Database.example.com'))
})

test('a Namespace that waits for a lost machine points to the pod, and not to its finalizer', async () => {
  const stranded = pod(running(600), { metadata: deleted(130, 'batch.kubernetes.io/job-tracking') })
  const { assessment, text } = await assessFirst([NAMESPACE, stranded, machine(LOST)])
  assert.is(assessment.cause?.reason, 'MachineNotReady')
  assert.match(text, 'flotilla why pod/default/p')
  assert.not.match(text, 'kubectl patch')
})

test('a workload that has lost its pods to the deletion of its namespace is not a problem', async () => {
  const withoutPods = stored(deployment('web'), {
    conditions: [condition('ReplicaFailure', 'True', 120, 'FailedCreate')],
  })
  const { text, report } = await assessFirst([withoutPods, NAMESPACE, slowPod()])
  assert.match(text, /is being deleted with its namespace.*flotilla why namespace\/default/s)
  assert.not(report.problems.some(({ object }) => object.kind === 'Deployment'))
})

test.run()
