import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { backendOfPod } from '../../../../controllers/endpoint-slices/backends.ts'
import { createFaultPlanner, type FaultSources } from '../../../../controllers/machine-lifecycle/faults/index.ts'
import type { Pod, Service } from '../../../../crds/kubernetes/index.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import type { Unit } from '../../../../crds/unit/unit.ts'
import { createFakeClock } from '../../../support/fakes/fake-clock.ts'
import { machine, unit, withFault } from '../../../support/objects/objects.ts'

const test = suite('workloads of a machine with a failed disk or Docker')

const TIME = '2026-01-01T00:00:00Z'
const RUNNING = { podIP: '10.244.1.2', containerStatuses: [{ state: { running: {} } }] }
const READY = { ...RUNNING, conditions: [{ type: 'Ready', status: 'True' }] }
const LOST = { ...RUNNING, conditions: [{ type: 'Ready', status: 'False', reason: 'ContainersLost' }] }
const DELETED = { deletionTimestamp: TIME, deletionGracePeriodSeconds: 10 }
const STATEFUL = '[Service]\nExecStart=/bin/true\nStateDirectory=db\n'

function pod(kind: string | undefined, status: object, spec: object = {}, metadata: object = {}): Pod {
  const ownerReferences = kind ? [{ kind, name: 'web-1', uid: 'owner', controller: true }] : []
  return {
    kind: 'Pod',
    metadata: { name: 'web', namespace: 'default', uid: 'web', creationTimestamp: TIME, ownerReferences, ...metadata },
    spec: { nodeName: 'm1', containers: [], ...spec },
    status,
  } as unknown as Pod
}

function heldUnit(reason: 'Running' | 'Failed' | 'Completed', spec: Partial<Unit['spec']> = {}): Unit {
  const status = reason === 'Running' ? 'True' : 'False'
  const active = { type: 'Active', status, reason, message: '', lastTransitionTime: TIME } as const
  return unit('a.service', {
    spec: { machineName: 'm1', ...spec },
    status: { machineName: 'm1', conditions: [active] },
  })
}

const claim = (claimName: string) => ({ volumes: [{ name: 'v', persistentVolumeClaim: { claimName } }] })
const hostPath = (readOnly: boolean) => ({
  volumes: [{ name: 'v', hostPath: { path: '/srv' } }],
  containers: [{ volumeMounts: [{ name: 'v', readOnly }] }],
})

function fleet(faulty: number, fault: 'disk' | 'docker' = 'disk'): Machine[] {
  return ['m1', 'm2', 'm3'].map((name, index) => (index < faulty ? withFault(machine(name), fault) : machine(name)))
}

/** The first action within five minutes, and its time. */
async function firstAction(workload: Pod | Unit, machinesAt: (seconds: number) => Machine[]): Promise<string> {
  const ofKind = (kind: string) => ({ inGroup: () => (workload.kind === kind ? [workload] : []) })
  const sources = {
    pods: ofKind('Pod'),
    units: ofKind('Unit'),
    claims: new Map<string, object>([
      ['default/nfs', { spec: { volumeName: 'nfs' } }],
      ['default/local', { spec: { volumeName: 'local' } }],
      ['default/exclusive', { spec: { volumeName: 'nfs', accessModes: ['ReadWriteOncePod'] } }],
    ]),
    volumes: new Map<string, object>([
      ['nfs', { metadata: {}, spec: { nfs: {} } }],
      ['local', { metadata: {}, spec: { nodeAffinity: { required: { nodeSelectorTerms: [] } } } }],
    ]),
    deployments: new Map([['default/web', { spec: { strategy: { type: 'Recreate' } } }]]),
    events: { record: () => {} },
  }
  const clock = createFakeClock()
  const plan = createFaultPlanner(sources as unknown as FaultSources, clock)
  for (let seconds = 0; seconds <= 300; seconds += 10) {
    const { actions, ofPods } = plan(machinesAt(seconds))
    const [action] = [...actions, ...ofPods]
    if (action) return `${action.do === 'release' && action.keepsHolder ? 'unbind' : action.do} at ${seconds} s`
    await clock.advance(10_000)
  }
  return 'stays'
}

const RECREATED = { ...DELETED, labels: { 'pod-template-hash': '1' } }
const rows: readonly (readonly [string, Pod | Unit, string])[] = [
  ['a ready pod', pod('ReplicaSet', READY), 'stays'],
  ['a pod that lost its containers', pod('ReplicaSet', LOST), 'replace at 30 s'],
  ['a pod that never started', pod('Job', {}, { restartPolicy: 'Never' }), 'replace at 30 s'],
  ['a pod that may have succeeded', pod('Job', LOST, { restartPolicy: 'Never' }), 'replace at 300 s'],
  ['an unready replica', pod('ReplicaSet', RUNNING), 'replace at 120 s'],
  ["a Job's unready pod", pod('Job', RUNNING), 'stays'],
  ['a bare pod', pod(undefined, LOST), 'stays'],
  ["a DaemonSet's pod", pod('DaemonSet', LOST), 'stays'],
  ['a pod with a local claim', pod('StatefulSet', LOST, claim('local')), 'stays'],
  ['a pod with an NFS claim', pod('StatefulSet', LOST, claim('nfs')), 'replace at 30 s'],
  ['a pod that writes to a host path', pod('ReplicaSet', LOST, hostPath(false)), 'stays'],
  ['a pod that reads a host path', pod('ReplicaSet', LOST, hostPath(true)), 'replace at 30 s'],
  ['a pod bound despite the fault', pod('ReplicaSet', {}, {}, { creationTimestamp: '2026-01-01T00:00:30Z' }), 'stays'],
  ['a terminating replica', pod('ReplicaSet', READY, {}, DELETED), 'remove at 40 s'],
  ['a terminating replica with an exclusive claim', pod('ReplicaSet', READY, claim('exclusive'), DELETED), 'stays'],
  ['a terminating pod of a Recreate Deployment', pod('ReplicaSet', READY, {}, RECREATED), 'stays'],
  ['a terminating member of a StatefulSet', pod('StatefulSet', READY, {}, DELETED), 'stays'],
  ['a deleted member that has stopped', pod('StatefulSet', { phase: 'Failed' }, {}, DELETED), 'remove at 10 s'],
  ['a running unit', heldUnit('Running'), 'stays'],
  ['a completed unit', heldUnit('Completed'), 'stays'],
  ['a failed unit', heldUnit('Failed'), 'release at 30 s'],
  ['a failed exclusive unit', heldUnit('Failed', { failover: 'exclusive' }), 'unbind at 30 s'],
  ['a failed unit without failover', heldUnit('Failed', { failover: 'none' }), 'stays'],
  ['a failed unit with state', heldUnit('Failed', { content: STATEFUL }), 'stays'],
  ['a drained unit', heldUnit('Running', { machineName: 'm2' }), 'release at 30 s'],
  ['a drained exclusive unit', heldUnit('Running', { machineName: 'm2', failover: 'exclusive' }), 'stays'],
]

for (const [title, workload, expected] of rows)
  test(`${title}: ${expected}`, async () => assert.is(await firstAction(workload, () => fleet(1)), expected))

test('a failed Docker moves pods, but no units', async () => {
  assert.is(await firstAction(pod('ReplicaSet', LOST), () => fleet(1, 'docker')), 'replace at 30 s')
  assert.is(await firstAction(heldUnit('Failed'), () => fleet(1, 'docker')), 'stays')
})

test('repeated short faults move nothing', async () => {
  assert.is(await firstAction(pod('ReplicaSet', {}), (seconds) => fleet(seconds % 30 === 0 ? 0 : 1, 'docker')), 'stays')
})

test('a fault on most machines moves nothing, and the last one to recover gets a new grace period', async () => {
  assert.is(await firstAction(heldUnit('Failed'), () => fleet(2)), 'stays')
  assert.is(await firstAction(pod('ReplicaSet', LOST), (seconds) => fleet(seconds < 200 ? 3 : 1)), 'replace at 230 s')
})

test('a pod that lost its containers leaves a Service that publishes unready addresses', () => {
  const service = { metadata: { name: 'web' }, spec: { publishNotReadyAddresses: true } } as Service
  assert.ok(backendOfPod(service, pod('ReplicaSet', RUNNING)))
  assert.is(backendOfPod(service, pod('ReplicaSet', LOST)), undefined)
})

test.run()
