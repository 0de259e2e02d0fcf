import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createHealthTracker } from '../../../../controllers/unit-set/health-tracker.ts'
import { untilAvailableMs } from '../../../../controllers/unit-set/min-ready.ts'
import type { Unit } from '../../../../crds/unit/unit.ts'
import { createFakeClock } from '../../../support/fakes/fake-clock.ts'
import { unit } from '../../../support/objects/objects.ts'

const test = suite('healthy time of instances')
const PARENT = unit('web@.service', { spec: { replicas: 1 } })

function child(mainPID: number, active: 'True' | 'False' = 'True'): Unit {
  const condition = {
    type: 'Active',
    status: active,
    reason: active === 'True' ? 'Running' : 'Failed',
    message: '',
    lastTransitionTime: '2031-01-01T00:00:00Z',
    observedGeneration: 1,
  }
  return unit('web@1.service', {
    metadata: { uid: 'u', generation: 1 },
    spec: { machineName: 'm1' },
    status: { machineName: 'm1', currentState: 'launched', systemd: { mainPID }, conditions: [condition] },
  })
}

test('healthy time is measured from when an instance is first seen healthy, and resets on restart', async () => {
  const clock = createFakeClock()
  const steady = createHealthTracker(clock)
  const healthyForMs = (now: Unit) => steady.observe('web@.service', [now])(now)
  const seen = [healthyForMs(child(1))]
  for (const [afterMs, now] of [
    [300, child(1)],
    [300, child(1)],
    [100, child(2)],
    [100, child(2)],
    [100, child(2, 'False')],
    [100, child(2)],
  ] as const) {
    await clock.advance(afterMs)
    seen.push(healthyForMs(now))
  }
  assert.equal(seen, [0, 300, 600, 0, 100, 0, 0])
})

test('a reconcile is due when the next instance reaches minReadySeconds', () => {
  const children = [child(1)]
  const due = (ms: number) => untilAvailableMs({ parent: PARENT, children, healthyForMs: () => ms })
  assert.equal([due(0), due(400), due(500), due(9_000)], [500, 100, undefined, undefined])
  assert.is(untilAvailableMs({ parent: PARENT, children: [child(1, 'False')], healthyForMs: () => 0 }), undefined)
})

test.run()
