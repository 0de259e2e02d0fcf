import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { findPodFailure, findUnitFailure, inferUnitFailure } from '../../../../controllers/failures/detect.ts'
import { extendSeries, isCurrentSeries } from '../../../../controllers/failures/series.ts'
import type { Event, Machine, Pod, Unit } from '../../../../crds/index.ts'
import { serviceUnit } from '../../../support/objects/workload-objects.ts'
import { ago, condition, M1, machine, NOW, pod, READY, REBOOTING, stored } from '../../api-server/diagnosis/fixtures.ts'

const test = suite('failure detection')

function afterExit(exit: object, host = M1) {
  const terminated = { exitCode: 1, startedAt: ago(300), finishedAt: ago(20), ...exit }
  return findPodFailure(pod({ lastState: { terminated } }) as Pod, host as Machine)
}

test('a clean exit, a failed start, a resize and a reboot are not crashes', () => {
  assert.ok(afterExit({}))
  assert.not.ok(afterExit({ exitCode: 0 }))
  assert.not.ok(afterExit({ exitCode: 137, reason: 'Resized' }))
  assert.not.ok(afterExit({ startedAt: ago(22) }))
  assert.not.ok(afterExit({}, machine({ conditions: [READY] }, REBOOTING)))
  assert.not.ok(afterExit({}, machine({ conditions: [condition('Ready', 'True', 5)] })))
})

test('a killed container counts against its workload only if it ran out of memory', () => {
  assert.is(afterExit({ exitCode: 137 })?.isAmbiguous, true)
  assert.is(afterExit({ exitCode: 137, reason: 'OOMKilled' })?.isAmbiguous, false)
})

test("a unit's crash counts once, even if only its restart was reported", () => {
  const unit = (active: string, systemd: object) =>
    stored(serviceUnit('u.service', ''), { conditions: [condition('Active', active, 80)], systemd }) as Unit
  const isCrash = (previous: Unit, current: Unit) => findUnitFailure(previous, current, NOW.getTime()) !== undefined
  const running = unit('True', { restarts: 0 })
  const crashed = unit('False', { subState: 'auto-restart', result: 'oom-kill' })
  const restarted = unit('True', { restarts: 1 })
  assert.ok(isCrash(running, crashed))
  assert.not.ok(isCrash(crashed, restarted))
  assert.ok(isCrash(running, restarted))
  assert.not.ok(isCrash(running, unit('False', { subState: 'auto-restart', result: 'success' })))
})

function restartedUnit(restarts: number, spec = {}): Unit {
  const status = { conditions: [condition('Active', 'True', 20)], systemd: { restarts } }
  return stored(serviceUnit('u.service', '', spec), status) as Unit
}
const FIRST_CRASH = { instance: restartedUnit(1), atMs: Date.parse(ago(300)), message: '', restartNumber: 1 }
const SERIES = extendSeries(undefined, FIRST_CRASH.instance, FIRST_CRASH) as Event

test('a new leader counts a restart that it missed, once', () => {
  const catchUp = (series: Event | undefined, unit: Unit) => {
    const failure = inferUnitFailure(unit)
    return failure && (extendSeries(series, unit, failure) as Event | undefined)
  }
  const extended = catchUp(SERIES, restartedUnit(2))
  assert.is(extended?.count, 2)
  assert.not.ok(catchUp(extended, restartedUnit(2)))
  assert.not.ok(catchUp(SERIES, restartedUnit(1)))
  assert.not.ok(catchUp(undefined, restartedUnit(2)))
})

test("a new limit ends a unit's series, but a new request does not", () => {
  assert.ok(isCurrentSeries(SERIES, restartedUnit(1, { resources: { requests: { cpu: '20m' } } })))
  assert.not.ok(isCurrentSeries(SERIES, restartedUnit(1, { resources: { limits: { memory: '1Gi' } } })))
})

test.run()
