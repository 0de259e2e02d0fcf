import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { MemberFile } from '../../../../../api-server/managed-etcd/member.ts'
import { planRepair } from '../../../../../bin/install/remote/repair/plan.ts'
import type { ServerState } from '../../../../../bin/install/remote/repair/state.ts'
import type { MemberReport } from '../../../../../lib/domain/server-api/control-plane.ts'

const test = suite('the repair of a server')
const MEMBER: MemberFile = {
  name: 'host1-abcdef',
  phase: 'member',
  clientListen: '10.0.0.1:2379',
  peerListen: '10.0.0.1:2380',
  clientUrl: 'https://10.0.0.1:2379',
  peerUrl: 'https://10.0.0.1:2380',
  endpoints: [],
}
const STOPPED: ServerState = {
  hostname: 'host1',
  addresses: ['10.0.0.1'],
  member: MEMBER,
  hasData: true,
  isMarkedDamaged: false,
  isMarkedRemoved: false,
  isServing: false,
  lastError: undefined,
}

function cluster(...health: readonly boolean[]): MemberReport[] {
  return health.map((answers, index) => ({
    id: String(index + 1),
    name: `host${index + 1}-abcdef`,
    role: 'member',
    answers,
    clientUrls: [],
    peerUrls: [`https://10.0.0.${index + 1}:2380`],
    alarms: [],
  }))
}

const CASES: Readonly<Record<string, readonly [Partial<ServerState>, string]>> = {
  'is stopped': [{}, 'start'],
  'is only slow': [{ isServing: true }, 'start'],
  'is corrupt': [{ isMarkedDamaged: true }, 'rejoin'],
  'was rolled back': [{ lastError: 'the etcd data in /var/lib/flotilla/etcd is damaged (tocommit)' }, 'rejoin'],
  'was emptied': [{ member: undefined, hasData: false }, 'rejoin'],
  'was emptied and readdressed': [{ member: undefined, hasData: false, addresses: ['10.0.0.9'] }, 'rejoin'],
  'was readdressed': [{ addresses: ['10.0.0.9'] }, 'move'],
  'is behind NAT': [{ member: { ...MEMBER, peerListen: '172.16.0.1:2380' }, addresses: ['172.16.0.2'] }, 'start'],
  'was interrupted while joining': [{ member: { ...MEMBER, phase: 'joining' }, hasData: false }, 'resume'],
}
for (const [title, [state, action]] of Object.entries(CASES))
  test(`a server that ${title} needs a ${action}`, () => {
    const repair = planRepair({ ...STOPPED, ...state }, cluster(false, true, true))
    assert.equal([repair?.action, repair?.own?.id], [action, '1'])
  })

test('a healthy server needs nothing, whatever the state of the others', () => {
  for (const members of [cluster(true, true, true), cluster(true, false, true), []])
    assert.is(planRepair({ ...STOPPED, isServing: true }, members), undefined)
})

test('no data is replaced unless the other members have a quorum', () => {
  for (const members of [cluster(true, false, true), cluster(true, true), cluster(true), []])
    assert.throws(() => planRepair({ ...STOPPED, isMarkedDamaged: true }, members), /have no quorum/)
})

test('a server of another etcd cluster rejoins only after it was stopped', () => {
  const others = cluster(true, true, true).slice(1)
  assert.throws(() => planRepair({ ...STOPPED, isServing: true }, others), /systemctl stop/)
  assert.is(planRepair(STOPPED, others)?.action, 'rejoin')
})

test.run()
