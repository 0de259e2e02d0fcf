import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { MachineMetrics } from '../../../bin/console/page/data/machine-metrics.ts'
import { unitState, unreachableMachines } from '../../../bin/console/page/format/states.ts'
import { describeMachine, summarizeMachine } from '../../../bin/console/page/machines/machine-summary.ts'
import { buildListSource, type Cells } from './page-list.ts'

const test = suite('machine summary')

const LISTED = {
  machines: buildListSource('machines', [{ Name: 'm1', Ready: 'True' }]),
  units: buildListSource('units', [
    { Name: 'a', Active: 'active', Machine: 'm1' },
    { Name: 'b', Active: 'failed', Machine: 'm1' },
  ]),
  pods: buildListSource('pods', []),
}

test('a machine summary has workload counts and the higher of CPU and memory usage', () => {
  const load: MachineMetrics = {
    used: { cpu: 1, memoryBytes: 8 },
    requested: { cpu: 3, memoryBytes: 2 },
    capacity: { cpu: 4, memoryBytes: 10 },
  }
  const words = describeMachine(summarizeMachine('m1', LISTED, new Map([['m1', load]])))
  assert.is(words, 'm1: ready; 80 % used, 75 % requested; 2 units, 1 of them broken')
})

test('a machine summary omits usage if there are no metrics', () => {
  assert.is(describeMachine(summarizeMachine('m1', LISTED, new Map())), 'm1: ready; 2 units, 1 of them broken')
})

test('units on an unresponsive machine have an unknown state, regardless of their last status', () => {
  const unit: Cells = { Active: 'active', Machine: 'm9' }
  assert.is(unitState((column) => unit[column]).label, 'running')
  unreachableMachines.add('m9')
  assert.is(unitState((column) => unit[column]).label, 'unknown')
  unreachableMachines.delete('m9')
})

test('a service that awaits its timer has no warning sign', () => {
  const unit: Record<string, string> = { Desired: 'loaded', Machine: 'idle', Active: 'inactive', Sub: 'waiting' }
  assert.equal(
    unitState((column) => unit[column]),
    { label: 'waiting', tone: 'quiet' },
  )
})

test.run()
