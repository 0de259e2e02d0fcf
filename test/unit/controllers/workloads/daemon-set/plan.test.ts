import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { machinesForDaemon } from '../../../../../controllers/scheduler/pods.ts'
import { plan } from '../../../../../controllers/workloads/daemon-set/plan.ts'
import { podFor } from '../../../../../controllers/workloads/daemon-set/pod.ts'
import { HASH, reviseTemplate } from '../../../../../controllers/workloads/shared/revisions.ts'
import type { ControllerRevision, DaemonSet, Pod } from '../../../../../crds/core/index.ts'
import { machine } from '../../../../support/objects.ts'

const test = suite('what a DaemonSet does next')
const NOW_MS = Date.parse('2026-01-01T01:00:00Z')
const before = (seconds: number) => new Date(NOW_MS - seconds * 1_000).toISOString()

interface Facts {
  /** Of an earlier template. */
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
    metadata: { name, uid: name, creationTimestamp: before(100), labels: { [HASH]: old ? 'old' : 'new' }, ...metadata },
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
  readonly wanted?: readonly string[]
  readonly expect: string
  readonly againAfterMs?: number
}

const rows: readonly Row[] = [
  { title: 'one on each machine', expect: '+m1 +m2 +m3' },
  { title: 'none where there is one', pods: [pod('m2')], expect: '+m1 +m3' },
  { title: 'the next when the last is gone', pods: [pod('m1', GOING), pod('m2'), pod('m3')], expect: '' },
  { title: 'not where it does not belong', wanted: [], pods: [pod('m4')], expect: '-m4' },
  { title: 'what is there may stay where nothing new would come', wanted: [], pods: [pod('m3')], expect: '' },
  { title: 'one after the other', pods: OLD, expect: '-m1 old' },
  { title: 'the next when that one is ready', pods: [pod('m1', { ready: false }), ...OLD.slice(1)], expect: '' },
  {
    title: 'or has been for long enough',
    spec: { minReadySeconds: 30 },
    pods: [pod('m1', { readyAgo: 20 }), ...OLD.slice(1)],
    expect: '',
    againAfterMs: 10_000,
  },
  { title: 'several at once', spec: rolling({ maxUnavailable: '50%' }), pods: OLD, expect: '-m1 old -m2 old' },
  {
    title: 'what cannot be used anyway first',
    pods: [pod('m1', { old: true }), pod('m2', { old: true, ready: false }), pod('m3')],
    expect: '-m2 old',
  },
  { title: 'none by itself', spec: { updateStrategy: { type: 'OnDelete' } }, pods: OLD, expect: '' },
  {
    title: 'the new one beside the old one',
    spec: rolling({ maxSurge: 1, maxUnavailable: 0 }),
    pods: OLD,
    expect: '+m1',
  },
  {
    title: 'which goes when the new one is ready',
    spec: rolling({ maxSurge: 1, maxUnavailable: 0 }),
    pods: [pod('m1'), ...OLD],
    expect: '+m2 -m1 old',
  },
  {
    title: 'a failed one after a pause',
    pods: [pod('m1', { phase: 'Failed', ready: false, readyAgo: 4 }), pod('m2'), pod('m3')],
    expect: '',
    againAfterMs: 6_000,
  },
  {
    title: 'then it goes',
    pods: [pod('m1', { phase: 'Failed', ready: false, readyAgo: 10 }), pod('m2'), pod('m3')],
    expect: '-m1',
  },
]

for (const { title, spec, pods = [], wanted = ['m1', 'm2', 'm3'], expect, againAfterMs } of rows)
  test(title, () => {
    const set = { metadata: { name: 'd' }, spec: { template: {}, ...spec } } as unknown as DaemonSet
    const bearing = new Set(['m1', 'm2', 'm3'])
    const next = plan({ set, pods, wanted: new Set(wanted), bearing, hash: 'new', nowMs: NOW_MS })
    const removed = next.remove.map(({ metadata }) => `-${metadata.name}`)
    assert.is([...next.create.map((name) => `+${name}`), ...removed].join(' '), expect)
    assert.is(next.againAfterMs, againAfterMs)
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

test('machines are judged by what they are, not by how they are', () => {
  const tainted = machine('m2', { spec: { taints: [{ key: 'k', effect: 'NoSchedule' }] } })
  const evicting = machine('m3', { spec: { taints: [{ key: 'k', effect: 'NoExecute' }] } })
  const machines = [machine('m1', { ready: 'Unknown', spec: { unschedulable: true } }), tainted, evicting]
  const made = podFor(setOf('a'), 'new', 'm1') as Pod
  const { affinity: _, ...spec } = made.spec
  const { wanted, bearing } = machinesForDaemon({ metadata: made.metadata as Pod['metadata'], spec }, machines)
  assert.equal([[...wanted], [...bearing]], [['m1'], ['m1', 'm2']])
})

test('a template that comes back is the newest revision again, and old ones are forgotten', () => {
  const stored: ControllerRevision[] = []
  const revise = (image: string, inUse: readonly string[] = []) => {
    const { hash, actions } = reviseTemplate(setOf(image), stored, new Set(inUse))
    for (const action of actions) {
      if (action.do === 'create') stored.push(action.draft as ControllerRevision)
      if (action.do === 'renumber') Object.assign(action.revision, { revision: action.number })
      if (action.do === 'forget') stored.splice(stored.indexOf(action.revision), 1)
    }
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
  assert.is(stored.length, 12, 'ten, the present one, and one in use')
})

test.run()
