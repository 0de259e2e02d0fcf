import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { findDuplicateIds, UNIQUE } from '../../../../controllers/machine-lifecycle/plan.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import { machine } from '../../../support/objects/objects.ts'

const test = suite('duplicate machine IDs')

/** `message` is the machine's existing duplicate ID message. */
function named(name: string, machineID?: string, message?: string): Machine {
  const created = machine(name)
  const condition = {
    type: UNIQUE,
    status: 'False' as const,
    reason: 'DuplicateMachineID',
    message: message ?? '',
    lastTransitionTime: '2031-01-01T00:00:00Z',
  }
  const conditions = [...(created.status?.conditions ?? []), ...(message === undefined ? [] : [condition])]
  return { ...created, status: { ...created.status, ...(machineID && { machineID }), conditions } }
}
const HOW = 'on the clone empty /etc/machine-id, run systemd-machine-id-setup and reboot'
const reported = (...machines: Machine[]) =>
  findDuplicateIds(machines).map(({ machine: { metadata }, status, reason }) => [metadata.name, status, reason])

test('unique machine IDs produce no condition', () => {
  assert.equal(reported(named('m1', 'a'), named('m2', 'b'), named('m3'), named('m4')), [])
})

test('two machines with one ID each get a condition that names the other and the fix', () => {
  assert.equal(reported(named('m1', 'a'), named('m2', 'b'), named('m3', 'a')), [
    ['m1', 'False', `m3: the same machine ID; ${HOW}`],
    ['m3', 'False', `m1: the same machine ID; ${HOW}`],
  ])
})

test('the condition is written once, and cleared when the duplicate is gone', () => {
  const clash = (other: string) => `${other}: the same machine ID; ${HOW}`
  assert.equal(reported(named('m1', 'a', clash('m2')), named('m2', 'a', clash('m1'))), [])
  assert.equal(reported(named('m1', 'a', clash('m2')), named('m2', 'b')), [['m1', 'True', 'no other has it']])
})

test('a hundred machines with the same ID are counted instead of listed', () => {
  const clones = Array.from({ length: 100 }, (_, index) => named(`m${String(index).padStart(2, '0')}`, 'a'))
  assert.is(reported(...clones)[0]?.[2], `m01, m02, m03, m04, m05 and 94 more: the same machine ID; ${HOW}`)
})

test.run()
