import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { chartsOf, type History, timesOf, valuesText } from '../../../bin/console/page/data/history.ts'

const test = suite('usage history')

const HISTORY: History = {
  stepSeconds: 10,
  end: '2026-01-01T00:00:20Z',
  capacity: { cpu: 8, memory: 32 * 2 ** 30 },
  series: {
    cpu: [null, 4, 5],
    memory: [null, 2 ** 30, 20 * 2 ** 30],
    diskUsed: [null, null, null],
    networkReceived: [0, 1536, null],
    networkSent: [0, 0, null],
  },
}

test('sample times count back from the end time', () => {
  const begin = Date.parse('2026-01-01T00:00:00Z') / 1_000
  assert.equal(timesOf(HISTORY), [begin, begin + 10, begin + 20])
})

test('charts without data are omitted', () => {
  assert.equal(
    chartsOf(HISTORY).map(({ title }) => title),
    ['CPU', 'Memory', 'Network'],
  )
})

test('the caption shows the latest sample, or the one under the cursor', () => {
  const texts = (place?: number) => chartsOf(HISTORY).map((chart) => valuesText(chart, HISTORY, place))
  assert.equal(texts(), ['63 % of 8 cores', '20 of 32 GiB', 'received 1.5 KiB/s, sent 0 B/s'])
  assert.equal(texts(0), ['not measured', 'not measured', 'received 0 B/s, sent 0 B/s'])
})

test.run()
