/** Where the diagnosis draws the line between healthy, progressing and failed. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { BACKUP_STATUS_ANNOTATION } from '../../../../crds/keys/backups.ts'
import { ONE_OFF_LABEL } from '../../../../crds/keys/compose.ts'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { MANAGED_BY, MANAGED_BY_LABEL, SERVICE_LABEL } from '../../../../crds/kubernetes/compose-labels.ts'
import {
  deployment,
  jobSpec,
  manifest,
  podSpec,
  service,
  serviceUnit,
  workload,
} from '../../../support/objects/workload-objects.ts'
import {
  ago,
  CRASHING,
  condition,
  crashes,
  createTestDiagnoser,
  type HealthCase,
  LOST,
  machine,
  ownedBy,
  pod,
  READY,
  REBOOTING,
  running,
  stored,
  testCases,
  waiting,
} from './fixtures.ts'

const test = suite('health')
const API_SERVICE = stored(
  manifest('v1', 'Service', 'kubernetes', { spec: { clusterIP: '172.30.0.1' } }),
  {},
  { annotations: { 'flotilla.dev/service-cidr': '172.30.0.0/16' } },
)

/** A Deployment in mid-rollout, and a crashing pod of a ReplicaSet with the given script. */
function rollout(script: string, metadata = {}): ApiObject[] {
  const owner = stored(
    deployment('web', podSpec('new')),
    { replicas: 2, updatedReplicas: 1, unavailableReplicas: 1 },
    metadata,
  )
  const set = stored(
    workload('ReplicaSet', 'web-1', podSpec(script), {
      template: { metadata: { labels: { app: 'web' } }, spec: podSpec(script) },
    }),
    {},
    ownedBy(owner),
  )
  return [owner, set, pod(CRASHING, { metadata: ownedBy(set) })]
}

function cronJob(lastSuccessfulTime: string, script = 'run'): ApiObject[] {
  const spec = { schedule: '@daily', jobTemplate: { spec: jobSpec(podSpec(script)) } }
  const owner = stored(manifest('batch/v1', 'CronJob', 'c', { spec }), { lastSuccessfulTime })
  const status = { conditions: [condition('Failed', 'True', 3_000, 'BackoffLimitExceeded')] }
  return [owner, stored(manifest('batch/v1', 'Job', 'c-1', { spec: jobSpec(podSpec('run')) }), status, ownedBy(owner))]
}

function failedComposeJob(label: string): ApiObject[] {
  const status = { conditions: [condition('Failed', 'True', 60, 'BackoffLimitExceeded')] }
  const labels = { [MANAGED_BY_LABEL]: MANAGED_BY, [label]: 'seed' }
  return [stored(manifest('batch/v1', 'Job', 'seed', { spec: jobSpec(podSpec('run')) }), status, { labels })]
}

const settings = (lines: string) => ({ content: `[Service]\n${lines}\n` })
const exited = (exitStatus: number, spec: object = {}) =>
  unit('Exited', { activeState: 'inactive', exitStatus }, 600, spec)
const CLEAN_RESTART = { subState: 'auto-restart', result: 'success', restarts: 2 }

function unit(reason: string, systemd: object, seconds = 600, spec: object = {}): ApiObject {
  const conditions = [condition('Active', reason === 'Running' ? 'True' : 'False', seconds, reason)]
  const object = serviceUnit('u.service', '', { desiredState: 'launched', machineName: 'm1', ...spec })
  return stored(object, { machineName: 'm1', currentState: 'launched', conditions, systemd })
}

const PARTITIONED = { replicas: 3, updateStrategy: { type: 'RollingUpdate', rollingUpdate: { partition: 2 } } }
/** A ReplicaSet of one replica, and its deleted pod on a lost machine. */
function afterLoss(availableReplicas: number) {
  const spec = { replicas: 1, template: { spec: podSpec() } }
  const set = stored(manifest('apps/v1', 'ReplicaSet', 'web-1', { spec }), { replicas: 1, availableReplicas })
  return [set, pod(running(600), { metadata: { ...ownedBy(set), deletionTimestamp: ago(600) } }), machine(LOST)]
}

const SCALED_DOWN = stored(deployment('web', podSpec(), { replicas: 0 }), {})

const daemonSet = (status: object) =>
  stored(workload('DaemonSet', 'web', podSpec(undefined, {}, { nodeSelector: { os: 'Linux' } })), status)
const LOST_PODS = daemonSet({ conditions: [condition('MachinesMatched', 'False', 1, 'NoMatchingMachine')] })

// biome-ignore format: a table
const CASES: readonly HealthCase[] = [
  ['a first crash', 'progressing', [pod({ ...crashes(0), ...waiting('CrashLoopBackOff') }, { seconds: 3 })]],
  ['a crash loop', 'CrashLoopBackOff', [pod(CRASHING)]],
  ['a crash loop, between two crashes', 'CrashLoopBackOff', [pod({ ...crashes(3), ...running(1) }, { isReady: true })]],
  ['a container that has recovered', 'healthy', [pod({ ...crashes(3), ...running(200) }, { isReady: true })]],
  ['a ConfigMap that may be about to arrive', 'progressing', [pod(waiting('CreateContainerConfigError'), { seconds: 2 })]],
  ['a slow image pull', 'progressing', [pod(waiting('ContainerCreating'), { seconds: 300 })]],
  ['a pod that never starts', 'NotStarted', [pod(waiting('ContainerCreating'), { seconds: 700 })]],
  ['a start within its startup probe', 'progressing', [pod(running(600), { spec: { startupProbe: { failureThreshold: 90 } } })]],
  ['a failing readiness probe', 'NotReady', [pod(running(600), { spec: { readinessProbe: {} } })]],
  ['a pod whose finalizer stays', 'StuckTerminating', [pod(running(600), { isReady: true, metadata: { deletionTimestamp: ago(300), finalizers: ['a/b'] } })]],
  ['a pod on a lost machine', 'MachineNotReady', [pod(running(600)), machine(LOST)]],
  ['a workload that has replaced the pod of a lost machine', 'healthy', afterLoss(1)],
  ['a workload that has yet to replace it', 'MachineNotReady', afterLoss(0)],
  ['a pod on a machine that reboots for an update', 'progressing', [pod(running(600)), machine(LOST, REBOOTING)]],
  ['a reboot that never ends', 'MachineNotReady', [machine({ conditions: [condition('Ready', 'Unknown', 3_600)] }, REBOOTING)]],
  ['a machine without Docker', 'healthy', [machine({ conditions: [READY, condition('DockerReady', 'False', 60, 'NoDocker')] })]],
  ['a machine that has lost Docker', 'DockerNotReady', [machine({ conditions: [READY, condition('DockerReady', 'False', 60)] })]],
  ['a network in the Service range', 'ServiceRangeOverlap', [machine({ conditions: [READY], networks: ['172.30.9.0/24'] }), API_SERVICE]],
  ['an accepted overlap', 'healthy', [stored(manifest('flotilla.dev/v1', 'Machine', 'm1', { spec: {} }), { conditions: [READY], networks: ['172.30.9.0/24'] }, { annotations: { 'flotilla.dev/allow-service-range-overlap': 'true' } }), API_SERVICE]],
  ['an overlap that the agent reports', 'ServiceRangeOverlap', [machine({ conditions: [READY, condition('NetworkReady', 'True', 1, 'ServiceRangeOverlap')] })]],
  ['an agent that ignores the Service range', 'ServiceRangeMismatch', [machine({ conditions: [READY, condition('NetworkReady', 'True', 600)] }), API_SERVICE]],
  ['a release that fell back', 'UpdateFellBack', [machine({ conditions: [READY], update: { phase: 'FellBack' } })]],
  ['a halted update', 'UpdateHalted', [stored(manifest('flotilla.dev/v1', 'UpdatePolicy', 'all', { spec: {} }), { haltedReason: 'm1 fell back' })]],
  ['a rollout whose new pod crashes', 'CrashLoopBackOff', rollout('new')],
  ['a rollout that replaces a crashing pod', 'progressing', rollout('old')],
  ['a fix that the controller has not seen', 'progressing', rollout('new', { generation: 2 })],
  ['a partitioned rollout', 'healthy', [stored(workload('StatefulSet', 's', podSpec(), PARTITIONED), { replicas: 3, availableReplicas: 3, updatedReplicas: 1 })]],
  ['a failed run', 'BackoffLimitExceeded', cronJob(ago(7_200))],
  ['a failed Compose task', 'BackoffLimitExceeded', failedComposeJob(SERVICE_LABEL), /run "flotilla compose start seed"/],
  ['a failed one-off container', 'BackoffLimitExceeded', failedComposeJob(ONE_OFF_LABEL), /^(?!.*compose start)/s],
  ['a failed run before a successful one', 'healthy', cronJob(ago(60))],
  ['a failed run of an earlier command', 'healthy', cronJob(ago(7_200), 'fixed')],
  ['a Service that selects nothing', 'NoEndpoints', [stored(service('web'), {})]],
  ['a Service of a Deployment that is scaled to zero', 'healthy', [stored(service('web'), {}), SCALED_DOWN]],
  ['a DaemonSet that never matched a machine', 'healthy', [daemonSet({})]],
  ['a DaemonSet that has lost all its pods', 'NoMatchingMachine', [LOST_PODS]],
  ['a Service of a DaemonSet that matches no machine', 'NoMatchingMachine', [stored(service('web'), {}), daemonSet({})]],
  ['a unit that restarts after errors', 'CrashLoop', [unit('Starting', { subState: 'auto-restart', result: 'exit-code', restarts: 2 })]],
  ['a unit that runs periodically', 'healthy', [unit('Starting', CLEAN_RESTART, 600, settings('RestartSec=1h 30min'))]],
  ['a unit that keeps exiting cleanly', 'CrashLoop', [unit('Starting', CLEAN_RESTART)], /keeps restarting on m1/],
  ['a task that has finished', 'healthy', [exited(0, settings('Restart=no'))]],
  ['a task with an accepted exit code', 'healthy', [exited(1, settings('SuccessExitStatus=1'))]],
  ['a task whose errors are ignored', 'healthy', [exited(2, settings('ExecStart=-/bin/task'))]],
  ['a unit that was terminated', 'Exited', [exited(15)], /killed by SIGTERM/],
  ['a task that retries and has succeeded', 'healthy', [exited(0, settings('Restart=on-failure'))]],
  ['a server that has exited', 'Exited', [exited(0, { ports: [{ port: 80 }] })]],
  ['a unit between two crashes', 'CrashLoop', [unit('Running', { restarts: 5 }, 1)]],
  ['a unit that has recovered', 'healthy', [unit('Running', { restarts: 5 })]],
  ['a unit that is stopping', 'progressing', [unit('Stopped', { activeState: 'deactivating' })]],
]

testCases(test, CASES)

test('a Service without pods names the workload that it selects, and no unrelated pod', async () => {
  const unrelated = pod(running(600), { isReady: true, metadata: { labels: { app: 'billing' } } })
  const [diagnoser, viewer] = createTestDiagnoser([stored(service('web'), {}), LOST_PODS, unrelated])
  const objects = ['Service', 'DaemonSet'].map((kind) => ({ kind, name: 'web' }))
  const [ofService, ofSet] = (await diagnoser.objects(viewer, { objects, detailed: true })).assessments
  assert.equal(ofService?.next, ['flotilla why daemonset/default/web'])
  assert.match(ofSet?.because.join('\n') ?? '', /m1: .*os=Linux/)
})

async function controlPlane(objects: readonly ApiObject[]) {
  const servers = [{ name: 's1', version: '0.3.0', certificates: [] }]
  const [diagnoser, viewer] = createTestDiagnoser(objects, { servers, olderServers: [], storeFailures: [] })
  const { problems, notices } = await diagnoser.fleet(viewer)
  const reasons = problems.map(({ cause }) => cause.reason).filter((reason) => reason !== 'NoLeader')
  return [...reasons, ...notices.map(({ object }) => `notice about ${object.name}`)]
}

test('version skew is a problem only outside the supported upgrade order', async () => {
  const withAgent = (agentVersion: string) => controlPlane([machine({ conditions: [READY], agentVersion })])
  assert.equal(await withAgent('0.3.0'), [])
  assert.equal(await withAgent('0.2.5'), ['notice about versions'])
  for (const version of ['0.1.0', '0.4.0', '1.0.0']) assert.equal(await withAgent(version), ['VersionSkew'])
})

test('a backup is overdue after two intervals', async () => {
  const taken = (seconds: number) => {
    const lastSuccess = { time: ago(seconds), file: 'f', bytes: 1 }
    const status = {
      server: 's1',
      directory: 'd',
      keyFile: 'k',
      intervalSeconds: 3_600,
      retention: 1,
      reportedAt: ago(0),
      lastSuccess,
    }
    const metadata = { namespace: 'kube-system', annotations: { [BACKUP_STATUS_ANNOTATION]: JSON.stringify(status) } }
    return controlPlane([stored(manifest('coordination.k8s.io/v1', 'Lease', 'flotilla-backup-1', {}), {}, metadata)])
  }
  assert.equal([await taken(7_000), await taken(8_000)], [[], ['BackupOverdue']])
})

test('units are counted by state', async () => {
  const stopped = stored(serviceUnit('off.service', '', { desiredState: 'inactive' }), {})
  const [diagnoser, viewer] = createTestDiagnoser([unit('Running', { activeState: 'active' }), stopped])
  assert.equal((await diagnoser.fleet(viewer)).units, { total: 2, byState: { active: 1, 'not wanted': 1 } })
})

test.run()
