import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createCache } from '../../../../controllers/scheduler/cache/index.ts'
import { plan, planRound } from '../../../../controllers/scheduler/plan.ts'
import { HELD_BY } from '../../../../crds/keys/volumes.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import type { Unit } from '../../../../crds/unit/unit.ts'
import { unit } from '../../../support/objects/objects.ts'
import { brief, east, fields, on, tainted, west } from './placement-objects.ts'

const test = suite('scheduling of units with state')

/** Its state is on m2. Without state, the scheduler would choose m1. */
function db(spec: Partial<Unit['spec']> = {}, metadata: Partial<Unit['metadata']> = {}): Unit {
  const base = unit('db.service', { spec: { content: '[Service]\nStateDirectory=db\n', failover: 'none', ...spec } })
  return { ...base, metadata: { ...base.metadata, ...metadata }, status: { state: on('m2') } }
}

const BOTH = [east, west]
const TAINTED = [east, tainted('m2', 'NoExecute')]
const RETURNS = /^db.service bind m2$/
const STOPS = /^db.service unbind m2$/
const TOGETHER = /^app.service bind m2,db.service bind m2$/
const follower = db({ placement: { machineOf: ['app.service'] } })
const CASES: readonly (readonly [string, Machine[], Unit[], RegExp])[] = [
  ['it returns to its state', BOTH, [db()], RETURNS],
  ['a binding to another machine is corrected', BOTH, [db(on('m1'))], RETURNS],
  ['a transfer may bind it elsewhere', BOTH, [db(on('m1'), { annotations: { [HELD_BY]: 'a' } })], /^$/],
  ['a taint stops it', TAINTED, [db(on('m2'))], STOPS],
  ['a changed label stops it', BOTH, [db({ ...on('m2'), placement: { machineMetadata: ['region=east'] } })], STOPS],
  ['Replaces stops it', BOTH, [db(on('m2')), fields('new.service', { replaces: ['db.*'] }, on('m2'))], STOPS],
  ['it waits with the next command', TAINTED, [db()], /m1: its state is on m2 .flotilla volume move unit.db.service/],
  ['it waits after the removal of its machine', [east], [db()], /m2, which was removed .flotilla volume restore/],
  ['the unit that it follows joins it', BOTH, [unit('app.service'), follower], TOGETHER],
  ['a cycle joins it', BOTH, [fields('app.service', { machineOf: ['db.service'] }), follower], TOGETHER],
  ['it does not follow a unit away', BOTH, [fields('app.service', {}, on('m1')), follower], /its state is on m2/],
  [
    'with failover, it prefers its state',
    [east, tainted('m2', 'PreferNoSchedule')],
    [db({ failover: 'reschedule' })],
    RETURNS,
  ],
  ['with failover, it leaves if it must', TAINTED, [db({ failover: 'reschedule' })], / bind m1$/],
  ['disposable state is ignored', BOTH, [db({ disposableState: true })], / bind m1$/],
]
for (const [title, machines, units, expected] of CASES)
  test(title, () => assert.match(plan({ machines, units, assumed: new Map() }).map(brief).join(), expected))

test('the live cache waits for the location of the state, and follows its changes', () => {
  const cache = createCache({ awaitsStateLocation: true })
  for (const machine of TAINTED) cache.setMachine(machine)
  const planWith = (resourceVersion: string, status: Unit['status']): string => {
    cache.setUnit({ ...db({}, { resourceVersion }), status })
    return cache.isDue ? planRound(cache).map(brief).join() : ''
  }
  assert.is(planWith('1', {}), '')
  assert.match(planWith('2', { state: on('m2') }), 'its state is on m2')
  cache.removeMachine('m2')
  assert.match(planWith('3', { state: on('m2') }), 'which was removed')
  assert.is(planWith('4', {}), '')
  assert.is(planWith('5', { state: {} }), 'db.service bind m1')
})

test.run()
