import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { formatUsageTable, summarizeUsage } from '../../../../../bin/cli/status/usage-summary.ts'
import { plain } from '../../../../../bin/cli/terminal/output.ts'

const test = suite('top --since')
const STEPS = { start: new Date(2026, 0, 1, 3).toISOString(), stepSeconds: 60 }

test('a gap is neither part of the mean nor drawn as zero', () => {
  const usage = { object: { kind: 'Unit', name: 'a' }, series: { cpu: [0, null, 1] } }
  const table = formatUsageTable([summarizeUsage(usage, STEPS)], plain)
  assert.match(table, /^a +▁·█ +500m +1000m \(Jan 01 03:02\)$/m)
})

test('requests are summed, and latency is that of the whole period', () => {
  const object = { kind: 'Ingress', name: 'a' }
  const usage = { object, series: { requests: [1, null, 99], latencyP95: [5, null, 0.1] } }
  const { requests, latencyP95 } = summarizeUsage({ ...usage, overall: { latencyP50: 0.05, latencyP95: 0.1 } }, STEPS)
  assert.equal([requests?.total, latencyP95], [100, 0.1])
})

test.run()
