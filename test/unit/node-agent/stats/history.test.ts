/** Recording and expiring usage samples. */
import { readdirSync, truncateSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { LoadHistory } from '../../../../node-agent/stats/history.ts'
import { restoreHistory, saveLastMinute } from '../../../../node-agent/stats/history-files.ts'
import { MinuteTotals } from '../../../../node-agent/stats/minutes.ts'
import type { UsageSample } from '../../../../node-agent/stats/sample.ts'
import type { Usage } from '../../../../node-agent/stats/usage.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const test = suite('load: history')

const START_MS = Date.parse('2026-01-01T00:00:00Z')
const usage = (cpuNs: number, workingSetBytes = 0): Usage => ({
  cpuNs,
  memory: { usageBytes: 0, rssBytes: 0, workingSetBytes },
})

/** A sample `seconds` after the start: the machine uses half a core and writes 100 bytes per second. */
function inspect(seconds: number, units: Readonly<Record<string, Usage>> = {}): UsageSample {
  return {
    atMs: seconds * 1_000,
    time: new Date(START_MS + seconds * 1_000).toISOString(),
    machine: { ...usage(seconds * 5e8, 70), capacityBytes: 100 },
    disks: { readBytes: 0, writtenBytes: seconds * 100 },
    interfaces: [{ name: 'eth0', rxBytes: seconds, rxErrors: 0, txBytes: seconds * 2, txErrors: 0 }],
    defaultInterface: 'eth0',
    units: new Map(Object.entries(units)),
    pods: [],
  }
}

/** A history of these samples, each compared with the previous one. */
function remembered(samples: readonly UsageSample[]): LoadHistory {
  const history = new LoadHistory()
  for (const [at, script] of samples.slice(1).entries()) history.record(samples[at] as UsageSample, script)
  return history
}

test('a point is the usage since the previous sample', () => {
  const history = remembered([inspect(0), inspect(10), inspect(20)])
  assert.equal(history.read(''), {
    stepSeconds: 10,
    end: '2026-01-01T00:00:20Z',
    series: {
      cpu: [0.5, 0.5],
      memory: [70, 70],
      diskUsed: [null, null],
      diskRead: [0, 0],
      diskWritten: [100, 100],
      networkReceived: [1, 1],
      networkSent: [2, 2],
    },
  })
})

test('no usage is reported for new or absent workloads, or after a counter reset', () => {
  const history = remembered([
    inspect(0),
    inspect(10, { 'a.service': usage(1e9, 7) }),
    inspect(20, { 'a.service': usage(2e9, 7) }),
    inspect(50, { 'a.service': usage(5e9, 8) }),
    inspect(60),
    inspect(70, { 'a.service': usage(1e9, 9) }),
    inspect(80, { 'a.service': usage(0, 9) }),
  ])
  const { cpu, memory } = history.read('unit/a.service').series
  assert.equal(cpu, [null, 0.1, null, null, 0.1, null, null, 0])
  assert.equal(memory, [7, 7, null, null, 8, null, 9, 9])
  assert.equal(history.read('unit/none.service').series.cpu, Array(8).fill(null))
})

test('a query can be limited to points after a given time', () => {
  const history = remembered([inspect(0), inspect(10), inspect(20), inspect(30)])
  const since = (seconds: number) => history.read('', START_MS + seconds * 1_000).series.cpu?.length
  assert.equal([0, 10, 19, 20, 30, 99].map(since), [3, 2, 2, 1, 0, 0])
})

test('15 minutes of history are kept, and workloads absent for longer are dropped', () => {
  const many = Array.from({ length: 200 }, (_, step) =>
    inspect(step * 10, step < 50 ? { 'a.service': usage(step) } : {}),
  )
  const history = remembered(many)
  assert.is(history.read('').series.cpu?.length, 90)
  assert.equal(new Set(history.read('unit/a.service').series.memory), new Set([null]))
})

test('setting the clock back clears the history', () => {
  const history = remembered([inspect(1_000), inspect(1_010), inspect(20), inspect(30)])
  assert.equal([history.read('').end, history.read('').series.memory], ['2026-01-01T00:00:30Z', [70, 70]])
})

test('the history is empty before the first point', () => {
  assert.equal(new LoadHistory().read('unit/a.service').series, { cpu: [], memory: [] })
})

test('saved minutes are restored, unless they are expired or damaged', async () => {
  const directory = tempDir()
  const history = new LoadHistory()
  for (let seconds = 10; seconds <= 120; seconds += 10) {
    history.record(inspect(seconds - 10), inspect(seconds, { 'a.service': usage(0, seconds) }))
    await saveLastMinute(history, directory)
  }
  const restoreAt = async (seconds: number) => {
    const restored = new LoadHistory()
    await restoreHistory(restored, directory, START_MS + seconds * 1_000)
    return restored.read('unit/a.service')
  }
  assert.equal(await restoreAt(200), history.read('unit/a.service'))
  assert.equal((await restoreAt(3_600)).series.memory, [])
  truncateSync(join(directory, readdirSync(directory)[0] ?? ''), 30)
  assert.is((await restoreAt(200)).series.memory?.length, 6)
})

test("a minute has the mean CPU and the peak memory of a workload's pods together", () => {
  const minutes = new MinuteTotals()
  for (let step = 7; step <= 12; step++) {
    const steady = ['pod/a', { cpu: 1, memory: step }] as const
    const brief = ['pod/b', { cpu: 3, memory: 100 }] as const
    assert.equal(minutes.takeFinished(), [])
    minutes.add({ step, points: step === 8 ? [steady, brief] : [steady] }, () => [{ kind: 'Job', name: 'a' }])
  }
  const [minute] = minutes.takeFinished()
  assert.equal([minute?.timeMs, minute?.points[0]?.cpu, minute?.points[0]?.memory], [60_000, 1.5, 108])
})

test.run()
