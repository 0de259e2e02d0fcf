import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { REBOOT_REQUEST } from '../../../../crds/keys/machines.ts'
import {
  acquireRebootLock,
  explainLocksSuspended,
  freeRebootLocks,
  maxRebootLocks,
  rebootLocksOf,
  releaseRebootLock,
  wantsReboot,
} from '../../../../lib/domain/update/reboot-locks.ts'

const test = suite('reboot locks')

const AT = '2026-05-01T10:00:00Z'

function policy(maxUnavailable: number | string, holders: string[] = [], total = 10) {
  const grants = holders.map((holder) => ({ holder, grantedAt: AT }))
  const spec = { maxUnavailable, strategy: 'coordinated', failureAction: 'halt' } as const
  return { spec, status: { holders, grants, total } }
}

test('the free locks are the limit minus the held locks', () => {
  for (const [most, holders, free] of [
    [1, [], 1],
    [1, ['a'], 0],
    [3, ['a', 'b'], 1],
    ['30%', ['a'], 2],
    ['1%', [], 1],
    [0, [], 0],
    [1, ['a', 'b'], -1],
  ] as const)
    assert.is(freeRebootLocks(policy(most, [...holders])), free, `${holders.length} of ${most}`)
  assert.is(maxRebootLocks(policy('50%'), 4), 2)
})

test('a lock is acquired once, and only if one is free', () => {
  const grant = { holder: 'b', grantedAt: AT }
  assert.equal(acquireRebootLock(policy(2, ['c']), grant), {
    holders: ['b', 'c'],
    grants: [{ holder: 'c', grantedAt: AT }, grant],
  })
  assert.is(acquireRebootLock(policy(2, ['b']), grant), 'held already')
  assert.is(acquireRebootLock(policy(1, ['c']), grant), 'none free')
  assert.is(acquireRebootLock(policy(1, ['c', 'd']), grant), 'none free')
})

test('no locks are granted while a policy is paused, halted or outside its windows', () => {
  const { spec } = policy(1)
  const window = { start: '04:00', length: '1h' }
  const at = (time: string) => new Date(`2026-05-01T${time}:00Z`)
  assert.is(explainLocksSuspended({ spec }, at('12:00')), undefined)
  assert.is(explainLocksSuspended({ spec: { ...spec, paused: true } }, at('12:00')), 'the policy is paused')
  assert.is(
    explainLocksSuspended({ spec, status: { haltedReason: 'm1 fell back' } }, at('12:00')),
    'the rollout is halted: m1 fell back',
  )
  assert.is(explainLocksSuspended({ spec: { ...spec, windows: [window] } }, at('04:30')), undefined)
  assert.match(
    explainLocksSuspended({ spec: { ...spec, windows: [window] } }, at('12:00')) ?? '',
    /^no window is open before 2026-05-02T04/,
  )
})

test('only the holder can release a lock', () => {
  assert.equal(releaseRebootLock(policy(2, ['b', 'c']), 'b'), {
    holders: ['c'],
    grants: [{ holder: 'c', grantedAt: AT }],
  })
  assert.is(releaseRebootLock(policy(2, ['c']), 'b'), undefined)
})

test('a reboot lock grant without a holder is ignored', () => {
  const { spec } = policy(1)
  assert.equal(
    rebootLocksOf({ spec, status: { holders: ['z', 'a', 'a'], grants: [{ holder: 'gone', grantedAt: AT }] } }),
    {
      holders: ['a', 'z'],
      grants: [],
    },
  )
  assert.equal(rebootLocksOf({ spec }), { holders: [], grants: [] })
})

test('a reboot request applies only to the current boot', () => {
  const metadata = { name: 'm1', annotations: { [REBOOT_REQUEST]: 'first' } }
  assert.ok(wantsReboot({ metadata, status: { bootID: 'first' } }))
  assert.not(wantsReboot({ metadata, status: { bootID: 'second' } }))
  assert.not(wantsReboot({ metadata: { name: 'm1' }, status: {} }))
})

test.run()
