/** `flotilla why pod/…` reports the obstacle and the next step, using the scheduler's rules. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { explainPod } from '../../../../api-server/diagnosis/explain/pod.ts'
import { asUnits } from '../../../../controllers/scheduler/pods.ts'
import { diagnose } from '../../../../controllers/scheduler/simulate.ts'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import { type MachineFacts, machine } from '../../../support/objects/objects.ts'

const test = suite('why a pod does not run')

function host(name: string, allocatable: object = { pods: '10', cpu: '1' }, facts: MachineFacts = {}): Machine {
  const { metadata, status, ...rest } = machine(name, facts)
  const labels = { 'kubernetes.io/hostname': name }
  return { ...rest, metadata: { ...metadata, labels }, status: { ...status, allocatable } } as Machine
}

const pod = (name: string, spec: object = {}, rest: object = {}) =>
  ({
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name, namespace: 'default', ...rest },
    spec: { containers: [{ name: 'main' }], ...spec },
  }) as unknown as Pod
const requesting = (cpu: string, spec: object = {}) => ({
  containers: [{ name: 'main', resources: { requests: { cpu } } }],
  ...spec,
})
const beside = (peer: string) => ({ annotations: { 'flotilla.dev/machine-of': peer } })
const tainted = host('m1', undefined, { spec: { taints: [{ key: 'gpu', effect: 'NoSchedule' }] } })

/** Expected parts of the output. The last one is the next step. */
type Row = readonly [title: string, pod: Pod, because: RegExp, next: RegExp, machines?: readonly Machine[]]
const ROWS: readonly Row[] = [
  [
    'no room',
    pod('p', requesting('3')),
    /m1: has insufficient cpu for 3 \(300m free\)/,
    /request at most 300m of cpu, or free some on m1/,
  ],
  [
    'no machine has capacity',
    pod('p', requesting('1')),
    /\(0 free\)/,
    /^ *free some cpu on m1, or add a machine$/m,
    [host('m1', { pods: '9', cpu: '700m' })],
  ],
  ['priority', pod('p', requesting('3', { priority: 5 })), /preemption does not help/, /free some on m1/],
  [
    'the pod limit is reached',
    pod('p'),
    /m1: has reached its pod limit \(1\)/,
    /move pods off m1/,
    [host('m1', { pods: '1' })],
  ],
  ['no Docker', pod('p'), /m1: has no Docker/, /install Docker on m1/, [host('m1', {})]],
  ['a taint', pod('p'), /m1: tainted gpu:NoSchedule/, /tolerate gpu:NoSchedule in spec\.tolerations/, [tainted]],
  [
    'a label',
    pod('p', { nodeSelector: { zone: 'c' } }),
    /m1: lacks label zone=c/,
    /kubectl label --overwrite machine m1 zone=c/,
  ],
  [
    'the machine that it wants is full, and no other is to take its name',
    pod('p', { nodeSelector: { 'kubernetes.io/hostname': 'm1' } }),
    /m2: lacks label kubernetes.io\/hostname=m1/,
    /on m1:\n *move pods off m1/,
    [host('m1', { pods: '1' }), host('m2')],
  ],
  [
    'a missing peer',
    pod('p', {}, beside('a.service')),
    /a\.service is not placed/,
    /remove flotilla.dev\/machine-of: a\.service/,
  ],
  [
    'a pending peer',
    pod('p', {}, beside('pod/default/waits')),
    /waits is not placed/,
    /flotilla why pod\/default\/waits/,
  ],
  ['no machines', pod('p'), /there are no machines/, /start an agent/, []],
]

for (const [title, subject, because, next, machines = [host('m1')]] of ROWS)
  test(title, () => {
    const others = [pod('there', { ...requesting('700m'), nodeName: 'm1' }), pod('waits')]
    const [unit] = asUnits([subject])
    const diagnosis = unit && diagnose(unit, { machines, units: asUnits(others), now: new Date() })
    const found = explainPod({ pod: subject, machine: undefined, diagnosis })
    assert.match(found.because.join('\n'), because)
    assert.match(found.next.join('\n'), next)
  })

test('a StatefulSet pod on a lost machine explains how to release it', () => {
  const owner = { apiVersion: 'apps/v1', kind: 'StatefulSet', name: 'db', uid: 'u', controller: true }
  const subject = pod('db-1', { nodeName: 'm1' }, { ownerReferences: [owner] })
  const lost = machine('m1', { ready: 'Unknown', reason: 'LeaseExpired' })
  const { because, next } = explainPod({ pod: subject, machine: lost, diagnosis: undefined })
  assert.match(because.join('\n'), /creates no replacement until this pod is deleted/)
  assert.match(next.join('\n'), /flotilla machine remove m1 --force, or kubectl delete pod db-1 -n default --force/)
  assert.match(next.join('\n'), 'needs a fleet administrator; deleting the pod does not move a local volume')
})

const WAITING: readonly (readonly [reason: string, next: RegExp])[] = [
  ['ErrImagePull', /flotilla image load/],
  ['ImageArchitectureMismatch', /docker build --platform/],
  ['CreateContainerConfigError', /create the missing ConfigMap or Secret/],
  ['FailedMount', /create the object that the volume references/],
  ['CrashLoopBackOff', /kubectl logs .*--previous/],
]
for (const [reason, next] of WAITING)
  test(`a container that is waiting with ${reason} is explained`, () => {
    const containerStatuses = [{ name: 'main', restartCount: 0, state: { waiting: { reason } } }]
    const subject = {
      ...pod('p', { nodeName: 'm1' }),
      status: { phase: 'Pending', containerStatuses },
    } as unknown as Pod
    assert.match(explainPod({ pod: subject, machine: host('m1'), diagnosis: undefined }).next[0] ?? '', next)
  })

test.run()
