import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type ContainerStatus, containerState } from '../../../bin/console/page/workloads/containers.ts'
import {
  problemConditions,
  selectorText,
  type Workload,
  workloadState,
} from '../../../bin/console/page/workloads/workloads.ts'

const test = suite('workloads')

const made = (kind: string, spec: Workload['spec'], status: Workload['status'] = {}): Workload => ({
  apiVersion: 'apps/v1',
  kind,
  spec,
  status,
  metadata: { name: 'web' },
})

test('the state gives the number of ready pods', () => {
  const cases: readonly (readonly [Workload, string, string])[] = [
    [made('Deployment', { replicas: 3 }, { readyReplicas: 3 }), '3 of 3 ready', 'well'],
    [made('StatefulSet', { replicas: 3 }, { readyReplicas: 1 }), '1 of 3 ready', 'warning'],
    [made('Deployment', { replicas: 3 }), '0 of 3 ready', 'broken'],
    [made('Deployment', { replicas: 0 }), '0 of 0 ready', 'quiet'],
    [made('DaemonSet', {}, { numberReady: 4, desiredNumberScheduled: 5 }), '4 of 5 ready', 'warning'],
    [made('Job', { completions: 2 }, { succeeded: 1 }), '1 of 2 done', 'working'],
    [made('Job', {}, { conditions: [{ type: 'Failed', status: 'True' }] }), 'failed, 0 of 1 done', 'broken'],
  ]
  for (const [workload, word, tone] of cases) assert.equal(workloadState(workload), { word, tone })
})

test('failing conditions are reported', () => {
  const conditions = [
    { type: 'Available', status: 'True' },
    { type: 'Progressing', status: 'False', reason: 'ProgressDeadlineExceeded', message: 'it takes too long' },
    { type: 'ReplicaFailure', status: 'True', reason: 'FailedCreate' },
  ]
  assert.equal(problemConditions(made('Deployment', {}, { conditions })), [
    'Progressing: ProgressDeadlineExceeded: it takes too long',
    'ReplicaFailure: FailedCreate',
  ])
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
  for (const [state, ready, word, tone] of cases) {
    const container = { name: 'app', state, ready, restartCount: 0, image: '', imageID: '' }
    assert.equal(containerState(container as ContainerStatus), { word, tone })
  }
})

test.run()
