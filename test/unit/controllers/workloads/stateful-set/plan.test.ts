import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { REVISION_HASH } from '../../../../../controllers/workloads/shared/revisions.ts'
import { plan } from '../../../../../controllers/workloads/stateful-set/plan.ts'
import { claimOwners, newClaims, newPod } from '../../../../../controllers/workloads/stateful-set/pod.ts'
import type { PersistentVolumeClaim, Pod, StatefulSet } from '../../../../../crds/kubernetes/index.ts'

const test = suite('what a StatefulSet does next')
const NOW_MS = Date.parse('2026-01-01T01:00:00Z')
const before = (seconds: number) => new Date(NOW_MS - seconds * 1_000).toISOString()

interface Facts {
  readonly old?: boolean
  readonly ready?: boolean
  readonly readyAgo?: number
  readonly phase?: string
  readonly isGoing?: boolean
}

const pod = (ordinal: number, facts: Facts = {}): Pod => {
  const { old = false, ready = true, readyAgo = 60, phase = 'Running', isGoing = false } = facts
  const condition = { type: 'Ready', status: ready ? 'True' : 'False', lastTransitionTime: before(readyAgo) }
  const name = `db-${ordinal}`
  return {
    metadata: {
      name,
      uid: name,
      labels: { [REVISION_HASH]: old ? 'db-old' : 'db-new' },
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
  /** `+ordinal revision` for what is made, `-name` for what goes. */
  readonly expect: string
  readonly requeueAfterMs?: number
}

const rows: readonly Row[] = [
  { title: 'the first comes first', pods: [], expect: '+0 new' },
  { title: 'the next when it is ready', pods: pods({}), expect: '+1 new' },
  { title: 'and not before', pods: pods(NOT_READY), expect: '' },
  {
    title: 'or has been for long enough',
    spec: { minReadySeconds: 30 },
    pods: pods({ readyAgo: 20 }),
    expect: '',
    requeueAfterMs: 10_000,
  },
  { title: 'a gap is filled first', pods: [pod(0), pod(2)], expect: '+1 new' },
  { title: 'nothing is made beside one that is going', pods: pods({}, { isGoing: true }, {}), expect: '' },
  { title: 'one that has ended makes room', pods: pods({}, { phase: 'Failed', ready: false }, {}), expect: '-db-1' },
  { title: 'all at once in parallel', spec: parallel, pods: [], expect: '+0 new +1 new +2 new' },
  { title: 'numbers may begin elsewhere', spec: { ordinals: { start: 5 } }, pods: [], expect: '+5 new' },
  { title: 'the last goes first', spec: { replicas: 1 }, pods: pods({}, {}, {}), expect: '-db-2' },
  { title: 'the next when it is gone', spec: { replicas: 1 }, pods: pods({}, {}, { isGoing: true }), expect: '' },
  { title: 'none while one that stays is unwell', spec: { replicas: 1 }, pods: pods(NOT_READY, {}), expect: '' },
  { title: 'all go in parallel', spec: { ...parallel, replicas: 1 }, pods: pods({}, {}, {}), expect: '-db-2 -db-1' },
  { title: 'a template reaches the last first', pods: pods(OLD, OLD, OLD), expect: '-db-2' },
  { title: 'then the one before', pods: pods(OLD, OLD, {}), expect: '-db-1' },
  { title: 'not those before the partition', spec: rolling({ partition: 2 }), pods: pods(OLD, OLD, {}), expect: '' },
  {
    title: 'which come again as they were',
    spec: rolling({ partition: 2 }),
    pods: [pod(0, OLD), pod(2)],
    expect: '+1 old',
  },
  {
    title: 'several at once where that is allowed',
    spec: rolling({ maxUnavailable: 2 }),
    pods: pods(OLD, OLD, OLD),
    expect: '-db-2 -db-1',
  },
  { title: 'a bad template stops at the first', pods: pods(OLD, OLD, NOT_READY), expect: '' },
  { title: 'in parallel too', spec: parallel, pods: pods(OLD, OLD, NOT_READY), expect: '' },
  {
    title: 'where a better one replaces it',
    spec: parallel,
    pods: pods(OLD, OLD, { ...OLD, ...NOT_READY }),
    expect: '-db-2',
  },
  {
    title: 'people delete them themselves',
    spec: { updateStrategy: { type: 'OnDelete' } },
    pods: pods(OLD, OLD, OLD),
    expect: '',
  },
  {
    title: 'and get the new template',
    spec: { updateStrategy: { type: 'OnDelete' } },
    pods: pods(OLD, OLD),
    expect: '+2 new',
  },
]

for (const { title, spec, pods: given, expect, requeueAfterMs } of rows)
  test(title, () => {
    const next = plan({ set: setOf(spec), pods: given, update: 'db-new', nowMs: NOW_MS })
    const made = next.create.map(({ ordinal, revision }) => `+${ordinal} ${revision.slice(3)}`)
    const gone = [...next.remove, ...next.surplus].map(({ metadata }) => `-${metadata.name}`)
    assert.is([...made, ...gone].join(' '), expect)
    assert.is(next.requeueAfterMs, requeueAfterMs)
  })

test('its status says how far a template has come', () => {
  const status = (given: readonly Pod[]) => plan({ set: setOf(), pods: given, update: 'db-new', nowMs: NOW_MS }).status
  const half = status(pods(OLD, OLD, {}))
  assert.equal([half.currentReplicas, half.updatedReplicas, half.currentRevision], [2, 1, 'db-old'])
  const done = status(pods({}, {}, {}))
  assert.equal([done.currentReplicas, done.updatedReplicas, done.currentRevision], [3, 3, 'db-new'])
})

const CLAIMING = {
  volumeClaimTemplates: [{ metadata: { name: 'data' }, spec: { accessModes: ['ReadWriteOnce'] } }],
}

test('a member has a lasting name, and claims of its own', () => {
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
  ['go with the set', { whenDeleted: 'Delete' }, false, 'StatefulSet'],
  ['go with a pod that is given up', { whenScaled: 'Delete' }, true, 'Pod'],
  ['stay with a pod that stays', { whenScaled: 'Delete' }, false, undefined],
] as const)
  test(`claims ${title}`, () => {
    const claim = { metadata: { name: 'data-db-1' } } as PersistentVolumeClaim
    const set = setOf({ ...CLAIMING, persistentVolumeClaimRetentionPolicy: policy })
    assert.is(claimOwners(set, pod(1), claim, isSurplus)?.[0]?.kind, expect)
  })

test.run()
