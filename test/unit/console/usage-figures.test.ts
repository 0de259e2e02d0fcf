import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { boundsOf, periodIn } from '../../../bin/console/page/history/period.ts'
import { figuresOf, legendText, plottedValues } from '../../../bin/console/page/history/usage-figures.ts'
import type { SubjectUsage } from '../../../lib/domain/usage/api.ts'

const test = suite('usage charts')

function legends(all: readonly SubjectUsage['series'][], step?: number): string[] {
  const subjects = all.map((series, index) => ({ object: { kind: 'Any', name: `s${index}` }, series }))
  const figures = figuresOf({ start: '2026-01-01T00:00:00Z', stepSeconds: 60, subjects, unanswered: [] })
  return figures.flatMap((figure) => figure.lines.map((line) => `${line.name}: ${legendText(figure, line, step)}`))
}

test('requests are added up, and a gap is not shown as zero', () => {
  const ingresses = [
    { requests: [5, null, null], errors: [0, null, null] },
    { requests: [7, null, 3], errors: [0, null, 2] },
  ]
  assert.equal(legends(ingresses), ['all: 15', '5xx errors: 2'])
  assert.equal(legends(ingresses, 0), ['all: 12', '5xx errors: 0'])
  assert.equal(legends(ingresses, 1), ['all: not measured', '5xx errors: not measured'])
})

test('a chart shows the six workloads with the highest peaks', () => {
  const workloads = [2, 1, 3, 4, 5, 6, 7].map((peak) => ({ memory: [peak, 1], cpu: [null, null] }))
  assert.equal(legends(workloads), ['s0: 2 B', 's2: 3 B', 's3: 4 B', 's4: 5 B', 's5: 6 B', 's6: 7 B'])
})

test('an invalid period in the URL is replaced by the last 24 hours', () => {
  for (const query of ['', 'since=5', 'since=0h', 'since=1h&until=x', 'since=1h&until=2020-01-01T00:00:00Z'])
    assert.equal(periodIn(new URLSearchParams(query)), { since: '24h' }, query)
  assert.equal(boundsOf(periodIn(new URLSearchParams('since=2m')), 200_000), [80_000, 200_000])
})

test('an incomplete last step is not drawn as a loss of traffic', () => {
  const subjects = [{ object: { kind: 'Ingress', name: 'web' }, series: { requests: [50, 50, 9], errors: [0, 0, 2] } }]
  const figures = figuresOf({ start: new Date(0).toISOString(), stepSeconds: 300, subjects, unanswered: [] })
  const [requests, errors] = figures.flatMap(plottedValues)
  assert.equal(requests, [50, 50, null])
  assert.equal(errors, [0, 0, 2])
})

test.run()
