/** Simulates elections with delayed answers, unreachable hosts and lists that differ between hosts. */
import fc from 'fast-check'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Ballot, planVote, type Voter } from '../../../../../bin/install/bootstrap/election.ts'
import { propertyRuns } from '../../../../support/inputs/input-counts.ts'

const test = suite('bootstrap election')
const SIZE = 3

function createElection(ids: readonly string[]) {
  const ballots = new Map<string, Ballot>(ids.map((id) => [id, { round: 0 }]))
  /** The answers of each host's current pass, which are stale by the time it votes. */
  const answers = new Map(ids.map((id) => [id, new Map<string, Voter>()]))
  const founders = new Set<string>()
  const ballotOf = (id: string) => ballots.get(id) as Ballot
  const query = (id: string, other: string) =>
    answers.get(id)?.set(other, { id: other, address: other, ballot: ballotOf(other), canServe: true })
  const vote = (id: string, listed: readonly string[]) => {
    const voters = [...(answers.get(id)?.values() ?? [])]
    answers.get(id)?.clear()
    const { ballot = ballotOf(id) } = planVote({ id, size: SIZE, ballot: ballotOf(id), listed, voters }) ?? {}
    ballots.set(id, ballot)
    if (ballot.servers?.[0]?.id === id) founders.add(id)
  }
  const settle = (running: readonly string[], listed: readonly string[]) => {
    for (let pass = 0; pass < 8; pass++)
      for (const id of running) {
        for (const other of running) query(id, other)
        vote(id, listed)
      }
  }
  return { founders, ballotOf, query, vote, settle }
}

/** In each period the network has two sides, and each side has its own list. */
function checkAllSchedules(ids: string[], lists: fc.Arbitrary<string[]>, honest: readonly string[]): void {
  const period = fc.record({
    side: fc.shuffledSubarray(ids, { minLength: 2, maxLength: 3 }),
    inside: lists,
    outside: lists,
    turns: fc.array(fc.constantFrom(...ids), { maxLength: 80, size: 'max' }),
  })
  const property = fc.property(fc.array(period, { minLength: 1, maxLength: 6 }), (periods) => {
    const { founders, ballotOf, query, vote, settle } = createElection(ids)
    for (const { side, inside, outside, turns } of periods)
      for (const id of turns) {
        vote(id, side.includes(id) ? inside : outside)
        for (const other of ids) if (side.includes(other) === side.includes(id)) query(id, other)
      }
    settle(ids, honest)
    assert.is(founders.size, 1)
    const results = ids.map((id) => ballotOf(id).servers)
    assert.is(results[0]?.length, SIZE)
    for (const result of results) assert.equal(result, results[0])
  })
  fc.assert(property, propertyRuns(200))
}

test('listed peers elect one bootstrap leader, even if there are enough for two fleets', () => {
  const ids = [...'abcdef']
  checkAllSchedules(ids, fc.constant(ids), ids)
})

test('five hosts elect one bootstrap leader, whichever three a discovery service lists to each', () => {
  const ids = [...'abcde']
  checkAllSchedules(ids, fc.shuffledSubarray(ids, { minLength: SIZE, maxLength: SIZE }), ['e', 'c', 'd'])
})

test('an election promise stays binding while its proposer is unreachable', () => {
  const { founders, query, vote, settle } = createElection([...'abcde'])
  for (const id of 'abca') {
    for (const other of 'abc') query(id, other)
    vote(id, [...'abc'])
  }
  assert.equal([...founders], ['a'])
  settle([...'bcde'], [...'bcd'])
  settle([...'bcde'], [...'cde'])
  assert.equal([...founders], ['a'])
})

test('an election promise from an earlier round is ignored', () => {
  const peers = [...'ab'].map((id) => ({ id, address: id }))
  const ballot = { round: 2, proposal: peers }
  const serversAfter = (round: number) => {
    const promised = { round: 0, promise: { id: 'a', address: 'a', round } }
    const voters = peers.map((peer) => ({ ...peer, canServe: true, ballot: peer.id === 'a' ? ballot : promised }))
    return planVote({ id: 'a', size: 2, ballot, listed: ['a', 'b'], voters })?.ballot.servers
  }
  assert.equal([serversAfter(1), serversAfter(2)], [undefined, peers])
})

test('a host with several addresses counts once toward the quorum, and one that cannot serve not at all', () => {
  const ballot = { round: 0 }
  const voter = (id: string, address: string, canServe = true) => ({ id, address, ballot, canServe })
  const plan = (third: Voter) =>
    planVote({
      id: 'a',
      size: SIZE,
      ballot,
      listed: ['1', '2', '3'],
      voters: [voter('a', '1'), voter('b', '2'), third],
    })
  assert.is(plan(voter('b', '3')), undefined)
  assert.is(plan(voter('c', '3', false)), undefined)
  assert.is(plan(voter('c', '3'))?.ballot.proposal?.length, SIZE)
})

test.run()
