import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createMemberCheck } from '../../../../api-server/diagnosis/diagnosis-service.ts'
import { conditionsOf } from '../../../../api-server/managed-etcd/administration.ts'

const test = suite('diagnosis of etcd members')

async function reasonsFor(answering: number, isStoreAnswering: boolean) {
  const members = ['a', 'b', 'c'].map((name, at) => ({ name, role: 'member', answers: at < answering, alarms: [] }))
  const plane = { quotaBytes: 2 ** 30, members: async () => ({ members, conditions: conditionsOf(members as never) }) }
  const failures = await createMemberCheck(plane, async () => isStoreAnswering)()
  return failures.map(({ reason }) => reason)
}

test('silent members are a lost quorum only if the store does not answer either', async () => {
  assert.equal(await reasonsFor(3, true), [])
  assert.equal(await reasonsFor(2, true), ['MemberUnreachable'])
  assert.equal(await reasonsFor(0, true), ['MemberUnreachable'])
  assert.equal(await reasonsFor(0, false), ['QuorumLost'])
})

test.run()
