import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Action, plan, REVISION } from '../../../../../controllers/workloads/deployment/plan.ts'
import { DESIRED_REPLICAS } from '../../../../../controllers/workloads/deployment/rollout.ts'
import { limitsOf } from '../../../../../controllers/workloads/deployment/sizes.ts'
import { isIntermediate } from '../../../../../controllers/workloads/deployment/status.ts'
import type { Deployment, ReplicaSet } from '../../../../../crds/kubernetes/index.ts'

const test = suite('Deployment plan')
const NOW_MS = Date.parse('2026-01-01T01:00:00Z')
const ago = (seconds: number) => new Date(NOW_MS - seconds * 1_000).toISOString()
const template = (image: string) => ({ metadata: { labels: {} }, spec: { containers: [{ name: 'main', image }] } })
const rolling = (maxSurge: number | string, maxUnavailable: number | string) => ({
  strategy: { type: 'RollingUpdate', rollingUpdate: { maxSurge, maxUnavailable } },
})
const RECREATE = { strategy: { type: 'Recreate' } }

/** Ten replicas of the image `new`, with a surge of 3 and at most 2 unavailable. */
function deployment(spec: object = {}, status: object = {}): Deployment {
  const whole = { replicas: 10, selector: {}, template: template('new'), ...rolling('25%', '25%'), ...spec }
  return { metadata: { name: 'web', uid: 'web' }, spec: whole, status } as unknown as Deployment
}

/** Parses `image available/replicas, ...`, oldest first. Each set was last scaled for ten replicas. */
function replicaSets(text: string): ReplicaSet[] {
  return [...text.matchAll(/(\w+) (\d+)\/(\d+)/g)].map(([, name = '', available, size], at) => ({
    metadata: {
      name,
      creationTimestamp: ago(1_000 - at),
      annotations: { [REVISION]: String(at + 1), [DESIRED_REPLICAS]: '10' },
    },
    spec: { replicas: Number(size), template: template(name) },
    status: { replicas: Number(size), readyReplicas: Number(available), availableReplicas: Number(available) },
  })) as unknown as ReplicaSet[]
}

function sizeChange(action: Action): string[] {
  if (action.do === 'create') return [`create ${action.draft.spec.replicas}`]
  if (action.do === 'delete') return [`delete ${action.set.metadata.name}`]
  const isScaled = action.do === 'update' && action.spec.replicas !== action.set.spec.replicas
  return isScaled ? [`${action.set.metadata.name} ${action.spec.replicas}`] : []
}

const planFor = (sets: string, spec?: object, status?: object, podsLeft = 0) =>
  plan({ deployment: deployment(spec, status), sets: replicaSets(sets), remainingPods: () => podsLeft, nowMs: NOW_MS })

const ROLLOUTS: readonly (readonly [title: string, spec: object, sets: string, expected: string, podsLeft?: number])[] =
  [
    ['the first ReplicaSet gets all replicas', {}, '', 'create 10'],
    ['a complete rollout needs nothing', {}, 'old 0/0, new 10/10', ''],
    ['a new template starts with the surge', {}, 'old 10/10', 'create 3'],
    ['old replicas go down to minimum availability', {}, 'old 10/10, new 0/3', 'old 8'],
    ['the freed room goes to the new set', {}, 'old 8/8, new 0/3', 'new 5'],
    ['a rollout waits for new pods', {}, 'old 8/8, new 0/5', ''],
    ['each available new pod retires an old one', {}, 'old 8/8, new 2/5', 'old 6'],
    ['the new set never exceeds replicas', {}, 'old 1/1, new 7/9', 'new 10'],
    ['without surge, an old pod goes first', rolling(0, 1), 'old 10/10, new 0/0', 'old 9'],
    ['without unavailability, a new pod comes first', rolling(1, 0), 'old 10/10, new 0/1', ''],
    ['unavailable old replicas go before available ones', {}, 'a 8/8, b 0/5, new 0/0', 'b 0'],
    ['unavailable old replicas stay while the new ones are no better', {}, 'old 0/8, new 0/5', ''],
    ['the oldest set is scaled down first', {}, 'a 2/2, b 8/8, new 3/3', 'a 0, b 5'],
    ['a single set scales up without surge', { replicas: 15 }, 'new 10/10', 'new 15'],
    ['a single set scales down', { replicas: 4 }, 'new 10/10', 'new 4'],
    [
      'scaling during a rollout is proportional',
      { replicas: 15, ...rolling(3, 2) },
      'old 8/8, new 0/5',
      'new 7, old 11',
    ],
    ['scaling to zero leaves no surge', { replicas: 0, ...rolling(3, 2) }, 'old 8/8, new 0/5', 'new 0, old 0'],
    ['an empty set takes no part in scaling', { replicas: 12 }, 'new 0/0, old 10/10', 'old 12'],
    ['a paused rollout creates nothing', { paused: true }, 'old 10/10', ''],
    ['a paused rollout does not advance', { paused: true }, 'old 8/8, new 5/5', ''],
    ['a paused Deployment scales up from zero', { paused: true }, 'a 0/0, b 0/0', 'b 10'],
    ['Recreate starts with an empty set', RECREATE, 'old 10/10', 'create 0'],
    ['Recreate stops all old pods', RECREATE, 'old 10/10, new 0/0', 'old 0'],
    ['Recreate waits for terminating pods', RECREATE, 'old 0/0, new 0/0', '', 1],
    ['Recreate then starts all new pods', RECREATE, 'old 0/0, new 0/0', 'new 10'],
    [
      'the lowest empty revisions expire',
      { revisionHistoryLimit: 1 },
      'a 0/0, b 0/0, c 0/0, new 10/10',
      'delete a, delete b',
    ],
  ]

for (const [title, spec, sets, expected, podsLeft] of ROLLOUTS)
  test(title, () => assert.is(planFor(sets, spec, {}, podsLeft).actions.flatMap(sizeChange).join(', '), expected))

for (const [replicas, maxSurge, maxUnavailable, surge, unavailable] of [
  [10, '25%', '25%', 3, 2],
  [1, '25%', '25%', 1, 0],
  [3, 0, '10%', 0, 1],
  [3, 5, 7, 5, 3],
] as const)
  test(`${replicas} replicas with maxSurge ${maxSurge} and maxUnavailable ${maxUnavailable}`, () => {
    const limits = limitsOf(deployment({ replicas, ...rolling(maxSurge, maxUnavailable) }))
    assert.equal(limits, { desired: replicas, surge, unavailable })
  })

test('a rollback gives the restored ReplicaSet the next revision, even at zero replicas', () => {
  const { actions, annotations } = planFor('new 0/0, old 0/0', { replicas: 0 })
  const revisions = actions.map((action) => action.do === 'update' && action.annotations[REVISION])
  assert.equal(revisions, ['3'])
  assert.equal(annotations, { [REVISION]: '3' })
})

const UNCHANGED = { replicas: 13, updatedReplicas: 5, readyReplicas: 8, availableReplicas: 8 }
const since = (seconds: number, reason: string, set = 'new') => ({
  ...UNCHANGED,
  conditions: [
    {
      type: 'Progressing',
      status: 'True',
      reason,
      message: `ReplicaSet "${set}" is progressing.`,
      lastUpdateTime: ago(seconds),
    },
  ],
})

for (const [title, sets, status, reason, requeueAfterMs] of [
  ['is complete', 'new 10/10', {}, 'NewReplicaSetAvailable', undefined],
  ['waits for the deadline', 'old 8/8, new 0/5', since(500, 'ReplicaSetUpdated'), 'ReplicaSetUpdated', 100_000],
  ['exceeds the deadline', 'old 8/8, new 0/5', since(600, 'ReplicaSetUpdated'), 'ProgressDeadlineExceeded', undefined],
  ['stays timed out', 'old 8/8, new 0/5', since(1, 'ProgressDeadlineExceeded'), 'ProgressDeadlineExceeded', undefined],
  [
    'restarts the deadline on progress',
    'old 8/8, new 1/5',
    since(600, 'ReplicaSetUpdated'),
    'ReplicaSetUpdated',
    600_000,
  ],
  [
    'restarts it for a new template',
    'old 8/8, new 0/5',
    since(900, 'NewReplicaSetAvailable', 'old'),
    'ReplicaSetUpdated',
    600_000,
  ],
  [
    'has no deadline for pods lost later',
    'new 8/10',
    { ...since(900, 'NewReplicaSetAvailable'), replicas: 10, updatedReplicas: 10 },
    'NewReplicaSetAvailable',
    undefined,
  ],
] as const)
  test(`the Progressing condition ${title}`, () => {
    const next = planFor(sets, {}, status)
    const condition = next.status?.conditions?.find(({ type }) => type === 'Progressing')
    assert.equal([condition?.reason, next.requeueAfterMs], [reason, requeueAfterMs])
  })

for (const [title, before, after, expected] of [
  ['progress', 'old 8/8, new 0/5', 'old 8/8, new 1/5', true],
  ['a lost replica', 'old 8/8, new 1/5', 'old 8/8, new 0/5', false],
  ['minimum availability', 'new 7/10', 'new 8/10', false],
  ['completion', 'new 9/10', 'new 10/10', false],
] as const)
  test(`a status that reports ${title} ${expected ? 'can' : 'cannot'} be postponed`, () => {
    const stored = planFor(before).status
    assert.is(isIntermediate(stored, planFor(after, {}, stored).status), expected)
  })

test('pods on isolated machines are no substitute for reachable ones, and go first', () => {
  const listChanges = (sets: string, cutOff: Record<string, number>): string[] => {
    const cutOffPods = ({ metadata }: Readonly<ReplicaSet>): number => cutOff[metadata.name] ?? 0
    const observed = { deployment: deployment(), sets: replicaSets(sets), remainingPods: () => 0, nowMs: NOW_MS }
    return plan({ ...observed, cutOffPods }).actions.flatMap(sizeChange)
  }
  assert.equal(listChanges('old 8/8, new 2/5', { new: 2 }), [])
  assert.equal(listChanges('a 8/8, b 2/2, new 0/3', { b: 2 }), ['b 0'])
  assert.equal(listChanges('old 8/8, new 2/5', { old: 8, new: 2 }), ['old 6'])
})

test.run()
