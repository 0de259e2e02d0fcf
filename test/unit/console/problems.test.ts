import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { describeProblem, findProblems } from '../../../bin/console/page/overview/problems.ts'
import { type Cells, pageList } from './page-list.ts'

const test = suite('fleet problems')

const unit = (Name: string, Active: string, Reason = 'Running', rest: Cells = {}): Cells => ({
  Name,
  Active,
  Reason,
  Desired: 'launched',
  Machine: 'm1',
  ...rest,
})

function sentences(machines: readonly Cells[], units: readonly Cells[], pods: readonly Cells[] = [], most = 20) {
  const lists = {
    machines: pageList('machines', machines),
    units: pageList('units', units),
    pods: pageList('pods', pods),
  }
  const { shown, count } = findProblems(lists, most)
  const said = shown.map(
    (each) => `${each.name} ${describeProblem(each, (column) => lists[each.list].cell(each.row, column))}`,
  )
  return { said, count }
}

test('a healthy fleet has no problems', () => {
  const units = [unit('a', 'active'), unit('web@', '2/2'), unit('off', 'inactive', 'Stopped', { Desired: 'inactive' })]
  assert.equal(sentences([{ Name: 'm1', Ready: 'True' }], units), { said: [], count: 0 })
})

test('each problem is described in one sentence, machines first', () => {
  const machines = [
    { Name: 'm1', Ready: 'True' },
    { Name: 'm2', Ready: 'Unknown' },
  ]
  const units = [
    unit('a', 'failed', 'Failed: exit-code 1'),
    unit('b', 'activating', 'Starting: exit-code 3'),
    unit('c', '', 'NoMachineFits', { Machine: '' }),
    unit('on-m2', 'active', 'MachineLost', { Machine: 'm2' }),
  ]
  const { said, count } = sentences(machines, units, [{ Name: 'p', Status: 'CrashLoopBackOff', Node: 'm1' }])
  assert.equal(said, [
    'm2 has stopped reporting; the state of its units is unknown',
    'a failed on m1',
    'b failing on m1',
    'c is not scheduled',
    'p CrashLoopBackOff on m1',
  ])
  assert.is(count, 5)
})

test('the instances of a set count as one problem', () => {
  const instances = ['web@1', 'web@2'].map((name) => unit(name, 'failed', 'Failed', { Set: 'web@' }))
  const { said, count } = sentences([], [unit('web@', '0/2'), ...instances])
  assert.equal(said, ['web@ has 2 unhealthy instances (first: failed)'])
  assert.is(count, 1)
  assert.equal(sentences([], [unit('web@', '1/2'), ...instances.slice(1)]).said, ['web@2 failed on m1'])
})

test('problems beyond the display limit are counted', () => {
  const units = Array.from({ length: 30 }, (_, at) => unit(`u${at}`, 'failed', 'Failed'))
  const { said, count } = sentences([], units, [], 20)
  assert.equal([said.length, count], [20, 30])
})

test.run()
