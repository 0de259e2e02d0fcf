import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import {
  chooseRevision,
  consistencyCondition,
  judge,
  type Sample,
  type Verdict,
} from '../../../../api-server/managed-etcd/consistency-plan.ts'

const test = suite('managed etcd: comparing members')

/** A digit is a hash, `c` has another compaction, `i` is incomplete, and `-` does not respond. */
function dataOf(state: string): Sample['data'] {
  if (state === '-') return undefined
  if (state === 'i') return 'incomplete'
  return state === 'c' ? { hash: 9, compactRevision: '20' } : { hash: Number(state), compactRevision: '10' }
}

const nameAt = (index: number): string => `host${index}-0a1b2c`
const verdictOf = (states: string): Verdict =>
  judge([...states].map((state, index) => ({ name: nameAt(index), data: dataOf(state) })))

const CASES: readonly { states: string; intact?: number[]; damaged?: number[]; disputed?: number[] }[] = [
  { states: '111', intact: [0, 1, 2] },
  { states: '211', intact: [1, 2], damaged: [0] },
  { states: '1i1', intact: [0, 2], damaged: [1] },
  { states: '11c', intact: [0, 1] },
  { states: '11-', intact: [0, 1] },
  { states: '1c-' },
  { states: '12', disputed: [0, 1] },
  { states: '12-', disputed: [0, 1] },
  { states: '123', disputed: [0, 1, 2] },
  { states: 'ii1', disputed: [0, 1, 2] },
  { states: '112--', disputed: [0, 1, 2] },
  { states: '1122', disputed: [0, 1, 2, 3] },
  { states: '22111', intact: [2, 3, 4], damaged: [0, 1] },
]

for (const { states, intact = [], damaged = [], disputed = [] } of CASES)
  test(`members ${states} have ${damaged.length} damaged and ${disputed.length} disputed`, () => {
    assert.equal(verdictOf(states), {
      voterCount: states.length,
      intact: intact.map(nameAt),
      damaged: damaged.map(nameAt),
      disputed: disputed.map(nameAt),
    })
  })

test('no single member chooses the revision', () => {
  assert.is(chooseRevision([2n ** 60n, 10n, 11n], 3), 11n)
  assert.is(chooseRevision([1n, 10n, 11n], 3), 10n)
  assert.is(chooseRevision([], 3), undefined)
})

test('the condition names the remedy, and claims nothing without a comparison', () => {
  assert.match(consistencyCondition(verdictOf('121'))?.message ?? '', '"flotilla machine add --server host1"')
  assert.match(consistencyCondition(verdictOf('12-'))?.message ?? '', 'start the other servers')
  assert.is(consistencyCondition(verdictOf('1--')), undefined)
})

test.run()
