/** Longer than 400 lines: it is one table of decisions, to be read in one piece. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Action, type Observed, plan } from '../../../../controllers/unit-set/plan.ts'
import { MOVED_FROM } from '../../../../crds/keys/machines.ts'
import { INSTANCE_OF, PREVIOUSLY_EXITED_ANNOTATION } from '../../../../crds/keys/workloads.ts'
import type { Unit } from '../../../../crds/unit/unit.ts'
import { checkUnitName, instanceName } from '../../../../crds/unit/unit-name.ts'
import { isParent } from '../../../../crds/unit/unit-set.ts'
import { maxUnavailableOf } from '../../../../lib/domain/workloads/max-unavailable.ts'
import { unit } from '../../../support/objects/objects.ts'

const test = suite('unit set plan')
const OLD = '[Service]\nExecStart=/bin/old\n'
const NEW = '[Service]\nExecStart=/bin/new\n'
const GLOBAL = `${NEW}[X-Fleet]\nGlobal=true\n`
const GENERATION = 2

type Spec = Partial<Unit['spec']>
const set = (spec: Spec, name = 'web@.service', more: Partial<Unit> = {}) => ({
  ...unit(name, { spec: { content: NEW, ...spec }, metadata: { uid: 'p', generation: 7 } }),
  ...more,
})

interface ReportedStatus {
  readonly active?: 'True' | 'False'
  readonly reason?: string
  readonly generation?: number
  readonly subState?: string
}
const status = ({
  active = 'True',
  reason = 'Running',
  generation = GENERATION,
  subState,
}: ReportedStatus): Unit['status'] => ({
  currentState: 'launched',
  ...(subState === undefined ? {} : { systemd: { subState } }),
  conditions: [
    {
      type: 'Active',
      status: active,
      reason,
      message: 'said by a test',
      lastTransitionTime: '2031-01-01T00:00:00Z',
      observedGeneration: generation,
    },
  ],
})
/** An instance that runs the newest content on m1, unless overridden. */
function child(
  name: string,
  spec: Spec = {},
  reported: ReportedStatus | null = {},
  metadata: Partial<Unit['metadata']> = {},
): Unit {
  const owner = { apiVersion: 'flotilla.dev/v1', kind: 'Unit', name: 'web@.service', uid: 'p', controller: true }
  const parent = name.startsWith('web@') ? 'web@.service' : 'web.service'
  const annotations = { ...metadata.annotations, [INSTANCE_OF]: parent }
  return unit(name, {
    spec: { content: NEW, machineName: 'm1', ...spec },
    metadata: { generation: GENERATION, ownerReferences: [owner], ...metadata, annotations },
    ...(reported === null ? {} : { status: { ...status(reported), machineName: spec.machineName ?? 'm1' } }),
  })
}
const web = (n: number | string, spec?: Spec, reported?: ReportedStatus | null) =>
  child(`web@${n}.service`, spec, reported)
const old = (n: number, reported?: ReportedStatus | null, spec: Spec = {}) =>
  web(n, { content: OLD, ...spec }, reported)
const failed = { active: 'False', reason: 'Failed' } as const
const starting = { active: 'False', reason: 'Starting' } as const
const skipped = { active: 'False', reason: 'Skipped' } as const
const restedBefore = { annotations: { [PREVIOUSLY_EXITED_ANNOTATION]: 'true' } }
const deleting = { deletionTimestamp: '2031-01-01T00:00:00Z' }
const onMachine = (machine: string, spec: Spec = {}, reported?: ReportedStatus | null) =>
  child(
    `web.${machine}.service`,
    { content: GLOBAL, unitName: 'web.service', machineName: machine, failover: 'none', ...spec },
    reported,
  )
const everywhere = (spec: Spec = {}) => set({ content: GLOBAL, ...spec }, 'web.service')

function brief(action: Action): string {
  if (action.do === 'delete') return `- ${action.child.metadata.name}`
  if (action.do === 'create') return `+ ${action.name}`
  if (action.do === 'update')
    return `~ ${action.child.metadata.name}${action.spec.content === OLD ? ' (not its content)' : ''}`
  const { counts, condition } = action.report
  if (!counts) return 'no counts'
  const { desiredReplicas: d, replicas: r, activeReplicas: a, readyReplicas: y, updatedReplicas: u } = counts
  return `${[d, r, a, y, u].join(' ')} ${condition?.status} ${condition?.reason}`
}
const observe = (parent: Unit, children: readonly Unit[] = [], more: Partial<Observed> = {}): Observed => ({
  parent,
  children,
  machines: [],
  now: new Date(0),
  isReachable: () => true,
  isNameTaken: () => false,
  healthyForMs: () => 60_000,
  ...more,
})
const planned = (observed: Observed) => plan(observed).map(brief)
const taken = (...names: string[]) => ({ isNameTaken: (name: string) => names.includes(name) })
const freshly = (...names: string[]) => ({
  healthyForMs: ({ metadata }: Readonly<Unit>) => (names.includes(metadata.name) ? 499 : 500),
})
const away = (...names: string[]) => ({ isReachable: (name: string) => !names.includes(name) })

type Row = readonly [title: string, observed: Observed, expect: readonly string[]]

/** The last line holds the desired, existing, active, ready and updated counts, and the Progressing condition. */
const rows: readonly Row[] = [
  [
    'replicas of a template are its instances',
    observe(set({ replicas: 2 })),
    ['+ web@1.service', '+ web@2.service', '2 0 0 0 0 True RollingOut'],
  ],
  [
    'instances of a non-template unit get their own names',
    observe(set({ replicas: 1 }, 'web.service')),
    ['+ web.1.service', '1 0 0 0 0 True RollingOut'],
  ],
  ['zero replicas create no instances', observe(set({ replicas: 0 })), ['0 0 0 0 0 True Complete']],
  [
    'a set whose instances are all up to date is complete',
    observe(set({ replicas: 2 }), [web(1), web(2)]),
    ['2 2 2 2 2 True Complete'],
  ],
  [
    'scaling down removes the highest-numbered instances first',
    observe(
      set({ replicas: 1 }),
      [1, 2, 9, 10].map((n) => web(n)),
    ),
    ['- web@10.service', '- web@9.service', '- web@2.service', '1 1 1 1 1 True Complete'],
  ],
  [
    'a missing instance number is recreated',
    observe(set({ replicas: 3 }), [web(1), web(3)]),
    ['+ web@2.service', '3 2 2 2 2 True RollingOut'],
  ],
  [
    'an instance that is being deleted is waited for',
    observe(set({ replicas: 1 }), [child('web@1.service', {}, {}, deleting)]),
    ['1 0 0 0 0 True RollingOut'],
  ],
  [
    'a terminating instance is not deleted twice',
    observe(set({ replicas: 0 }), [child('web@1.service', {}, {}, deleting)]),
    ['0 0 0 0 0 True Complete'],
  ],
  [
    'a set that is being deleted creates and changes nothing',
    observe(set({ replicas: 3 }, 'web@.service', { metadata: { name: 'web@.service', uid: 'p', ...deleting } }), [
      old(1),
    ]),
    [],
  ],
  [
    'new content rolls out one instance at a time, lowest first',
    observe(set({ replicas: 3 }), [old(1), old(2), old(3)]),
    ['~ web@1.service', '3 3 3 3 0 True RollingOut'],
  ],
  [
    'a drained instance counts as down regardless of its status, and is updated first',
    observe(set({ replicas: 2 }), [
      old(1),
      child('web@2.service', { content: OLD, machineName: '' }, {}, { annotations: { [MOVED_FROM]: 'm1' } }),
    ]),
    ['~ web@2.service', '2 2 2 1 0 True RollingOut'],
  ],
  [
    'the rollout waits until the updated instance is active',
    observe(set({ replicas: 3 }), [web(1, {}, starting), old(2), old(3)]),
    ['3 3 2 2 1 True RollingOut'],
  ],
  [
    'a status for the previous spec does not count',
    observe(set({ replicas: 3 }), [web(1, {}, { generation: 1 }), old(2), old(3)]),
    ['3 3 3 2 1 True RollingOut'],
  ],
  [
    'the rollout continues once the updated instance is active',
    observe(set({ replicas: 3 }), [web(1), old(2), old(3)]),
    ['~ web@2.service', '3 3 3 3 1 True RollingOut'],
  ],
  [
    'an updated instance must stay healthy for a while, because a simple service is active before its program runs',
    observe(set({ replicas: 3 }), [web(1), old(2), old(3)], freshly('web@1.service')),
    ['3 3 3 3 1 True RollingOut'],
  ],
  [
    'minReadySeconds sets how long an updated instance must stay healthy',
    observe(set({ replicas: 2, minReadySeconds: 0 }), [web(1), old(2)], freshly('web@1.service')),
    ['~ web@2.service', '2 2 2 2 1 True RollingOut'],
  ],
  [
    'a longer minReadySeconds delays the rollout',
    observe(set({ replicas: 2, minReadySeconds: 61 }), [web(1), old(2)]),
    ['2 2 2 2 1 True RollingOut'],
  ],
  [
    'minReadySeconds has no effect without a rollout',
    observe(set({ replicas: 2 }), [web(1), web(2)], freshly('web@1.service', 'web@2.service')),
    ['2 2 2 2 2 True Complete'],
  ],
  [
    'a service that exited successfully counts as having been active',
    observe(set({ replicas: 2 }), [web(1, {}, { active: 'False', reason: 'Completed' }), old(2)]),
    ['~ web@2.service', '2 2 1 1 1 True RollingOut'],
  ],
  [
    'a failed instance stops the rollout',
    observe(set({ replicas: 3 }), [web(1, {}, failed), old(2), old(3)]),
    ['3 3 2 2 1 False InstanceFailed'],
  ],
  [
    'an instance that systemd skips stops the rollout',
    observe(set({ replicas: 3 }), [web(1, {}, skipped), old(2), old(3)]),
    ['3 3 2 2 1 False InstanceFailed'],
  ],
  [
    'an instance that exits immediately stops the rollout',
    observe(set({ replicas: 2 }), [web(1, {}, { active: 'False', reason: 'Exited' }), old(2)]),
    ['2 2 1 1 1 False InstanceFailed'],
  ],
  [
    'a previously skipped instance may be skipped again',
    observe(set({ replicas: 2 }), [child('web@1.service', {}, skipped, restedBefore), old(2)]),
    ['~ web@2.service', '2 2 1 1 1 True RollingOut'],
  ],
  [
    'a refused instance stops the rollout',
    observe(set({ replicas: 2 }), [web(1, {}, { active: 'False', reason: 'Refused' }), old(2)]),
    ['2 2 1 1 1 False InstanceFailed'],
  ],
  [
    'a crash-looping instance stops the rollout',
    observe(set({ replicas: 2 }), [web(1, {}, { ...starting, subState: 'auto-restart' }), old(2)]),
    ['2 2 1 1 1 False InstanceFailed'],
  ],
  [
    'a failure of the previous spec does not stop the rollout',
    observe(set({ replicas: 2 }), [web(1, {}, { ...failed, generation: 1 }), old(2)]),
    ['2 2 1 1 1 True RollingOut'],
  ],
  [
    'a stopped rollout still creates missing instances',
    observe(set({ replicas: 3 }), [web(1, {}, failed), old(2)]),
    ['+ web@3.service', '3 2 1 1 1 False InstanceFailed'],
  ],
  [
    'a stopped rollout scales down, but keeps a good instance in place of the failed one',
    observe(set({ replicas: 1 }), [web(1, {}, failed), old(2), old(3)]),
    ['- web@3.service', '1 2 1 0 1 False InstanceFailed'],
  ],
  [
    'newer content resumes a stopped rollout, starting with instances that are down',
    observe(set({ replicas: 3 }), [old(1), old(2, failed), old(3)]),
    ['~ web@2.service', '3 3 2 2 0 True RollingOut'],
  ],
  [
    'updating an instance that is down uses no budget',
    observe(set({ replicas: 3 }), [old(1, failed), old(2, failed), old(3)]),
    ['~ web@1.service', '~ web@2.service', '3 3 1 1 0 True RollingOut'],
  ],
  [
    'maxUnavailable can exceed one',
    observe(
      set({ replicas: 4, maxUnavailable: 2 }),
      [1, 2, 3, 4].map((n) => old(n)),
    ),
    ['~ web@1.service', '~ web@2.service', '4 4 4 4 0 True RollingOut'],
  ],
  [
    'a maxUnavailable percentage is rounded down',
    observe(
      set({ replicas: 5, maxUnavailable: '50%' }),
      [1, 2, 3, 4, 5].map((n) => old(n)),
    ),
    ['~ web@1.service', '~ web@2.service', '5 5 5 5 0 True RollingOut'],
  ],
  [
    'an instance that is already down counts as unavailable',
    observe(set({ replicas: 4, maxUnavailable: 2 }), [web(1, {}, starting), old(2), old(3), old(4)]),
    ['~ web@2.service', '4 4 3 3 1 True RollingOut'],
  ],
  [
    'maxUnavailable 0 pauses the rollout',
    observe(set({ replicas: 2, maxUnavailable: 0 }), [old(1), old(2, failed)]),
    ['2 2 1 1 0 False Held'],
  ],
  [
    'an unscheduled instance blocks no other and is updated last',
    observe(set({ replicas: 2 }), [old(1, null, { machineName: '' }), old(2)]),
    ['~ web@2.service', '2 2 1 1 0 True RollingOut'],
  ],
  [
    'an instance that is about to fail over counts as unavailable',
    observe(set({ replicas: 2 }), [old(1, starting, { machineName: 'm9' }), old(2)], away('m9')),
    ['2 2 1 1 0 True RollingOut'],
  ],
  [
    'an instance that stays on an unreachable machine blocks no other',
    observe(
      set({ replicas: 2, failover: 'none' }),
      [old(1, starting, { machineName: 'm9', failover: 'none' }), old(2, {}, { failover: 'none' })],
      away('m9'),
    ),
    ['~ web@2.service', '2 2 1 1 0 True RollingOut'],
  ],
  [
    'an instance is not updated while its machine is unreachable',
    observe(set({ replicas: 2 }), [old(1, {}, { machineName: 'm9' }), web(2)], away('m9')),
    ['2 2 2 2 1 True RollingOut'],
  ],
  [
    'unscheduled instances are updated in the end',
    observe(set({ replicas: 2 }), [old(1, null, { machineName: '' }), web(2)]),
    ['~ web@1.service', '2 2 1 1 1 True RollingOut'],
  ],
  [
    'a machine that becomes unreachable during its update is waited for',
    observe(set({ replicas: 2 }), [web(1, { machineName: 'm9' }, starting), old(2)], away('m9')),
    ['2 2 1 1 1 True RollingOut'],
  ],
  [
    'fields that restart nothing change on all instances at once, without the content',
    observe(set({ replicas: 2, desiredState: 'loaded', maxUnavailable: 0 }), [old(1), old(2)]),
    ['~ web@1.service (not its content)', '~ web@2.service (not its content)', '2 2 2 2 0 False Held'],
  ],
  [
    'a stopped set takes new content at once',
    observe(set({ replicas: 2, desiredState: 'inactive' }), [
      old(1, null, { desiredState: 'inactive' }),
      old(2, null, { desiredState: 'inactive' }),
    ]),
    ['~ web@1.service', '~ web@2.service', '2 2 0 0 0 True RollingOut'],
  ],
  [
    'an edited instance is reverted',
    observe(set({ replicas: 1 }), [web(1, { failover: 'none' })]),
    ['~ web@1.service', '1 1 1 1 1 True RollingOut'],
  ],
  [
    'the placement of a replica is left unchanged',
    observe(set({ replicas: 1 }), [web(1, { machineName: 'm7' })]),
    ['1 1 1 1 1 True Complete'],
  ],
  [
    'instances get the labels of the template',
    observe(set({ replicas: 1, template: { labels: { app: 'web' } } }), [web(1)]),
    ['~ web@1.service', '1 1 1 1 1 True RollingOut'],
  ],
  [
    'annotations of other writers are kept',
    observe(set({ replicas: 1 }), [child('web@1.service', {}, {}, { annotations: { a: 'b' } })]),
    ['1 1 1 1 1 True Complete'],
  ],
  [
    'an unrelated unit with an instance name is left alone and reported',
    observe(set({ replicas: 2 }), [web(2)], taken('web@1.service')),
    ['2 1 1 1 1 False NameTaken'],
  ],
  [
    'an unrelated unit does not block the rollout',
    observe(set({ replicas: 2 }), [old(2)], taken('web@1.service')),
    ['~ web@2.service', '2 1 1 1 0 False NameTaken'],
  ],
  [
    'a name that is too long is reported',
    observe(set({ replicas: 1 }, `${'x'.repeat(244)}@.service`)),
    ['1 0 0 0 0 False NameInvalid'],
  ],
  [
    'replicas and Global contradict each other: nothing runs',
    observe(everywhere({ replicas: 2 }), [], { machines: ['m1'] }),
    ['0 0 0 0 0 False Contradiction'],
  ],
  [
    'a Global unit has an instance on every machine',
    observe(everywhere(), [], { machines: ['m2', 'm1'] }),
    ['+ web.m1.service', '+ web.m2.service', '2 0 0 0 0 True RollingOut'],
  ],
  [
    'a Global set with all its instances is complete',
    observe(everywhere(), [onMachine('m1'), onMachine('m2')], { machines: ['m1', 'm2'] }),
    ['2 2 2 2 2 True Complete'],
  ],
  [
    'a machine that no longer matches loses its instance',
    observe(everywhere(), [onMachine('m1'), onMachine('m2')], { machines: ['m2'] }),
    ['- web.m1.service', '1 1 1 1 1 True Complete'],
  ],
  [
    'a manually moved instance is moved back',
    observe(everywhere(), [onMachine('m1', { machineName: 'm2' })], { machines: ['m1'] }),
    ['~ web.m1.service', '1 1 1 1 1 True RollingOut'],
  ],
  [
    'new content of a Global unit rolls out across machines',
    observe(everywhere({ content: `${GLOBAL}#` }), [onMachine('m1'), onMachine('m2')], { machines: ['m1', 'm2'] }),
    ['~ web.m1.service', '2 2 2 2 0 True RollingOut'],
  ],
  [
    'replicas are removed when the set becomes Global',
    observe(everywhere(), [child('web.1.service')], { machines: ['m1'] }),
    ['- web.1.service', '+ web.m1.service', '1 0 0 0 0 True RollingOut'],
  ],
  [
    'replicas are also removed when a machine has a numeric name',
    observe(everywhere(), [child('web.1.service')], { machines: ['1'] }),
    ['- web.1.service', '1 1 1 1 0 True RollingOut'],
  ],
  [
    'a unit that is no longer a set has no instances',
    observe(set({}, 'web.service'), [child('web.1.service')]),
    ['- web.1.service'],
  ],
  ['nor counts', observe(set({}, 'web.service', { status: { desiredReplicas: 1 } })), ['no counts']],
]

for (const [title, observed, expect] of rows) test(title, () => assert.equal(planned(observed), expect))

test('an instance of a Global unit has the name of its parent on the machine, and never fails over', () => {
  const [action] = plan(observe(everywhere(), [], { machines: ['m1'] }))
  if (action?.do !== 'create') throw new Error('nothing made')
  const { unitName, machineName, failover, content } = action.spec
  assert.equal([unitName, machineName, failover, content], ['web.service', 'm1', 'none', GLOBAL])
})

test('instances are named after spec.unitName if it differs from the object name', () => {
  const [action] = plan(observe(set({ replicas: 1, unitName: 'web@.service' }, 'shop.service')))
  if (action?.do !== 'create') throw new Error('nothing made')
  assert.equal([action.name, action.spec.unitName], ['shop.1.service', 'web@1.service'])
})

test('instances do not inherit the replication fields of their parent', () => {
  const [action] = plan(
    observe(set({ replicas: 1, maxUnavailable: 1, machineName: 'm1', template: { labels: { a: 'b' } } })),
  )
  if (action?.do !== 'create') throw new Error('nothing made')
  assert.equal(Object.keys(action.spec).toSorted(), ['content', 'desiredState', 'failover'])
  assert.equal(action.labels, { a: 'b' })
})

test('an orphaned instance is left unchanged', () => {
  const [action] = plan(observe(everywhere(), [], { machines: ['m1'] }))
  if (action?.do !== 'create') throw new Error('nothing made')
  const annotations = { ...action.annotations }
  assert.not(isParent(unit(action.name, { spec: action.spec, metadata: { annotations } })))
})

test('the message names the failed instance and the progress', () => {
  const action = plan(observe(set({ replicas: 2 }), [web(1, {}, failed), old(2)])).at(-1)
  assert.is(action?.reason, 'web@1.service: said by a test; 1 of 2 instances updated')
})

test('an unchanged status is not written again', () => {
  const observed = observe(set({ replicas: 1 }), [web(1)])
  const [action] = plan(observed)
  if (action?.do !== 'report' || !action.report.condition) throw new Error('nothing said')
  const conditions = [{ ...action.report.condition, lastTransitionTime: '2031-01-01T00:00:00Z' }]
  const parent = { ...observed.parent, status: { ...action.report.counts, conditions, observedGeneration: 7 } }
  assert.equal(plan({ ...observed, parent }), [])
})

test('the status does not grow with the number of instances, even at 5,000', () => {
  const machines = Array.from({ length: 5_000 }, (_, n) => `m${n}`)
  const action = plan(observe(everywhere(), [], { machines })).at(-1)
  if (action?.do !== 'report') throw new Error('no status was planned')
  const { rollout, ...summary } = action.report
  assert.equal(rollout, { lastProgressTime: '1970-01-01T00:00:00.000Z', steps: 0, isUpdate: false })
  assert.ok(JSON.stringify(summary).length < 400)
})

test('instance names follow the stable format that scripts rely on', () => {
  for (const [name, key, expect] of [
    ['web@.service', '3', 'web@3.service'],
    ['web.service', '3', 'web.3.service'],
    ['web.service', 'm1.example.com', 'web.m1.example.com.service'],
    ['a.b@.socket', '1', 'a.b@1.socket'],
  ] as const) {
    assert.is(instanceName(name, key), expect)
    assert.is(checkUnitName(expect), undefined)
  }
})

test('maxUnavailable resolves to a number of instances', () => {
  for (const [request, desired, expect] of [
    [undefined, 10, 1],
    [3, 10, 3],
    [0, 10, 0],
    ['25%', 10, 2],
    ['1%', 10, 1],
    ['0%', 10, 0],
    ['100%', 10, 10],
  ] as const)
    assert.is(maxUnavailableOf(request, desired), expect, `${request} of ${desired}`)
})

test('only a content update marks an instance as having been idle before the rollout', () => {
  const marks = plan(observe(set({ replicas: 2 }), [old(1, skipped), web(2)])).flatMap((action) =>
    action.do === 'update' ? action.annotations[PREVIOUSLY_EXITED_ANNOTATION] : [],
  )
  assert.equal(marks, ['true'])
  const runs = child('web@1.service', { content: OLD }, {}, restedBefore)
  const [again] = plan(observe(set({ replicas: 1 }), [runs]))
  assert.is(again?.do === 'update' && again.annotations[PREVIOUSLY_EXITED_ANNOTATION], 'false')
})

test.run()
