import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { plan } from '../../../../controllers/disruption/plan.ts'
import type { PodDisruptionBudget } from '../../../../crds/index.ts'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import type { Unit } from '../../../../crds/unit/unit.ts'
import { unit } from '../../../support/objects/objects.ts'

const test = suite('disruption budget status')
const NOW = new Date('2031-01-01T00:10:00Z')

function pod(name: string, ready: boolean): ApiObject {
  const status = { phase: 'Running', conditions: [{ type: 'Ready', status: ready ? 'True' : 'False' }] }
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    spec: {},
    metadata: { name, namespace: 'default', labels: { app: 'a' } },
    status,
  }
}

function budget(spec: object, status?: object): PodDisruptionBudget {
  return {
    apiVersion: 'policy/v1',
    kind: 'PodDisruptionBudget',
    metadata: { name: 'b', namespace: 'default', generation: 3 },
    spec: { selector: { matchLabels: { app: 'a' } }, ...spec },
    status,
  } as unknown as PodDisruptionBudget
}

const owner = (kind: string, name: string, metadata: object = {}, replicas = 3) =>
  ({
    apiVersion: kind === 'Unit' ? 'flotilla.dev/v1' : 'apps/v1',
    kind,
    spec: { replicas },
    metadata: { name, uid: name, ...metadata },
  }) as unknown as ApiObject
const createdBy = ({ apiVersion, kind, metadata: { name, uid = '' } }: ApiObject) => ({
  ownerReferences: [{ apiVersion, kind, name, uid, controller: true }],
})
function withOwner<T extends Pick<ApiObject, 'metadata'>>(object: T, by: ApiObject): T {
  return { ...object, metadata: { ...object.metadata, ...createdBy(by) } }
}
const service = (name: string, isActive = true, metadata: object = {}, spec: Partial<Unit['spec']> = {}) =>
  unit(name, {
    metadata: { labels: { app: 'a' }, generation: 1, ...metadata },
    spec: { machineName: 'm1', ...spec },
    status: {
      machineName: 'm1',
      conditions: [
        {
          type: 'Active',
          status: isActive ? 'True' : 'False',
          reason: isActive ? 'Running' : 'Stopped',
          message: '',
          lastTransitionTime: '',
          observedGeneration: 1,
        },
      ],
    },
  })

const PODS = [pod('one', true), pod('two', true), pod('three', false)]
const AROUND = { pods: PODS, units: [], find: () => undefined, findMachine: () => undefined }

for (const [title, spec, expect] of [
  [
    'minAvailable 1 with two healthy pods allows one disruption',
    { minAvailable: 1 },
    [3, 2, 1, 1, 'True SufficientPods'],
  ],
  ['50% of three pods rounds up to two', { minAvailable: '50%' }, [3, 2, 2, 0, 'False InsufficientPods']],
  ['an unhealthy pod uses up maxUnavailable 1', { maxUnavailable: 1 }, [3, 2, 2, 0, 'False InsufficientPods']],
] as const)
  test(title, () => {
    const status = plan({ budget: budget(spec), context: AROUND, now: NOW }).statusUpdate?.status as unknown as Record<
      string,
      unknown
    >
    const [condition] = status.conditions as Record<string, unknown>[]
    const { expectedPods, currentHealthy, desiredHealthy, disruptionsAllowed, observedGeneration } = status
    const reported = `${condition?.status} ${condition?.reason}`
    assert.equal([expectedPods, currentHealthy, desiredHealthy, disruptionsAllowed, reported], [...expect])
    assert.equal([observedGeneration, condition?.observedGeneration], [3, 3])
  })

const DEPLOYMENT = owner('Deployment', 'web')
const [OLD, NEW] = [
  owner('ReplicaSet', 'old', createdBy(DEPLOYMENT), 1),
  owner('ReplicaSet', 'new', createdBy(DEPLOYMENT), 3),
]
const SET = owner('Unit', 'web@.service', {}, 2)
const JOB = owner('Job', 'work')
const MAKERS = [DEPLOYMENT, OLD, NEW, SET]
const find = (kind: { readonly kind: string }, name: string) =>
  MAKERS.find((each) => each.kind === kind.kind && each.metadata.name === name)

interface Counted {
  readonly pods?: readonly ApiObject[]
  readonly units?: readonly Unit[]
  readonly status?: object
}
const ONE_AWAY = { maxUnavailable: 1 }
const COUNTS: readonly [
  title: string,
  spec: object,
  around: Counted,
  expect: readonly [number, number, number, number],
][] = [
  ['pods and units count together', ONE_AWAY, { pods: PODS.slice(0, 2), units: [service('a.service')] }, [3, 3, 2, 1]],
  [
    'a unit that is down counts as missing',
    ONE_AWAY,
    { pods: PODS.slice(0, 2), units: [service('a.service', false)] },
    [3, 2, 2, 0],
  ],
  [
    'inactive units, parents and units with other labels do not count',
    ONE_AWAY,
    {
      units: [
        service('off.service', true, {}, { desiredState: 'inactive' }),
        service('web@.service', true, {}, { replicas: 2 }),
        service('other.service', true, { labels: { app: 'b' } }),
      ],
    },
    [0, 0, 0, 0],
  ],
  [
    'a deleted pod that is not recreated yet counts as missing',
    ONE_AWAY,
    { pods: PODS.slice(0, 2).map((each) => withOwner(each, NEW)) },
    [3, 2, 2, 0],
  ],
  [
    'a Deployment counts once, regardless of its ReplicaSets',
    ONE_AWAY,
    { pods: [withOwner(pod('one', true), OLD), withOwner(pod('two', true), NEW), withOwner(pod('three', true), NEW)] },
    [3, 3, 2, 1],
  ],
  [
    'an absent instance of a unit set counts as missing',
    ONE_AWAY,
    { units: [withOwner(service('web@1.service'), SET)] },
    [2, 1, 1, 0],
  ],
  [
    'a pod whose owner has no replica count counts as one',
    ONE_AWAY,
    { pods: PODS.slice(0, 2).map((each) => withOwner(each, JOB)) },
    [2, 2, 1, 1],
  ],
  [
    'an absolute minAvailable applies to the existing pods',
    { minAvailable: 1 },
    { pods: [withOwner(pod('one', true), NEW)] },
    [1, 1, 1, 0],
  ],
  [
    'an evicted unit does not count until it has left its machine',
    { minAvailable: 1 },
    {
      units: [service('a.service'), service('b.service')],
      status: { disruptedPods: { 'a.service@m1': '2031-01-01T00:09:50Z', 'b.service@m2': '2031-01-01T00:09:50Z' } },
    },
    [2, 1, 1, 0],
  ],
]
for (const [title, spec, { pods = [], units = [], status }, expect] of COUNTS)
  test(title, () => {
    const reported = plan({ budget: budget(spec, status), context: { ...AROUND, pods, units, find }, now: NOW })
      .statusUpdate?.status
    assert.equal(
      [reported?.expectedPods, reported?.currentHealthy, reported?.desiredHealthy, reported?.disruptionsAllowed],
      [...expect],
    )
  })

test('an unchanged status is not written again', () => {
  const first = plan({ budget: budget({ minAvailable: 1 }), context: AROUND, now: NOW })
  const later = new Date(NOW.getTime() + 60_000)
  const again = plan({
    budget: budget({ minAvailable: 1 }, first.statusUpdate?.status ?? {}),
    context: AROUND,
    now: later,
  })
  assert.is(again.statusUpdate, undefined)
})

test('an eviction counts until it is observed, or for at most two minutes', () => {
  const known = { disruptedPods: { one: '2031-01-01T00:09:00Z' } }
  const { statusUpdate, requeueAtMs } = plan({ budget: budget({ minAvailable: 1 }, known), context: AROUND, now: NOW })
  assert.is(statusUpdate?.status?.disruptionsAllowed, 0)
  assert.is(requeueAtMs, Date.parse('2031-01-01T00:11:00Z'))
})

test.run()
