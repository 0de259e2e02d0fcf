import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { restartHash } from '../../../../lib/domain/workloads/unit-hash.ts'
import { withRestartStamp } from '../../../../lib/domain/workloads/unit-restart-request.ts'
import type { UnitRecord } from '../../../../node-agent/units/agent-state.ts'
import { describeStamp, noteRestarts, skipNeedlessRestarts } from '../../../../node-agent/units/restart-stamps.ts'
import { unit } from '../../../support/objects/objects.ts'

const test = suite('restart stamps')

function version(stamp: string | undefined, content = 'same') {
  const plain = unit('a.service', { spec: { content } })
  const stamped = { ...plain, spec: withRestartStamp(plain.spec, stamp) }
  return { uid: 'a', hash: restartHash(stamped), stamp: describeStamp(stamped) }
}
const STARTED = { ...version('2031'), name: 'a.service', unitName: 'a.service', epoch: 'e', started: true }
const running = (invocation: string) => ({ invocation: async () => invocation })

for (const [title, desired, isRestartDue] of [
  ['a newer stamp restarts the unit', version('2032'), true],
  ['an older stamp does not restart it', version('2030'), false],
  ['a removed stamp does not restart it', version(undefined), false],
  ['an older stamp with other content restarts it', version('2030', 'other'), true],
] as const)
  test(title, async () => {
    const records = new Map<string, UnitRecord>([['a', STARTED]])
    await skipNeedlessRestarts([desired], records, running('first'))
    assert.is(records.get('a')?.hash !== desired.hash, isRestartDue)
  })

for (const [title, invocation, isRestartDue] of [
  ['an agent that was killed just before a restart performs it', 'first', true],
  ['an agent that was killed just after a restart does not repeat it', 'second', false],
] as const)
  test(title, async () => {
    const records = new Map<string, UnitRecord>([['a', STARTED]])
    const desired = version('2032')
    await noteRestarts([desired], records, running('first'))
    await skipNeedlessRestarts([desired], records, running(invocation))
    assert.is(records.get('a')?.hash !== desired.hash, isRestartDue)
  })

test.run()
