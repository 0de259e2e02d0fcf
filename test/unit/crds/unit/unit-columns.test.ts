import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { UNIT_COLUMNS } from '../../../../crds/unit/unit-columns.ts'

const test = suite('the columns of a Unit')

const NOW = new Date('2026-01-01T00:10:00Z')

/** Each condition as `Type=Status Reason`, one minute after the one before it. */
function unitWith(conditions: readonly string[], status: object = {}, spec: object = {}): ApiObject {
  const reported = conditions.map((text, minute) => {
    const [, type, value, reason] = /^(\w+)=(\w+) (\w+)$/.exec(text) ?? []
    const lastTransitionTime = `2026-01-01T00:0${minute}:00Z`
    return { type, status: value, reason, message: '', lastTransitionTime, observedGeneration: 2 }
  })
  return {
    apiVersion: 'flotilla.dev/v1',
    kind: 'Unit',
    metadata: { name: 'web.service', generation: 2 },
    spec: { machineName: 'm1', ...spec },
    status: { ...status, conditions: reported },
  }
}

const BOUND = 'Scheduled=True Bound'
const ended = (result: string, exitStatus: number) => ({ systemd: { activeState: 'failed', result, exitStatus } })
const NOWHERE = { machineName: '' }

const ROWS: readonly (readonly [unit: ApiObject, reason: string | null, since: string | null])[] = [
  [unitWith([]), null, null],
  [unitWith([BOUND]), 'Bound', '10m'],
  [unitWith([BOUND, 'Active=True Running'], ended('success', 0)), 'Running', '9m'],
  [unitWith([BOUND, 'Active=False Failed'], ended('exit-code', 1)), 'Failed: exit-code 1', '9m'],
  [unitWith([BOUND, 'Active=False Failed'], ended('signal', 9)), 'Failed: signal 9', '9m'],
  [unitWith([BOUND, 'Active=False Failed'], ended('timeout', 15)), 'Failed: timeout', '9m'],
  [unitWith([BOUND, 'Active=False Failed'], ended('success', 0)), 'Failed', '9m'],
  [unitWith([BOUND, 'Active=False Starting'], ended('exit-code', 203)), 'Starting: exit-code 203', '9m'],
  [unitWith([BOUND, 'Active=False Refused'], ended('exit-code', 1)), 'Refused', '9m'],
  [unitWith([BOUND, 'Active=True Running', 'Ready=False ProbeFailed']), 'ProbeFailed', '8m'],
  [unitWith([BOUND, 'Active=False Stopped', 'Ready=False NotRunning']), 'Stopped', '9m'],
  [unitWith(['Active=Unknown MachineLost', 'Scheduled=False NoMachineFits'], {}, NOWHERE), 'NoMachineFits', '9m'],
  [unitWith([BOUND, 'Progressing=False InstanceFailed'], { desiredReplicas: 3 }, NOWHERE), 'InstanceFailed', '9m'],
]

const cellOf = (name: string, unit: ApiObject) => UNIT_COLUMNS.find((column) => column.name === name)?.cell?.(unit, NOW)

for (const [unit, reason, since] of ROWS)
  test(`${JSON.stringify(unit.status)} is ${reason}`, () => {
    assert.equal([cellOf('Reason', unit), cellOf('Since', unit)], [reason, since])
  })

test('each port is shown once', () => {
  const listen = (port: number, protocol: string, address = '::') => ({ port, protocol, address })
  const listens = [listen(53, 'UDP'), listen(8080, 'TCP'), listen(8080, 'TCP', '127.0.0.1')]
  assert.equal(
    [cellOf('Listens', unitWith([], { listens })), cellOf('Listens', unitWith([]))],
    ['53/udp,8080/tcp', null],
  )
})

test('a condition for an older generation is not shown as the reason', () => {
  const unit = unitWith(['Scheduled=False NoMachineFits', 'Active=False Stopped'], {}, NOWHERE)
  unit.metadata.generation = 3
  assert.is(cellOf('Reason', unit), 'Stopped')
})

test('a unit that stays on a lost machine is not shown as running', () => {
  const running = { systemd: { activeState: 'active', subState: 'running' } }
  const columns = UNIT_COLUMNS.filter(({ name }) => name === 'Active' || name === 'Sub')
  const readCells = (condition: string) => columns.map(({ cell }) => cell?.(unitWith([condition], running), NOW))
  assert.equal(readCells('Active=True Running'), ['active', 'running'])
  assert.equal(readCells('Active=Unknown MachineLost'), ['unknown', 'unknown'])
})

test.run()
