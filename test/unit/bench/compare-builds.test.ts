import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { compareBuilds, findConfirmedLosses } from '../../bench/harness/compare-builds.ts'
import { type Unit, verdict } from '../../bench/harness/figure.ts'

const test = suite('comparing two builds')

/** Each round is `[now, before]`. */
function compare(who: string, unit: Unit, ...rounds: [number, number][]) {
  const output = (value: number) => ({ figures: [{ who, what: 'work', unit, runs: [value] }] })
  const pairs = rounds.map(([now, before]) => ({ current: output(now), baseline: output(before) }))
  return compareBuilds(pairs, '0.4.0')
}

const judge = (unit: Unit, ...rounds: [number, number][]) => compare('flotilla', unit, ...rounds).map(verdict)[0]

test('a longer time and a lower rate are losses beyond 15%', () => {
  assert.is(judge('ms', [116, 100]), 'LOSS of 16 %')
  assert.is(judge('/s', [84, 100]), 'LOSS of 16 %')
  assert.is(judge('ms', [115, 100]), undefined)
  assert.is(judge('/s', [85, 100]), undefined)
})

test('a gain, an unchanged zero and one disturbed round are not losses', () => {
  assert.is(judge('ms', [50, 100]), undefined)
  assert.is(judge('/s', [200, 100]), undefined)
  assert.is(judge('events', [0, 0]), undefined)
  assert.is(judge('ms', [100, 100], [300, 100], [300, 300]), undefined)
})

test('peers and the ratios to them are not compared', () => {
  assert.equal(compare('kube-apiserver', '/s', [1, 100]), [])
  assert.equal(compare('flotilla ÷ kube-apiserver', '×', [3, 1]), [])
})

test('only a loss that a second run shows again is confirmed', async () => {
  const confirm = async (...runs: [who: string, now: number][]) => {
    const pending = runs.map(([who, now]) => compare(who, 'ms', [now, 100]))
    const losses = await findConfirmedLosses(async () => pending.shift() ?? Promise.reject(new Error('a third run')))
    return losses.map(({ lossPercent }) => lossPercent)
  }
  assert.equal(await confirm(['agent', 110]), [])
  assert.equal(await confirm(['agent', 130], ['agent', 110]), [])
  assert.equal(await confirm(['agent', 130], ['server', 130]), [])
  assert.equal(await confirm(['agent', 130], ['agent', 120]), [20])
})

test.run()
