import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Action } from '../../../../controllers/drain/plan.ts'
import { EVICT_FROM_ANNOTATION, MOVED_FROM } from '../../../../crds/keys/machines.ts'
import type { Pod, PodDisruptionBudget } from '../../../../crds/kubernetes/index.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import type { Unit } from '../../../../crds/unit/unit.ts'
import { machine, unit, withFault } from '../../../support/objects/objects.ts'
import { type Fleet, planFleet } from './plan-fleet.ts'

const test = suite('drain plan')
const now = new Date(0)

const ACTIVE = { type: 'Active', status: 'True', reason: 'Running', message: '', lastTransitionTime: '' } as const
type Facts = Parameters<typeof unit>[1] & { readonly on?: string }

/** A unit that is running on its scheduled machine. */
const runs = (name: string, on: string, { spec, metadata, status }: Facts = {}): Unit =>
  unit(name, {
    metadata: { uid: name, ...metadata },
    spec: { machineName: on, ...spec },
    status: { machineName: on, conditions: [ACTIVE], ...status },
  })
const follows = (leader: string) => ({ spec: { placement: { machineOf: [leader] } } })
const moved = (name: string, spec: Partial<Unit['spec']>, status: Unit['status']) =>
  unit(name, { metadata: { annotations: { [MOVED_FROM]: 'm1' } }, spec, ...(status && { status }) })
const noPlace = { ...ACTIVE, type: 'Scheduled', status: 'False', reason: 'NoMachineFits', message: 'no room' } as const

const drained = (parallel?: string, more: Partial<NonNullable<Machine['spec']>> = {}): Machine =>
  machine('m1', {
    spec: {
      unschedulable: true,
      taints: [{ key: 'flotilla.dev/drain', effect: 'NoSchedule', ...(parallel && { value: parallel }) }],
      ...more,
    },
  })
const set = (name: string, replicas: number, maxUnavailable?: number) =>
  unit(name, {
    metadata: { uid: name },
    spec: { replicas, ...(maxUnavailable !== undefined && { maxUnavailable }) },
  })
const childOf = (parent: string) => ({
  ownerReferences: [{ apiVersion: 'flotilla.dev/v1', kind: 'Unit', name: parent, uid: parent, controller: true }],
})
const instance = (name: string, on: string, parent: string, facts: Facts = {}) =>
  runs(name, on, { ...facts, metadata: childOf(parent) })
const budget = (app: string, minAvailable: number) =>
  ({
    metadata: { name: 'pdb', namespace: 'default' },
    spec: { minAvailable, selector: { matchLabels: { app } } },
  }) as unknown as PodDisruptionBudget

const pod = (name: string, owner?: string, metadata: object = {}) =>
  ({
    metadata: {
      name,
      namespace: 'default',
      ...(owner && { ownerReferences: [{ kind: owner, name: 'owner', controller: true }] }),
      ...metadata,
    },
    spec: { nodeName: 'm1', containers: [] },
  }) as unknown as Pod

const readyPod = (name: string, nodeName: string, namespace = 'default') =>
  ({
    ...pod(name, 'ReplicaSet', { namespace, labels: { app: 'x' } }),
    spec: { nodeName, containers: [] },
    status: { phase: 'Running', conditions: [{ type: 'Ready', status: 'True' }] },
  }) as unknown as Pod

const brief = (action: Action): string => {
  switch (action.do) {
    case 'claim':
      return `claim ${Object.keys(action.budget.status?.disruptedPods ?? {}).join('+')}`
    case 'take-off':
      return `off ${action.units.map(({ metadata }) => metadata.name).join('+')}`
    case 'evict':
      return `evict ${action.maxEvictions} of ${action.pods.map(({ metadata }) => metadata.name).join('+')}`
    case 'replace':
    case 'keep':
      return `${action.do} ${action.pod.metadata.name}`
    case 'forget':
      return `forget ${action.unit.metadata.name} ${action.marks.map((mark) => mark.split('/')[1]).join('+')}`
    case 'end':
      return `end ${action.machine.metadata.name}`
    case 'report':
      return action.condition ? `${action.condition.reason}: ${action.condition.message}` : 'take the condition away'
  }
}

interface Row {
  readonly title: string
  readonly machines?: readonly Machine[]
  readonly units: readonly Unit[]
  readonly pods?: readonly Pod[]
  readonly budgets?: Fleet['budgets']
  readonly refused?: ReadonlyMap<string, string>
  /** The expected actions, with the condition last. */
  readonly expect: readonly (string | RegExp)[]
}

const rows: readonly Row[] = [
  {
    title: 'a machine that is only cordoned keeps all its workloads',
    machines: [machine('m1', { spec: { unschedulable: true } }), machine('m2')],
    units: [runs('a.service', 'm1')],
    expect: [],
  },
  {
    title: 'an empty machine is drained at once',
    units: [runs('a.service', 'm2')],
    expect: ['Drained: nothing is left to move'],
  },
  {
    title: 'units move in name order, up to the concurrency limit',
    machines: [drained('2'), machine('m2')],
    units: [runs('c.service', 'm1'), runs('b.service', 'm1'), runs('a.service', 'm1')],
    expect: [
      'off a.service',
      'off b.service',
      'Draining: 3 units to go; moving: a.service (stopping), b.service (stopping); waiting: c.service (queued behind other moves)',
    ],
  },
  {
    title: 'pods are evicted too, except DaemonSet pods and pods without a controller',
    units: [],
    pods: [pod('a', 'ReplicaSet'), pod('b', 'DaemonSet'), pod('c')],
    expect: ['evict 4 of a', 'Draining: 1 pod to go; staying: pod/default/c (no controller would recreate it)'],
  },
  {
    title: 'units and pods share the concurrency limit',
    machines: [drained('3'), machine('m2')],
    units: [runs('a.service', 'm1')],
    pods: [pod('a', 'ReplicaSet'), pod('b', 'Job'), pod('c', 'Job', { deletionTimestamp: 'now' })],
    expect: ['off a.service', 'evict 1 of a+b', /^Draining: 1 unit and 3 pods to go/],
  },
  {
    title: 'on a faulty machine, only an overdue deletion frees its slot',
    machines: [withFault(drained('2'), 'docker'), machine('m2')],
    units: [],
    pods: [
      pod('a', 'ReplicaSet'),
      pod('b', 'Job'),
      pod('c', 'Job', { deletionTimestamp: '1960-01-01T00:00:00Z' }),
      pod('d', 'Job', { deletionTimestamp: '2100-01-01T00:00:00Z' }),
    ],
    expect: ['evict 1 of a+b', /^Draining: /],
  },
  {
    title: 'the default concurrency is four',
    units: ['a', 'b', 'c', 'd', 'e'].map((name) => runs(`${name}.service`, 'm1')),
    expect: ['off a.service', 'off b.service', 'off c.service', 'off d.service', /^Draining: 5 units/],
  },
  {
    title: 'the next units move only when the earlier ones are healthy elsewhere',
    machines: [drained('1'), machine('m2')],
    units: [moved('a.service', { machineName: 'm2' }, { machineName: 'm2' }), runs('b.service', 'm1')],
    expect: [
      /^Draining: 1 unit to go; moving: a.service \(starting on m2\); waiting: b.service \(queued behind other moves\)/,
    ],
  },
  {
    title: 'a unit that is healthy elsewhere no longer counts as moving',
    machines: [drained('1'), machine('m2')],
    units: [
      moved('a.service', { machineName: 'm2' }, { machineName: 'm2', conditions: [ACTIVE] }),
      runs('b.service', 'm1'),
    ],
    expect: ['off b.service', 'forget a.service moved-from', /^Draining/],
  },
  {
    title: 'an unschedulable unit blocks no other and is reported',
    machines: [drained('1'), machine('m2')],
    units: [moved('a.service', {}, { conditions: [noPlace] }), runs('b.service', 'm1')],
    expect: ['off b.service', /^Draining: .*; on no machine: a.service \(no room\)$/],
  },
  {
    title: 'a move ends when the unit fails on its new machine',
    machines: [drained('1'), machine('m2')],
    units: [
      moved(
        'a.service',
        { machineName: 'm2' },
        { machineName: 'm2', conditions: [{ ...ACTIVE, status: 'False', reason: 'Failed' }] },
      ),
    ],
    expect: ['forget a.service moved-from', /^Drained/],
  },
  {
    title: 'a machine is reported as drained only after its units have stopped there',
    units: [moved('a.service', { machineName: 'm2' }, { machineName: 'm1', conditions: [ACTIVE] })],
    expect: ['Draining: 1 unit to go; moving: a.service (stopping)'],
  },
  {
    title: 'MachineOf followers move in one batch with their target, even above the concurrency limit',
    machines: [drained('2'), machine('m2')],
    units: [
      runs('a.timer', 'm1', follows('z.service')),
      runs('b.timer', 'm1', follows('z.service')),
      runs('c.service', 'm1'),
      runs('z.service', 'm1'),
    ],
    expect: ['off z.service+a.timer+b.timer', /waiting: c.service \(queued behind other moves\)/],
  },
  {
    title: 'units that reference each other with MachineOf move together',
    units: [runs('a.service', 'm1', follows('b.service')), runs('b.service', 'm1', follows('a.service'))],
    expect: [/^off (a.service\+b.service|b.service\+a.service)$/, /^Draining/],
  },
  {
    title: 'units with failover none or a toleration, their peers and Global instances stay and are reported',
    units: [
      runs('a.service', 'm1', { spec: { failover: 'none' } }),
      runs('b.service', 'm1', {
        spec: { placement: { tolerations: [{ key: 'flotilla.dev/drain', operator: 'Exists' }] } },
      }),
      runs('c.service', 'm1', follows('d.service')),
      runs('d.service', 'm1', { spec: { failover: 'none' } }),
      instance('log.m1.service', 'm1', 'log.service', { spec: { placement: { global: true } } }),
    ],
    expect: [
      'Drained: nothing is left to move; staying: a.service (its failover is none), b.service (it tolerates ' +
        'flotilla.dev/drain), d.service + c.service (with d.service: its failover is none); staying: 1 unit of Global units',
    ],
  },
  {
    title: 'an exclusive unit moves normally: its holder releases it before another claims it',
    units: [runs('a.service', 'm1', { spec: { failover: 'exclusive' } })],
    expect: ['off a.service', /^Draining/],
  },
  {
    title: 'the maxUnavailable of a replicated unit applies across all machines',
    units: [
      set('web@.service', 3),
      instance('web@1.service', 'm1', 'web@.service'),
      instance('web@2.service', 'm1', 'web@.service'),
      instance('web@3.service', 'm2', 'web@.service'),
    ],
    expect: ['off web@1.service', /waiting: web@2.service \(web@.service allows 1 unavailable and has 0\)/],
  },
  {
    title: 'an instance that is down on another machine counts against maxUnavailable',
    units: [
      set('web@.service', 2),
      instance('web@1.service', 'm1', 'web@.service'),
      instance('web@2.service', 'm2', 'web@.service', { status: { machineName: '' } }),
    ],
    expect: ['Held: 1 unit to go; waiting: web@1.service (web@.service allows 1 unavailable and has 1)'],
  },
  {
    title: 'moving an instance that is already down does not count against maxUnavailable',
    units: [
      set('web@.service', 2, 1),
      instance('web@1.service', 'm1', 'web@.service', { status: { conditions: [] } }),
      instance('web@2.service', 'm2', 'web@.service'),
    ],
    expect: ['off web@1.service', /^Draining/],
  },
  {
    title: 'no instance is drained during a rollout, even before its new content is observed',
    units: [
      unit('web@.service', { metadata: { uid: 'web@.service', generation: 2 }, status: { observedGeneration: 1 } }),
      instance('web@1.service', 'm1', 'web@.service'),
      unit('api@.service', {
        metadata: { uid: 'api@.service' },
        status: {
          desiredReplicas: 2,
          updatedReplicas: 1,
          conditions: [{ ...ACTIVE, type: 'Progressing', reason: 'RollingOut' }],
        },
      }),
      instance('api@1.service', 'm1', 'api@.service'),
    ],
    expect: [
      'Held: 2 units to go; waiting: api@1.service (api@.service is rolling out), web@1.service (web@.service is rolling out)',
    ],
  },
  {
    title: 'a disruption budget counts the units it selects',
    units: ['a', 'b', 'c'].map((name) =>
      runs(`${name}.service`, name === 'c' ? 'm2' : 'm1', { metadata: { labels: { app: 'x' } } }),
    ),
    budgets: [budget('x', 2)],
    expect: [
      'claim a.service@m1',
      'off a.service',
      /waiting: b.service \(the disruption budget pdb needs 2 and has 3\)/,
    ],
  },
  {
    title: 'a disruption budget counts pods together with units',
    units: [runs('a.service', 'm1', { metadata: { labels: { app: 'x' } } })],
    pods: [readyPod('p', 'm2'), readyPod('q', 'm2', 'elsewhere')],
    budgets: [budget('x', 2)],
    expect: [/waiting: a.service \(the disruption budget pdb needs 2 and has 2\)/],
  },
  {
    title: 'pods blocked by a disruption budget are reported by name',
    units: [],
    pods: [pod('p', 'ReplicaSet'), pod('q', 'ReplicaSet')],
    refused: new Map([['pod/default/q', 'the disruption budget web needs 2']]),
    expect: ['evict 4 of p+q', 'Draining: 2 pods to go; waiting: pod/default/q (the disruption budget web needs 2)'],
  },
  {
    title: 'a disruption reserved before a crash is carried out after it',
    units: ['a', 'b'].map((name) => runs(`${name}.service`, 'm1', { metadata: { labels: { app: 'x' } } })),
    budgets: [
      {
        ...budget('x', 1),
        status: { disruptedPods: { 'b.service@m1': now.toISOString() } },
      } as unknown as PodDisruptionBudget,
    ],
    expect: ['off b.service', /waiting: a.service \(the disruption budget pdb needs 1 and has 1\)/],
  },
  {
    title: 'a unit that fits no other machine moves last',
    machines: [drained('2'), machine('m2')],
    units: [
      runs('a.service', 'm1', { spec: { placement: { machineSelector: { matchLabels: { no: 'where' } } } } }),
      runs('b.service', 'm1'),
    ],
    expect: ['off b.service', /waiting: a.service \(moves last: it fits on no other machine\)/],
  },
  {
    title: 'a unit that fits nowhere else is evicted when it is the last',
    units: [runs('a.service', 'm1', { spec: { placement: { machineSelector: { matchLabels: { no: 'where' } } } } })],
    expect: ['off a.service', /^Draining/],
  },
  {
    title: 'only individually evicted units leave a machine that is not draining',
    machines: [machine('m1'), machine('m2')],
    units: [
      runs('a.service', 'm1', { metadata: { annotations: { [EVICT_FROM_ANNOTATION]: 'm1' } } }),
      runs('b.service', 'm1'),
    ],
    expect: ['off a.service', 'Draining: 1 unit to go; moving: a.service (stopping)'],
  },
  {
    title: 'an eviction request for another machine is cleared',
    machines: [machine('m1'), machine('m2')],
    units: [runs('a.service', 'm2', { metadata: { annotations: { [EVICT_FROM_ANNOTATION]: 'm1' } } })],
    expect: ['forget a.service evict-from'],
  },
  {
    title: 'uncordoning a machine ends its drain',
    machines: [{ ...drained('1', { unschedulable: false }) }],
    units: [runs('a.service', 'm1')],
    expect: ['end m1'],
  },
  {
    title: 'the Drained condition is removed when the drain ends',
    machines: [machine('m1', { ready: 'True' })].map((each) => ({
      ...each,
      status: { conditions: [...(each.status?.conditions ?? []), { ...ACTIVE, type: 'Drained' }] },
    })),
    units: [],
    expect: ['take the condition away'],
  },
]

for (const { title, expect, ...given } of rows)
  test(title, () => {
    const actions = planFleet({ machines: [drained(), machine('m2')], budgets: [], ...given, now }).map(brief)
    assert.is(actions.length, expect.length, actions.join('\n'))
    for (const [at, each] of expect.entries())
      if (typeof each === 'string') assert.is(actions[at], each)
      else assert.match(actions[at] ?? '', each)
  })

test('an unchanged condition is not written again', () => {
  const units = [runs('a.service', 'm2')]
  const [report] = planFleet({ machines: [drained()], units, budgets: [], now })
  assert.ok(report?.do === 'report' && report.condition)
  const reported = drained()
  const conditions = [{ ...report.condition, lastTransitionTime: '2026-01-01T00:00:00Z' }]
  assert.equal(planFleet({ machines: [{ ...reported, status: { conditions } }], units, budgets: [], now }), [])
})

test.run()
