import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { MACHINE_FAULTS, type Round, SERVER_FAULTS, scheduleRounds } from '../../soak/schedule.ts'

const test = suite('the schedule of the soak test')

function firstRounds(seed: number, count: number): Round[] {
  const rounds = scheduleRounds(seed)
  return Array.from({ length: count }, () => rounds.next().value)
}

const stepsOf = (rounds: readonly Round[], lane: number) => rounds.flatMap(({ lanes }) => lanes[lane] ?? [])

test('the seed determines the fault schedule', () => {
  assert.equal(firstRounds(1, 5), firstRounds(1, 5))
  assert.not.equal(firstRounds(1, 5), firstRounds(2, 5))
})

test('every kind of fault occurs within eight rounds', () => {
  for (const seed of [1, 2, 3])
    for (const [lane, kinds] of [SERVER_FAULTS, MACHINE_FAULTS].entries())
      assert.is(new Set(stepsOf(firstRounds(seed, 8), lane).map(({ kind }) => kind)).size, kinds.length)
})

test('one server and one machine are never killed', () => {
  for (const lane of [0, 1]) {
    const fatal = stepsOf(firstRounds(1, 100), lane).filter(({ kind }) =>
      /power|(read-only|fail) disk|kill (server|contr|agent)/.test(kind),
    )
    assert.is(new Set(fatal.flatMap(({ hosts }) => hosts)).size, 2)
  }
})

test.run()
