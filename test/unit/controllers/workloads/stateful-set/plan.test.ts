import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { plan } from '../../../../../controllers/workloads/stateful-set/plan.ts'
import { claimOwners, newClaims, newPod } from '../../../../../controllers/workloads/stateful-set/pod.ts'
import { PRIMARY_ANNOTATION } from '../../../../../crds/keys/backups.ts'
import type { PersistentVolumeClaim, Pod, StatefulSet } from '../../../../../crds/kubernetes/index.ts'
import { REVISION_HASH } from '../../../../../crds/kubernetes/well-known-keys.ts'

const test = suite('StatefulSet plan')
const NOW_MS = Date.parse('2026-01-01T01:00:00Z')
const before = (seconds: number) => new Date(NOW_MS - seconds * 1_000).toISOString()

interface Facts {
  readonly old?: boolean
  readonly ready?: boolean
  readonly readyAgo?: number
  readonly phase?: string
  readonly isGoing?: boolean
  readonly role?: string
}

const pod = (ordinal: number, facts: Facts = {}): Pod => {
  const { old = false, ready = true, readyAgo = 60, phase = 'Running', isGoing = false } = facts
  const condition = { type: 'Ready', status: ready ? 'True' : 'False', lastTransitionTime: before(readyAgo) }
  const name = `db-${ordinal}`
  return {
    metadata: {
      name,
      uid: name,
      labels: { [REVISION_HASH]: old ? 'db-old' : 'db-new', role: facts.role ?? 'replica' },
      ...(isGoing && { deletionTimestamp: before(1) }),
    },
    spec: { containers: [] },
    status: { phase, conditions: [condition] },
  } as unknown as Pod
}
const pods = (...facts: readonly Facts[]) => facts.map((each, ordinal) => pod(ordinal, each))
const OLD = { old: true }
const NOT_READY = { ready: false }
const parallel = { podManagementPolicy: 'Parallel' }
const rolling = (rollingUpdate: object) => ({ updateStrategy: { type: 'RollingUpdate', rollingUpdate } })

const setOf = (spec: object = {}) =>
  ({
    apiVersion: 'apps/v1',
    kind: 'StatefulSet',
    metadata: { name: 'db', uid: 'u' },
    spec: { replicas: 3, serviceName: 'dbs', selector: { matchLabels: { app: 'db' } }, template: {}, ...spec },
    status: { currentRevision: 'db-old' },
  }) as unknown as StatefulSet

interface Row {
  readonly title: string
  readonly spec?: object
  readonly pods: readonly Pod[]
  /** `+ordinal revision` for a created pod, `-name` for a deleted one. */
  readonly expect: string
  readonly requeueAfterMs?: number
}

const rows: readonly Row[] = [
  { title: 'creates the lowest ordinal first', pods: [], expect: '+0 new' },
  { title: 'creates the next pod when the previous one is ready', pods: pods({}), expect: '+1 new' },
  { title: 'waits for the previous pod to be ready', pods: pods(NOT_READY), expect: '' },
  {
    title: 'waits for minReadySeconds',
    spec: { minReadySeconds: 30 },
    pods: pods({ readyAgo: 20 }),
    expect: '',
    requeueAfterMs: 10_000,
  },
  { title: 'a missing ordinal is created first', pods: [pod(0), pod(2)], expect: '+1 new' },
  { title: 'creates nothing while a pod is terminating', pods: pods({}, { isGoing: true }, {}), expect: '' },
  { title: 'deletes a failed pod', pods: pods({}, { phase: 'Failed', ready: false }, {}), expect: '-db-1' },
  { title: 'Parallel creates all pods at once', spec: parallel, pods: [], expect: '+0 new +1 new +2 new' },
  { title: 'ordinals.start sets the first ordinal', spec: { ordinals: { start: 5 } }, pods: [], expect: '+5 new' },
  { title: 'deletes the highest ordinal first', spec: { replicas: 1 }, pods: pods({}, {}, {}), expect: '-db-2' },
  { title: 'deletes one pod at a time', spec: { replicas: 1 }, pods: pods({}, {}, { isGoing: true }), expect: '' },
  {
    title: 'does not scale down while a remaining pod is unready',
    spec: { replicas: 1 },
    pods: pods(NOT_READY, {}),
    expect: '',
  },
  {
    title: 'does not scale down past an unready pod that is also surplus',
    spec: { replicas: 0 },
    pods: pods(NOT_READY, {}, {}),
    expect: '',
  },
  {
    title: 'does not scale down while all pods are unready',
    spec: { replicas: 0 },
    pods: pods(NOT_READY, NOT_READY, NOT_READY),
    expect: '',
  },
  {
    title: 'scales down if only the last pod is unready',
    spec: { replicas: 0 },
    pods: pods({}, {}, NOT_READY),
    expect: '-db-2',
  },
  {
    title: 'scales down past a failed surplus pod',
    spec: { replicas: 1 },
    pods: pods({}, { phase: 'Failed', ready: false }, {}),
    expect: '-db-2',
  },
  {
    title: 'Parallel deletes all surplus pods at once',
    spec: { ...parallel, replicas: 1 },
    pods: pods({}, {}, {}),
    expect: '-db-2 -db-1',
  },
  { title: 'updates the highest ordinal first', pods: pods(OLD, OLD, OLD), expect: '-db-2' },
  { title: 'ignores an undeclared primary', pods: pods(OLD, OLD, { ...OLD, role: 'master' }), expect: '-db-2' },
  { title: 'updates the next lower ordinal afterwards', pods: pods(OLD, OLD, {}), expect: '-db-1' },
  { title: 'skips pods below the partition', spec: rolling({ partition: 2 }), pods: pods(OLD, OLD, {}), expect: '' },
  {
    title: 'recreates pods below the partition from the old revision',
    spec: rolling({ partition: 2 }),
    pods: [pod(0, OLD), pod(2)],
    expect: '+1 old',
  },
  {
    title: 'updates up to maxUnavailable pods at once',
    spec: rolling({ maxUnavailable: 2 }),
    pods: pods(OLD, OLD, OLD),
    expect: '-db-2 -db-1',
  },
  { title: 'a bad template stops at the first pod', pods: pods(OLD, OLD, NOT_READY), expect: '' },
  { title: 'a bad template also stops under Parallel', spec: parallel, pods: pods(OLD, OLD, NOT_READY), expect: '' },
  {
    title: 'a newer template replaces the unready pod under Parallel',
    spec: parallel,
    pods: pods(OLD, OLD, { ...OLD, ...NOT_READY }),
    expect: '-db-2',
  },
  {
    title: 'OnDelete updates no pod',
    spec: { updateStrategy: { type: 'OnDelete' } },
    pods: pods(OLD, OLD, OLD),
    expect: '',
  },
  {
    title: 'OnDelete recreates a deleted pod from the new template',
    spec: { updateStrategy: { type: 'OnDelete' } },
    pods: pods(OLD, OLD),
    expect: '+2 new',
  },
]

for (const { title, spec, pods: given, expect, requeueAfterMs } of rows)
  test(title, () => {
    const next = plan({ set: setOf(spec), pods: given, update: 'db-new', nowMs: NOW_MS })
    const created = next.create.map(({ ordinal, revision }) => `+${ordinal} ${revision.slice(3)}`)
    const gone = [...next.remove, ...next.surplus].map(({ metadata }) => `-${metadata.name}`)
    assert.is([...created, ...gone].join(' '), expect)
    assert.is(next.requeueAfterMs, requeueAfterMs)
  })

const PRIMARY = { old: true, role: 'master' }

for (const [title, spec, given, expect] of [
  ['is skipped at first', {}, pods(OLD, OLD, PRIMARY), 'db-1'],
  ['waits for the lowest ordinal', {}, pods(OLD, {}, PRIMARY), 'db-0'],
  ['is updated last', {}, pods({}, {}, PRIMARY), 'db-2'],
  ['waits for an unready standby', parallel, pods(NOT_READY, {}, PRIMARY), ''],
  ['is not updated with the standbys', rolling({ maxUnavailable: 3 }), pods(OLD, OLD, PRIMARY), 'db-1 db-0'],
  ['does not wait for pods below the partition', rolling({ partition: 1 }), pods(OLD, {}, PRIMARY), 'db-2'],
  ['stays below the partition', rolling({ partition: 1 }), pods(PRIMARY, {}, {}), ''],
  ['that has moved does not let a second pod stop', parallel, pods(PRIMARY, NOT_READY, OLD), ''],
  ['that is unready waits for a standby', parallel, pods(OLD, NOT_READY, { ...PRIMARY, ready: false }), ''],
  ['counts as unavailable while it stops', parallel, pods(OLD, OLD, { ...PRIMARY, isGoing: true }), ''],
] as const)
  test(`a declared primary ${title}`, () => {
    const set = setOf(spec)
    set.metadata.annotations = { [PRIMARY_ANNOTATION]: 'role=master' }
    const { remove } = plan({ set, pods: given, update: 'db-new', nowMs: NOW_MS })
    assert.is(remove.map(({ metadata }) => metadata.name).join(' '), expect)
  })

test('the status reports rollout progress', () => {
  const status = (given: readonly Pod[]) => plan({ set: setOf(), pods: given, update: 'db-new', nowMs: NOW_MS }).status
  const half = status(pods(OLD, OLD, {}))
  assert.equal([half.currentReplicas, half.updatedReplicas, half.currentRevision], [2, 1, 'db-old'])
  const done = status(pods({}, {}, {}))
  assert.equal([done.currentReplicas, done.updatedReplicas, done.currentRevision], [3, 3, 'db-new'])
})

const CLAIMING = {
  volumeClaimTemplates: [{ metadata: { name: 'data' }, spec: { accessModes: ['ReadWriteOnce'] } }],
}

test('a pod has a stable name and its own claims', () => {
  const set = setOf(CLAIMING)
  const template = { metadata: { labels: { app: 'db' } }, spec: { containers: [], volumes: [{ name: 'data' }] } }
  const { metadata, spec } = newPod(set, { ordinal: 1, revision: 'db-new' }, template as never)
  assert.is(metadata.name, 'db-1')
  assert.equal(metadata.labels, {
    app: 'db',
    'statefulset.kubernetes.io/pod-name': 'db-1',
    'apps.kubernetes.io/pod-index': '1',
    [REVISION_HASH]: 'db-new',
  })
  assert.equal([spec?.hostname, spec?.subdomain], ['db-1', 'dbs'])
  assert.equal(spec?.volumes, [{ name: 'data', persistentVolumeClaim: { claimName: 'data-db-1' } }])
  assert.is(newClaims(set, 1)[0]?.draft.metadata.name, 'data-db-1')
})

for (const [title, policy, isSurplus, expect] of [
  ['stay', {}, true, undefined],
  ['are deleted with the set', { whenDeleted: 'Delete' }, false, 'StatefulSet'],
  ['are deleted with a scaled-down pod', { whenScaled: 'Delete' }, true, 'Pod'],
  ['are kept for a remaining pod', { whenScaled: 'Delete' }, false, undefined],
] as const)
  test(`claims ${title}`, () => {
    const claim = { metadata: { name: 'data-db-1' } } as PersistentVolumeClaim
    const set = setOf({ ...CLAIMING, persistentVolumeClaimRetentionPolicy: policy })
    assert.is(claimOwners(set, pod(1), claim, isSurplus)?.[0]?.kind, expect)
  })

test('a pod on an isolated machine counts against maxUnavailable, except for its own update', () => {
  const listRemoved = (isolated: string, maxUnavailable: number): string[] => {
    const set = setOf(rolling({ maxUnavailable }))
    const isCutOff = ({ metadata }: Readonly<Pod>): boolean => metadata.name === isolated
    const { remove } = plan({ set, pods: pods(OLD, OLD, OLD), update: 'db-new', isCutOff, nowMs: NOW_MS })
    return remove.map(({ metadata }) => metadata.name)
  }
  assert.equal(listRemoved('db-0', 1), [])
  assert.equal(listRemoved('db-0', 2), ['db-2'])
  assert.equal(listRemoved('db-2', 1), ['db-2'])
  assert.equal(listRemoved('db-2', 2), ['db-2', 'db-1'])
})

test.run()
