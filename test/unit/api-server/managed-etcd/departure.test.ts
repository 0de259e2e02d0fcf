import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { predictEffect } from '../../../../api-server/managed-etcd/departure.ts'
import { etcdMembers } from '../../../support/etcd/etcd-members.ts'

const test = suite('the effect of uninstalling a server')

const CASES = [
  ['the only server', '+', true, 'last server'],
  ['one of two', '++', true, 'loses quorum'],
  ['one of three', '+++', true, 'keeps quorum'],
  ['the second of three', '++-', true, 'loses quorum'],
  ['a stopped member that the others need', '-+-', false, 'loses quorum'],
  ['a clone of a running member', '++', false, undefined],
] as const
for (const [title, states, isRunningHere, effect] of CASES)
  test(`${title}: ${effect ?? 'none'}`, () => {
    assert.is(predictEffect(etcdMembers(states), 'm1-abcdef', isRunningHere), effect)
  })

test.run()
