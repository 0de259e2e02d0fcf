import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Machine } from '../../../crds/machine/machine.ts'
import { withIsolation } from '../../support/objects/network-conditions.ts'

const test = suite('columns of a Machine')
const HEALTHY = { metadata: { name: 'm1' } } as Machine
const faultOf = (machine: Machine) => Machine.columns.find(({ name }) => name === 'Fault')?.cell?.(machine, new Date())

test('the Fault column shows a machine that is out of service', () => {
  const phases = ['Isolated', 'HeldBack', 'Lost', 'InService'] as const
  const cells = phases.map((phase) => faultOf(withIsolation(HEALTHY, { phase })))
  assert.equal(cells, ['Isolated', 'HeldBack', null, null])
})

test('a failed disk takes precedence over the isolation', () => {
  for (const type of ['DiskFailure', 'VolumeDiskFailure']) {
    const failed = { ...HEALTHY, status: { conditions: [{ type, status: 'True' }] } } as Machine
    assert.is(faultOf(withIsolation(failed)), type)
  }
})

test.run()
