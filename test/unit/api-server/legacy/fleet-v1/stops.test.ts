import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createStopTracker } from '../../../../../api-server/legacy/fleet-v1/stops.ts'

const test = suite('recently stopped units')

/** Each poll's time in milliseconds, and whether the unit is shown as running. */
const POLLS: readonly (readonly [title: string, polls: readonly (readonly [atMs: number, isRunning: boolean])[]])[] = [
  ['fleetctl restart sees the unit running at its only poll', [[250, true]]],
  ['the unit is also shown as running on a busy machine', [[3_000, true]]],
  [
    'fleetctl stop sees the unit stopped at its second poll',
    [
      [250, true],
      [500, false],
    ],
  ],
  [
    'polls by another client do not affect fleetctl',
    [
      [10, true],
      [250, true],
      [500, false],
    ],
  ],
  ['a later poll sees the actual state', [[6_000, false]]],
]

for (const [title, polls] of POLLS)
  test(title, () => {
    let nowMs = 1_000
    const stops = createStopTracker(() => nowMs)
    assert.is(stops.isReportedAsLaunched('a.service'), false)
    stops.begin('a.service')
    const seen = polls.map(([atMs]) => {
      nowMs = 1_000 + atMs
      return stops.isReportedAsLaunched('a.service')
    })
    assert.equal(
      seen,
      polls.map(([, isRunning]) => isRunning),
    )
  })

test('a restarted unit shows its actual state', () => {
  const stops = createStopTracker(() => 0)
  stops.begin('a.service')
  assert.is(stops.end('a.service'), true)
  assert.is(stops.isReportedAsLaunched('a.service'), false)
  assert.is(stops.end('a.service'), false)
})

test.run()
