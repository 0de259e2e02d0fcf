import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createMaintenanceLock } from '../../../../api-server/managed-etcd/maintenance-lock.ts'
import {
  findClusterObstacle,
  findDefragmentationObstacle,
  isFragmented,
} from '../../../../api-server/managed-etcd/maintenance-plan.ts'
import type { MemberReport } from '../../../../lib/domain/server-api/control-plane.ts'
import { withRegistry } from '../registry/with-registry.ts'

const test = suite('etcd maintenance')

const MIB = 2 ** 20
const size = (file: number, inUse: number) => ({ dbBytes: file * MIB, dbBytesInUse: inUse * MIB })

test('a file is defragmented if it is large and mostly free, or if its free pages use up the quota', () => {
  const sizes = [size(20, 2), size(200, 150), size(1_900, 1_850), size(200, 50), size(1_200, 900)]
  assert.equal(
    sizes.map((each) => isFragmented(each, 2_048 * MIB)),
    [false, false, false, true, true],
  )
})

test('no member pauses while another is unreachable, joining or alarmed', () => {
  const healthy: MemberReport = {
    id: '1',
    name: 'a',
    role: 'member',
    answers: true,
    clientUrls: [],
    peerUrls: [],
    alarms: [],
  }
  assert.is(findClusterObstacle([healthy, healthy]), undefined)
  for (const fault of [{ answers: false }, { role: 'learner' }, { alarms: ['CORRUPT'] }] as const)
    assert.ok(findClusterObstacle([healthy, { ...healthy, ...fault }]))
})

test('a defragmentation needs disk space, and a large one needs members to take over', () => {
  assert.is(findDefragmentationObstacle(size(900, 400), 3, 1_000 * MIB), undefined)
  assert.is(findDefragmentationObstacle(size(900, 40), 1, 1_000 * MIB), undefined)
  assert.ok(findDefragmentationObstacle(size(900, 400), 3, 500 * MIB))
  assert.ok(findDefragmentationObstacle(size(900, 400), 1, 1_000 * MIB))
})

test('the lock has one holder, and is freed after that server restarts or is lost', () =>
  withRegistry(async ({ registry }) => {
    let nowMs = 0
    const open = (name: string) => createMaintenanceLock(registry, name, { monotonicMs: () => nowMs })
    const waiting = open('b')
    assert.ok(await open('a').acquire())
    await open('a').release()
    assert.ok(await open('lost').acquire())
    await waiting.release()
    assert.not.ok(await waiting.acquire())
    nowMs += 601_000
    await waiting.release()
    assert.ok(await waiting.acquire())
  }))

test.run()
