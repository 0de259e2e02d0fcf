import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Unit } from '../../../../crds/unit/unit.ts'
import type { SystemdStatus } from '../../../../crds/unit/unit-systemd.ts'
import { readTrigger } from '../../../../crds/unit/unit-trigger.ts'
import { computeTriggerStatus } from '../../../../node-agent/units/triggers.ts'

const test = suite('triggers')

for (const [setting, seconds] of [
  ['OnCalendar=minutely', 60],
  ['OnCalendar=*:0/15', 900],
  ['OnCalendar=*-*-* *:*:0/20', 20],
  ['OnCalendar=*-*-* 06,18:30', 43_200],
  ['OnCalendar=Mon..Fri 03:00 Europe/Berlin', 86_400],
  ['OnCalendar=Sun 03:00', 604_800],
  ['OnCalendar=*-*-01', 604_800],
  ['OnUnitActiveSec=5min', 300],
  ['OnCalendar=2030-01-01 00:00', undefined],
  ['OnBootSec=5min', undefined],
] as const)
  test(`the interval of ${setting} is ${seconds}`, () => {
    assert.is(readTrigger('a.timer', { content: `[Timer]\n${setting}` })?.intervalSeconds, seconds)
  })

test('a trigger starts the service of its own name, unless it names another', () => {
  assert.is(readTrigger('a.path', { content: '[Path]' })?.target, 'a.service')
  assert.is(readTrigger('a@1.socket', { content: '[Socket]\nService=b@%i.service' })?.target, 'b@1.service')
})

test('runs are timed, and a failure is remembered until a run succeeds', () => {
  const trigger = { name: 'a.timer', target: 'a.service', intervalSeconds: 60 }
  let status: NonNullable<Unit['status']> = {}
  const observe = (second: number, activeState: string, mainPID = 0, isRetry = false) => {
    const systemd = { activeState, mainPID } as SystemdStatus
    status = { systemd, trigger: computeTriggerStatus(status, { trigger, systemd, isRetry }, new Date(second * 1_000)) }
    return status.trigger
  }
  observe(0, 'activating', 1)
  observe(5, 'failed')
  assert.ok(observe(60, 'activating', 2)?.lastRunFailed)
  assert.is(observe(90, 'activating', 2)?.runStartTime, '1970-01-01T00:01:00Z')
  assert.not.ok(observe(130, 'activating', 3)?.lastRunFailed)
  assert.equal(observe(140, 'inactive')?.recentRunSeconds, [70, 10])
  observe(180, 'activating', 4)
  assert.ok(observe(300, 'activating', 5, true)?.lastRunFailed)
  assert.equal(observe(90_000, 'inactive')?.recentRunSeconds, [70, 10, 210])
})

test.run()
