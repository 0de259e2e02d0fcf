import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createMemberCheck } from '../../../../api-server/diagnosis/diagnosis-service.ts'
import { conditionsOf } from '../../../../api-server/managed-etcd/administration.ts'

const test = suite('diagnosis of etcd members')

async function findFailures(answering: number, isStoreAnswering: boolean) {
  const members = ['a-0a1b2c', 'b-0a1b2c', 'c-d-0a1b2c'].map((name, at) => ({
    name,
    role: 'member',
    answers: at < answering,
    alarms: [],
  }))
  const plane = { quotaBytes: 2 ** 30, members: async () => ({ members, conditions: conditionsOf(members as never) }) }
  return await createMemberCheck(plane, async () => isStoreAnswering)()
}

async function reasonsFor(answering: number, isStoreAnswering: boolean): Promise<string[]> {
  const failures = await findFailures(answering, isStoreAnswering)
  return failures.map(({ reason }) => reason)
}

test('silent members are a lost quorum only if the store does not answer either', async () => {
  assert.equal(await reasonsFor(3, true), [])
  assert.equal(await reasonsFor(2, true), ['MemberUnreachable'])
  assert.equal(await reasonsFor(0, true), ['MemberUnreachable'])
  assert.equal(await reasonsFor(0, false), ['QuorumLost'])
})

test('the cause refers to the machine of a silent member', async () => {
  const [failure] = await findFailures(2, true)
  assert.equal(failure?.related, [{ kind: 'Machine', group: 'flotilla.dev', name: 'c-d' }])
})

test.run()
