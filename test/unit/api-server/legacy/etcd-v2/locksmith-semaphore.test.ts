import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import {
  adoptHolders,
  changesOnlyOwnLock,
  matchesPolicyLocks,
  policyAfter,
  policyAt,
  semaphoresOf,
  semaphoreText,
} from '../../../../../api-server/legacy/etcd-v2/locksmith-semaphore.ts'
import type { UpdatePolicy } from '../../../../../crds/update-policy/update-policy.ts'

const test = suite("a machine's own reboot lock")

const free = (semaphore: number, max: number, ...holders: string[]) => JSON.stringify({ semaphore, max, holders })
const NEW = '{"semaphore":1,"max":1,"holders":null}'

const ROWS: readonly (readonly [
  what: string,
  before: string | undefined,
  after: string | undefined,
  isOwn: boolean,
])[] = [
  ['the first one, as locksmith makes it', undefined, NEW, true],
  ['the first one, taken at once', undefined, free(0, 1, 'me'), true],
  ['the first one, with more than a turn', undefined, free(2, 2), false],
  ['nothing changed', free(0, 1, 'you'), free(0, 1, 'you'), true],
  ['taken', free(1, 2, 'you'), free(0, 2, 'me', 'you'), true],
  ['given back', free(0, 2, 'me', 'you'), free(1, 2, 'you'), true],
  ['in another order', free(0, 3, 'a', 'b', 'me'), free(1, 3, 'b', 'a'), true],
  ['taken though none was free', free(0, 1, 'you'), free(-1, 1, 'me', 'you'), false],
  ['taken twice', free(2, 2), free(0, 2, 'me', 'me'), false],
  ["another's taken", free(1, 1), free(0, 1, 'you'), false],
  ["another's given back", free(0, 1, 'you'), free(1, 1), false],
  ["another's taken over", free(0, 1, 'you'), free(0, 1, 'me'), false],
  ['more turns', free(1, 1), free(2, 2), false],
  ['a number that is no count', free(1, 1), free(9, 1), false],
  ['gone', free(1, 1), undefined, false],
  ['no JSON', free(1, 1), 'x', false],
  ['JSON of another kind', free(1, 1), 'null', false],
  ['no JSON before', 'x', free(1, 1), false],
]

for (const [what, before, after, isOwn] of ROWS)
  test(`${what}: ${isOwn ? 'yes' : 'no'}`, () => assert.is(changesOnlyOwnLock('me', before, after), isOwn))

test('a machine without an ID cannot acquire a lock', () => {
  assert.not(changesOnlyOwnLock(undefined, free(1, 1), free(0, 1, 'me')))
})

const NOW = new Date('2026-05-01T10:00:00Z')

function policy(maxUnavailable: number | string, holders: string[]): UpdatePolicy {
  const spec = { maxUnavailable, strategy: 'coordinated', failureAction: 'halt' } as const
  const status = { total: 8, holders, grants: holders.map((holder) => ({ holder, grantedAt: 'then' })) }
  return { apiVersion: 'flotilla.dev/v1', kind: 'UpdatePolicy', metadata: { name: 'p' }, spec, status }
}

test("a policy's turns are locksmith's JSON, to the letter", () => {
  assert.is(semaphoreText(policy(1, [])), '{"semaphore":1,"max":1,"holders":[]}')
  assert.is(semaphoreText(policy('25%', ['b', 'a'])), '{"semaphore":0,"max":2,"holders":["a","b"]}')
  assert.ok(matchesPolicyLocks(policy(3, ['a', 'b']), '{"holders":["b","a"],"max":3,"semaphore":1}'))
  assert.ok(matchesPolicyLocks(policy(1, []), NEW))
  assert.not(matchesPolicyLocks(policy(3, ['a']), free(3, 3)))
})

test('writing a semaphore changes only the holders and the limit', () => {
  const before = policy('25%', ['a', 'b'])
  const after = policyAfter(before, free(0, 2, 'b', 'c'), NOW)
  assert.equal(after?.spec, before.spec)
  assert.equal(after?.status, {
    total: 8,
    holders: ['b', 'c'],
    grants: [
      { holder: 'b', grantedAt: 'then' },
      { holder: 'c', grantedAt: NOW.toISOString() },
    ],
  })
  assert.is(policyAfter(before, free(2, 4, 'a', 'b'), NOW)?.spec.maxUnavailable, 4)
  assert.is(policyAfter(before, free(9, 4, 'a', 'b'), NOW), undefined)
  assert.equal(adoptHolders(before, free(-1, 1, 'b', 'z'), NOW).status?.holders, ['a', 'b', 'z'])
  assert.is(adoptHolders(before, 'x', NOW), before)
})

test('each group maps to its policy, and the unnamed group to default', () => {
  for (const name of ['default', 'db.rack-1']) for (const key of semaphoresOf(name)) assert.is(policyAt(key), name, key)
  assert.is(policyAt('/coreos.com/updateengine/rebootlock/semaphore'), 'default')
  assert.is(policyAt('/coreos.com/updateengine/rebootlock/groups/a/b/semaphore'), undefined)
})

test.run()
