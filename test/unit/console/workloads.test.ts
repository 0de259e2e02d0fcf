import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type ContainerStatus, containerState, stateOfPod } from '../../../bin/console/page/workloads/containers.ts'
import { progressOf, selectorText, type Workload } from '../../../bin/console/page/workloads/workloads.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'

const test = suite('workloads')

const buildWorkload = (kind: string, spec: Workload['spec'], status: Workload['status'] = {}): Workload => ({
  apiVersion: 'apps/v1',
  kind,
  spec,
  status,
  metadata: { name: 'web' },
})

test('progress counts updated pods during a rollout, and ready pods otherwise', () => {
  const pods = (replicas: number, updatedReplicas: number, readyReplicas: number) => ({
    replicas,
    updatedReplicas,
    readyReplicas,
  })
  const partitioned = { replicas: 3, updateStrategy: { rollingUpdate: { partition: 2 } } }
  const daemons = { desiredNumberScheduled: 5, currentNumberScheduled: 5, updatedNumberScheduled: 5, numberReady: 4 }
  const cases: readonly (readonly [Workload, string])[] = [
    [buildWorkload('Deployment', { replicas: 3 }, pods(3, 3, 3)), 'ready: 3 of 3 ready'],
    [buildWorkload('Deployment', { replicas: 3 }, pods(4, 1, 3)), 'updating: 1 of 3 updated'],
    [buildWorkload('Deployment', { replicas: 1 }, pods(2, 1, 1)), 'updating: 1 of 1 updated'],
    [buildWorkload('Deployment', { replicas: 3, paused: true }, pods(4, 1, 3)), 'paused: 1 of 3 updated'],
    [buildWorkload('Deployment', { replicas: 3 }), 'not ready: 0 of 3 ready'],
    [buildWorkload('Deployment', { replicas: 0 }), 'stopped: 0 of 0 ready'],
    [buildWorkload('StatefulSet', partitioned, pods(3, 1, 3)), 'ready: 3 of 3 ready'],
    [
      buildWorkload('StatefulSet', { replicas: 3, updateStrategy: { type: 'OnDelete' } }, pods(3, 0, 3)),
      'ready: 3 of 3 ready',
    ],
    [buildWorkload('ReplicaSet', { replicas: 2 }, { replicas: 2, readyReplicas: 2 }), 'ready: 2 of 2 ready'],
    [buildWorkload('DaemonSet', {}, daemons), 'not ready: 4 of 5 ready'],
    [buildWorkload('Job', { completions: 2 }, { succeeded: 1 }), 'running: 1 of 2 done'],
    [buildWorkload('Job', {}, { conditions: [{ type: 'Failed', status: 'True' }] }), 'failed: 0 of 1 done'],
    [buildWorkload('CronJob', { schedule: '@daily', suspend: true }), 'suspended: @daily'],
  ]
  for (const [workload, expected] of cases) {
    const { state, text } = progressOf(workload)
    assert.is(`${state.label}: ${text}`, expected)
  }
})

test('a selector is formatted as a label query', () => {
  const matchExpressions = [
    { key: 'tier', operator: 'In', values: ['a', 'b'] },
    { key: 'old', operator: 'DoesNotExist' },
  ] as const
  assert.is(selectorText({ matchLabels: { app: 'web' }, matchExpressions }), 'app=web,tier in (a,b),!old')
})

test("a container's state comes from its status", () => {
  const cases: readonly (readonly [ContainerStatus['state'], boolean, string, string])[] = [
    [{ running: {} }, true, 'running', 'well'],
    [{ running: {} }, false, 'running, not ready', 'warning'],
    [{ waiting: { reason: 'CrashLoopBackOff' } }, false, 'CrashLoopBackOff', 'broken'],
    [{ waiting: { reason: 'ContainerCreating' } }, false, 'ContainerCreating', 'working'],
    [{ terminated: { exitCode: 0 } }, false, 'done', 'quiet'],
    [{ terminated: { exitCode: 137, reason: 'OOMKilled' } }, false, 'OOMKilled: exit code 137', 'broken'],
  ]
  for (const [state, ready, label, tone] of cases) {
    const container = { name: 'app', state, ready, restartCount: 0, image: '', imageID: '' }
    assert.equal(containerState(container as ContainerStatus), { label, tone })
  }
})

test('a pod on a lost machine is not shown as running', () => {
  const status = {
    conditions: [{ type: 'Ready', status: 'False', reason: 'NodeLost' }],
    containerStatuses: [{ ready: true, state: { running: {} } }],
  }
  assert.equal(stateOfPod({ metadata: {}, spec: {}, status } as Pod), { label: 'NodeLost', tone: 'unknown' })
})

test.run()
