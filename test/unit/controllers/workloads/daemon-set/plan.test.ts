import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { plan } from '../../../../../controllers/workloads/daemon-set/plan.ts'
import { eligibleMachines, newPod } from '../../../../../controllers/workloads/daemon-set/pod.ts'
import { planHistory } from '../../../../../controllers/workloads/shared/revisions.ts'
import type { ControllerRevision, DaemonSet, Pod } from '../../../../../crds/kubernetes/index.ts'
import { REVISION_HASH } from '../../../../../crds/kubernetes/well-known-keys.ts'
import type { Machine } from '../../../../../crds/machine/machine.ts'
import { machine } from '../../../../support/objects/objects.ts'

const test = suite('DaemonSet plan')
const NOW_MS = Date.parse('2026-01-01T01:00:00Z')
const before = (seconds: number) => new Date(NOW_MS - seconds * 1_000).toISOString()

interface Facts {
  /** Whether the pod has an earlier template. */
  readonly old?: boolean
  readonly ready?: boolean
  readonly readyAgo?: number
  readonly phase?: string
  readonly metadata?: object
}

const pod = (nodeName: string, facts: Facts = {}): Pod => {
  const { old = false, ready = true, readyAgo = 60, phase = 'Running', metadata } = facts
  const condition = { type: 'Ready', status: ready ? 'True' : 'False', lastTransitionTime: before(readyAgo) }
  const name = `${nodeName}${old ? ' old' : ''}`
  return {
    metadata: {
      name,
      uid: name,
      creationTimestamp: before(100),
      labels: { [REVISION_HASH]: old ? 'old' : 'new' },
      ...metadata,
    },
    spec: { nodeName, containers: [] },
    status: { phase, conditions: [condition] },
  } as unknown as Pod
}
const GOING = { metadata: { deletionTimestamp: before(1) } }
const rolling = (rollingUpdate: object) => ({ updateStrategy: { type: 'RollingUpdate', rollingUpdate } })
const OLD = ['m1', 'm2', 'm3'].map((name) => pod(name, { old: true }))

interface Row {
  readonly title: string
  readonly spec?: object
  readonly pods?: readonly Pod[]
  readonly shouldRun?: readonly string[]
  readonly expect: string
  readonly requeueAfterMs?: number
}

const rows: readonly Row[] = [
  { title: 'creates one pod on each machine', expect: '+m1 +m2 +m3' },
  { title: 'skips a machine that has a pod', pods: [pod('m2')], expect: '+m1 +m3' },
  {
    title: 'waits for a terminating pod before replacing it',
    pods: [pod('m1', GOING), pod('m2'), pod('m3')],
    expect: '',
  },
  { title: 'deletes a pod from an ineligible machine', shouldRun: [], pods: [pod('m4')], expect: '-m4' },
  { title: 'keeps a pod where no new one may start', shouldRun: [], pods: [pod('m3')], expect: '' },
  { title: 'updates one pod at a time', pods: OLD, expect: '-m1 old' },
  { title: 'waits for the updated pod to be ready', pods: [pod('m1', { ready: false }), ...OLD.slice(1)], expect: '' },
  {
    title: 'waits for minReadySeconds',
    spec: { minReadySeconds: 30 },
    pods: [pod('m1', { readyAgo: 20 }), ...OLD.slice(1)],
    expect: '',
    requeueAfterMs: 10_000,
  },
  {
    title: 'updates up to maxUnavailable pods at once',
    spec: rolling({ maxUnavailable: '50%' }),
    pods: OLD,
    expect: '-m1 old -m2 old',
  },
  {
    title: 'updates unavailable pods first',
    pods: [pod('m1', { old: true }), pod('m2', { old: true, ready: false }), pod('m3')],
    expect: '-m2 old',
  },
  { title: 'OnDelete updates no pod', spec: { updateStrategy: { type: 'OnDelete' } }, pods: OLD, expect: '' },
  {
    title: 'maxSurge starts the new pod beside the old one',
    spec: rolling({ maxSurge: 1, maxUnavailable: 0 }),
    pods: OLD,
    expect: '+m1',
  },
  {
    title: 'maxSurge deletes the old pod when the new one is ready',
    spec: rolling({ maxSurge: 1, maxUnavailable: 0 }),
    pods: [pod('m1'), ...OLD],
    expect: '+m2 -m1 old',
  },
  {
    title: 'keeps a failed pod during its backoff',
    pods: [pod('m1', { phase: 'Failed', ready: false, readyAgo: 4 }), pod('m2'), pod('m3')],
    expect: '',
    requeueAfterMs: 6_000,
  },
  {
    title: 'deletes a failed pod after its backoff',
    pods: [pod('m1', { phase: 'Failed', ready: false, readyAgo: 10 }), pod('m2'), pod('m3')],
    expect: '-m1',
  },
]

for (const { title, spec, pods = [], shouldRun = ['m1', 'm2', 'm3'], expect, requeueAfterMs } of rows)
  test(title, () => {
    const set = { metadata: { name: 'd' }, spec: { template: {}, ...spec } } as unknown as DaemonSet
    const shouldContinueRunning = new Set(['m1', 'm2', 'm3'])
    const next = plan({
      set,
      pods,
      shouldRun: new Set(shouldRun),
      shouldContinueRunning,
      notReady: new Set(),
      hash: 'new',
      nowMs: NOW_MS,
    })
    const removed = next.remove.map(({ metadata }) => `-${metadata.name}`)
    assert.is([...next.create.map((name) => `+${name}`), ...removed].join(' '), expect)
    assert.is(next.requeueAfterMs, requeueAfterMs)
  })

test('a condition reports that no machine matches anymore, until one matches again', () => {
  let status = {}
  const reasons = [[], ['m1'], [], [], ['m1']].map((machines) => {
    const set = { metadata: { name: 'd' }, spec: { template: {} }, status } as unknown as DaemonSet
    const next = plan({
      set,
      pods: [],
      shouldRun: new Set(machines),
      shouldContinueRunning: new Set(),
      notReady: new Set(),
      hash: 'new',
      nowMs: NOW_MS,
    })
    status = next.status
    return next.status.conditions?.map(({ reason }) => reason).join()
  })
  assert.equal(reasons, [undefined, undefined, 'NoMatchingMachine', 'NoMatchingMachine', undefined])
})

const template = (image: string, spec: object = {}) => ({
  metadata: { labels: { app: 'd' } },
  spec: { containers: [{ name: 'main', image }], ...spec },
})
const setOf = (image: string, spec?: object) =>
  ({
    metadata: { name: 'd', namespace: 'default', uid: 'd' },
    spec: { template: template(image, spec) },
  }) as unknown as DaemonSet

const REQUIRED = 'requiredDuringSchedulingIgnoredDuringExecution'
const onSsd = (operator: string) => ({
  affinity: {
    nodeAffinity: {
      [REQUIRED]: { nodeSelectorTerms: [{ matchExpressions: [{ key: 'disk', operator, values: ['ssd'] }] }] },
    },
  },
})
const MACHINES = [
  { ...machine('ssd'), metadata: { name: 'ssd', labels: { disk: 'ssd' } } },
  machine('down', { ready: 'Unknown', spec: { unschedulable: true } }),
  machine('no-schedule', { spec: { taints: [{ key: 'k', effect: 'NoSchedule' }] } }),
  machine('no-execute', { spec: { taints: [{ key: 'k', effect: 'NoExecute' }] } }),
]

for (const [title, spec, shouldRun, shouldContinueRunning] of [
  ['NoSchedule keeps an existing pod, NoExecute does not', {}, 'down ssd', 'down no-schedule ssd'],
  [
    'tolerated taints are ignored',
    { tolerations: [{ key: 'k', operator: 'Exists' }] },
    'down no-execute no-schedule ssd',
    'down no-execute no-schedule ssd',
  ],
  [
    'a NoSchedule toleration does not cover NoExecute',
    { tolerations: [{ key: 'k', operator: 'Exists', effect: 'NoSchedule' }] },
    'down no-schedule ssd',
    'down no-schedule ssd',
  ],
  ['a machine outside the nodeSelector keeps no pod', { nodeSelector: { disk: 'ssd' } }, 'ssd', 'ssd'],
  ['a machine outside the required affinity keeps no pod', onSsd('In'), 'ssd', 'ssd'],
  ['a machine that gains an excluded label keeps no pod', onSsd('NotIn'), 'down', 'down no-schedule'],
  ['nodeName selects one machine', { nodeName: 'down' }, 'down', 'down'],
] as const)
  test(`eligibility: ${title}`, () => {
    const eligible = eligibleMachines(setOf('a', spec), MACHINES, new Date(NOW_MS))
    const names = [eligible.shouldRun, eligible.shouldContinueRunning].map((each) => [...each].toSorted().join(' '))
    assert.equal(names, [shouldRun, shouldContinueRunning])
  })

test('the template cannot limit how long a daemon pod tolerates an unreachable machine', () => {
  const forever = { key: 'node.kubernetes.io/unreachable', operator: 'Exists', effect: 'NoExecute' }
  const { spec } = newPod(setOf('a', { tolerations: [{ ...forever, tolerationSeconds: 5 }] }), 'new', 'm1')
  assert.equal(
    spec?.tolerations?.filter(({ key }) => key === forever.key),
    [forever],
  )
})

test('a rollback renumbers its revision, and unused revisions expire', () => {
  let stored: ControllerRevision[] = []
  const revise = (image: string, inUse: readonly string[] = []) => {
    const { hash, create, renumber, expired } = planHistory(setOf(image), stored, new Set(inUse))
    if (create) stored.push(create as ControllerRevision)
    if (renumber) Object.assign(renumber.revision, { revision: renumber.number })
    stored = stored.filter((revision) => !expired.includes(revision))
    return hash
  }
  const first = revise('a')
  revise('b')
  assert.is(revise('a'), first)
  assert.equal(
    stored.map(({ revision }) => revision),
    [3, 2],
  )
  for (let image = 0; image < 12; image++) revise(`more-${image}`, [first])
  assert.is(stored.length, 12, 'the limit of ten, the current one, and one in use')
})

for (const fault of [
  { type: 'DiskFailure', status: 'True', reason: 'ReadOnly' },
  { type: 'DockerReady', status: 'False', reason: 'DockerUnreachable' },
])
  test(`a rollout skips a machine with ${fault.type}=${fault.status}, which keeps its pod`, () => {
    const set = setOf('a')
    const faulty = { ...machine('m1'), status: { ...machine('m1').status, conditions: [fault] } } as Machine
    const eligible = eligibleMachines(set, [faulty, machine('m2'), machine('m3')], new Date(NOW_MS))
    const { remove } = plan({ set, pods: OLD, ...eligible, hash: 'new', nowMs: NOW_MS })
    assert.is(remove.map(({ metadata }) => metadata.name).join(), 'm2 old')
  })

test('a machine that is not ready blocks a rollout only if that rollout has updated it', () => {
  const set = setOf('a')
  const machines = [machine('m1', { ready: 'Unknown' }), machine('m2'), machine('m3')]
  const eligible = eligibleMachines(set, machines, new Date(NOW_MS))
  const listRemoved = (facts: Facts): string => {
    const pods = [pod('m1', { ready: false, ...facts }), ...OLD.slice(1)]
    const { remove } = plan({ set, pods, ...eligible, hash: 'new', nowMs: NOW_MS })
    return remove.map(({ metadata }) => metadata.name).join()
  }
  assert.is(listRemoved({ old: true }), 'm2 old')
  assert.is(listRemoved({ old: true, ...GOING }), 'm2 old')
  assert.is(listRemoved({ metadata: { creationTimestamp: before(200) } }), 'm2 old')
  assert.is(listRemoved({ metadata: { creationTimestamp: before(10) } }), '')
})

test('a stalled rollout does not spread to a machine that has just returned', () => {
  const set = setOf('a')
  const eligible = eligibleMachines(set, [machine('m1'), machine('m2')], new Date(NOW_MS))
  const conditions = [{ type: 'Ready', status: 'False' as const, reason: 'NodeLost' }]
  const pods = [{ ...pod('m1', { old: true }), status: { conditions } }, pod('m2', { ready: false })]
  assert.equal(plan({ set, pods, ...eligible, hash: 'new', nowMs: NOW_MS }).remove, [])
})

test.run()
