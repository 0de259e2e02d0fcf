import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { planServerRemoval } from '../../../../../bin/cli/machines/server-removal.ts'
import type { Machine } from '../../../../../crds/machine/machine.ts'
import type { MemberReport } from '../../../../../lib/domain/server-api/control-plane.ts'
import { describeLostTolerance } from '../../../../../lib/domain/server-api/membership.ts'
import { addresses } from '../../../../../node-agent/machine/facts.ts'
import { etcdMembers } from '../../../../support/etcd/etcd-members.ts'
import { machine } from '../../../../support/objects/objects.ts'

const test = suite('the member that machine remove selects')

/** The Machine is not Ready. */
function host(name: string, hostname: string, address: string): Machine {
  return { ...machine(name), status: { addresses: addresses(hostname, address) } }
}

const SERVER = host('a', 'm1', '10.0.0.1')
const CASES: readonly (readonly [string, readonly Machine[], string | undefined])[] = [
  ['a server', [SERVER], '1'],
  ['a server behind NAT', [host('a', 'm2', '192.168.0.1')], '2'],
  ['a renamed server', [host('a', 'other', '10.0.0.3')], '3'],
  ['a plain machine', [host('a', 'other', '10.0.0.9')], undefined],
  ["a machine with a server's host name", [host('a', 'm1', '10.0.0.9'), host('b', 'm1', '10.0.0.1')], undefined],
  ['a machine whose address a server took', [host('a', 'old', '10.0.0.1'), host('b', 'm1', '10.0.0.1')], undefined],
  [
    'a server whose removal keeps it',
    [{ ...SERVER, spec: { unschedulable: true, drain: { id: 'a', remove: true } } }],
    undefined,
  ],
  ['one of two agents on a server', [SERVER, host('b', 'm1', '10.0.0.1')], undefined],
]
for (const [title, machines, id] of CASES)
  test(`${title} has ${id ? 'its' : 'no'} member removed`, () => {
    assert.is(planServerRemoval('a', { members: etcdMembers('+++'), machines }, false).member?.id, id)
  })

function planWith(states: string, isForced = false): ReturnType<typeof planServerRemoval> {
  return planServerRemoval('a', { members: etcdMembers(states), machines: [SERVER] }, isForced)
}

test('--force spares a healthy member that may have replaced the lost machine', () => {
  assert.is(planWith('+++', true).member, undefined)
  assert.is(planWith('-++', true).member?.id, '1')
})

test('the only server stays', () => {
  assert.is(planWith('+').member, undefined)
})

test('a warning reports reduced fault tolerance', () => {
  const warningFor = (states: string) =>
    describeLostTolerance(etcdMembers(states), planWith(states).member as MemberReport)
  assert.match(warningFor('+++') ?? '', 'one more failure')
  assert.is(warningFor('++++'), undefined)
  assert.match(warningFor('+++++') ?? '', 'only 1')
})

test.run()
