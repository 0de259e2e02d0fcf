import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createCache } from '../../../../controllers/scheduler/cache/index.ts'
import { type Action, plan, planRound } from '../../../../controllers/scheduler/plan.ts'
import { asUnits } from '../../../../controllers/scheduler/pods.ts'
import type { Condition } from '../../../../crds/kind/metadata.ts'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import { serviceLabels } from '../../../../lib/domain/compose/names.ts'
import { machine } from '../../../support/objects/objects.ts'

const test = suite('a Compose service with data in an unmounted VOLUME')

const NOW = new Date('2027-01-01T12:00:00Z')
const MINUTE_MS = 60_000
const KEY = 'shop/Service/db'
const DATA = [KEY, `${KEY}#data`]
const CORDONED = { unschedulable: true }

function since(minutes: number, type: string, status: Condition['status']): Condition {
  const lastTransitionTime = new Date(NOW.getTime() - minutes * MINUTE_MS).toISOString()
  return { type, status, reason: 'Test', message: '', lastTransitionTime }
}

const READY = since(60, 'Ready', 'True')
const down = (minutes: number) => ({ conditions: [since(minutes, 'Ready', 'Unknown')] })
const broken = (minutes: number) => ({ conditions: [READY, since(minutes, 'DiskFailure', 'True')] })

function host(name: string, status: Machine['status'] = {}, spec: Machine['spec'] = {}): Machine {
  return { ...machine(name), spec, status: { allocatable: { pods: '5' }, conditions: [READY], ...status } }
}

const holder = (status: Machine['status'] = {}, spec: Machine['spec'] = {}): Machine =>
  host('m2', { containerFiles: DATA, ...status }, spec)

function replica(name: string, nodeName?: string): Pod {
  const metadata = { name, namespace: 'shop', labels: serviceLabels('shop', 'db'), resourceVersion: '1' }
  return { apiVersion: 'v1', kind: 'Pod', metadata, spec: { containers: [{ name: 'db' }], nodeName } } as Pod
}

const describe = (actions: readonly Action[]): string =>
  actions.map((action) => (action.do === 'explain' ? action.conditions[0]?.message : action.machine)).join()

function place(other: Machine, pods: readonly Pod[] = [replica('next')]): string {
  return describe(plan({ units: asUnits(pods), machines: [host('m1'), other], assumed: new Map(), now: NOW }))
}

const WAITS = /m1: its unmounted VOLUME has data on m2 .*"flotilla compose -p shop down db".*; m2: /
const CASES: readonly (readonly [string, Machine, RegExp])[] = [
  ['starts on the machine with the data', holder(), /^m2$/],
  ['waits while that is cordoned', holder({}, CORDONED), WAITS],
  ['waits while it is full', holder({ allocatable: { pods: '0' } }), WAITS],
  ['waits while it reboots', holder(down(9)), WAITS],
  ['waits while its disk has just failed', holder(broken(1)), WAITS],
  ['waits for a cordoned machine that stays off', holder(down(600), CORDONED), WAITS],
  ['fails over after ten minutes without the machine', holder(down(10)), /^m1$/],
  ['fails over after ten minutes without its disk', holder(broken(10)), /^m1$/],
  ['does not wait for other files', holder({ containerFiles: [KEY] }, CORDONED), /^m1$/],
  ["does not wait for a namesake's data", holder({ containerFiles: ['a/Service/db#data'] }, CORDONED), /^m1$/],
]

for (const [name, other, expected] of CASES) test(name, () => assert.match(place(other), expected))

test('only the first replica waits', () => {
  assert.is(place(holder(down(0)), [replica('first', 'm1'), replica('next')]), 'm1')
  assert.is(place(holder(), [replica('first'), replica('next')]), 'm2,m1')
})

test('a waiting pod starts when the time is over, the data is given up, or the machine is removed', () => {
  for (const release of ['time', 'data', 'machine']) {
    const cache = createCache()
    cache.setTime(0, NOW.getTime())
    for (const each of [host('m1'), holder(down(4))]) cache.setMachine(each)
    const [unit] = asUnits([replica('next')])
    assert.ok(unit)
    cache.setUnit(unit)
    assert.match(describe(planRound(cache)), WAITS)
    assert.is(cache.dueAtMs, 6 * MINUTE_MS)
    cache.setUnit({ ...unit, metadata: { ...unit.metadata, resourceVersion: '2' } })

    if (release === 'time') cache.setTime(cache.dueAtMs, NOW.getTime() + cache.dueAtMs)
    else if (release === 'data') cache.setMachine(host('m2', down(4)))
    else cache.removeMachine('m2')
    assert.is(describe(planRound(cache)), 'm1', release)
  }
})

test.run()
