/** How findings become entries of the timeline. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { StoredEntry } from '../../../../api-server/timeline/pages.ts'
import { MAX_PAUSES, planProblems } from '../../../../api-server/timeline/plan.ts'
import { byStart, MAX_PAGE_ENTRIES } from '../../../../api-server/timeline/retention.ts'
import { formatTimeline } from '../../../../bin/cli/status/timeline-text.ts'
import { plain } from '../../../../bin/cli/terminal/output.ts'
import { observedIntervals, observedMs } from '../../../../lib/domain/timeline/periods.ts'

const test = suite('timeline plan')
const object = { kind: 'Deployment', namespace: 'team', name: 'web' }

/** Takes the finding at each second, as `REASON` or `REASON down`. A reason may end in `@MACHINE`. */
function record(steps: Readonly<Record<number, string>>): StoredEntry[] {
  let open: StoredEntry[] = []
  const finished: StoredEntry[] = []
  for (const [second, text] of Object.entries(steps)) {
    const nowMs = Number(second) * 1_000
    const [what = '', down] = text.split(' ')
    const [reason = '', machine] = what.split('@')
    const quotes = { kind: reason === 'MachineNotReady' ? 'Machine' : 'Pod' }
    const finding = {
      object,
      description: { reason, summary: '', machine, quotes },
      startMs: nowMs,
      isDown: !!down || undefined,
    }
    const plan = planProblems(open, reason ? [finding] : [], nowMs)
    open = plan.open
    finished.push(...plan.finished)
  }
  return [...finished, ...open]
}

/** Returns one line for each entry. */
function play(steps: Readonly<Record<number, string>>): string[] {
  const seconds = (time: string | undefined) => (time ? Date.parse(time) / 1_000 : '')
  return record(steps).map(
    ({ reason, start, end, count = 1, isDown }) =>
      `${reason} ${seconds(start)}-${seconds(end)} x${count}${isDown ? ' down' : ''}`,
  )
}

test('a problem that returns soon is one entry', () => {
  assert.equal(play({ 0: 'Crash', 10: '', 30: 'Crash', 40: '', 500: 'Crash' }), ['Crash 0-40 x2', 'Crash 500- x1'])
})

test('an outage gets its cause after the grace period, and lasts until the object serves', () => {
  assert.equal(play({ 0: 'Unavailable down', 30: 'Crash down', 50: 'Unavailable down', 60: '' }), [
    'Crash 0-60 x1 down',
  ])
})

test('a new cause is a new entry', () => {
  const entries = play({ 0: 'OOMKilled', 10: 'ErrImagePull', 20: 'ImagePullBackOff', 30: '' })
  assert.equal(entries.sort(), ['ErrImagePull 10-30 x1', 'OOMKilled 0-10 x1'])
})

test('an outage within a long problem has its own duration', () => {
  const entries = play({ 0: 'Crash', 900: 'Crash down', 960: 'Crash', 2000: 'Crash' })
  assert.equal(entries, ['Crash 0-900 x1', 'Crash 900-960 x1 down', 'Crash 960- x1'])
})

test('a gap lasts while there are too many problems', () => {
  const findings = Array.from({ length: MAX_PAGE_ENTRIES + 1 }, (_, index) => {
    return { object: { ...object, name: `web-${index}` }, description: { reason: 'Crash', summary: '' }, startMs: 0 }
  })
  const { open } = planProblems([], findings, 0)
  assert.equal([open.at(-1)?.type, open.at(-1)?.end], ['Gap', undefined])
  assert.is(JSON.stringify(planProblems(open, findings, 1_000).open), JSON.stringify(open))
  assert.ok(planProblems(open, findings.slice(0, -1), 2_000).open.at(-1)?.end)
})

test('the time between two outages is not counted, even if the object was degraded', () => {
  for (const between of ['', 'Crash']) {
    const entries = record({ 0: 'Crash down', 3: between, 100: 'Crash down', 104: between, 110: '' })
    const seconds = entries.map((entry) =>
      observedIntervals(entry, 0)
        .flat()
        .map((ms) => ms / 1_000),
    )
    assert.equal(seconds, [[0, 3, 100, 104]])
    const report = { entries, omitted: 0, recordedSince: '' }
    assert.match(formatTimeline(report, { sinceMs: 0, nowMs: 0 }, plain)[1] ?? '', /outage +7s .*2 times within 1\d\ds/)
  }
})

test('a problem that keeps returning has bounded entries and an exact duration', () => {
  const steps = Array.from({ length: 2 * (MAX_PAUSES + 3) }, (_, second) => (second % 2 ? '' : 'Crash down'))
  assert.equal(
    record(steps).map((entry) => observedMs(entry, 0) / 1_000),
    [MAX_PAUSES + 1, 2],
  )
})

test('the degraded time before and after an outage is not downtime', () => {
  const entries = record({ 0: 'Crash', 60: 'Crash down', 65: '', 70: 'Crash', 80: '' })
  assert.equal(
    entries.map((entry) => [observedMs(entry, 0), entry.count]),
    [[5_000, undefined]],
  )
})

/** Returns the machine of each entry, oldest first, with `+` if it covers others too. */
function listMachines(steps: Readonly<Record<number, string>>): string[] {
  const entries = record(steps).sort(byStart)
  return entries.map(({ machine, hasSpread, count = 1 }) => `${machine}${hasSpread ? '+' : ''} x${count}`)
}

test('a problem that returns on another machine is another entry', () => {
  const steps = { 0: 'NotReady@m3', 10: '', 60: 'NotReady@m1', 70: '', 80: 'NotReady@m3' }
  assert.equal(listMachines(steps), ['m3 x2', 'm1 x1'])
})

test('the loss of another machine is another entry, even without a recovery in between', () => {
  assert.equal(listMachines({ 0: 'MachineNotReady@m3', 60: 'MachineNotReady@m1' }), ['m3 x1', 'm1 x1'])
})

test('replicas that fail in turn on many machines cause few entries and writes', () => {
  const inTurn = (reason: string, hasPauses: boolean): string[] =>
    Array.from({ length: 40 }, (_, second) => (hasPauses && second % 2 ? '' : `${reason}@m${second}`))
  assert.equal(listMachines(inTurn('NotReady', true)), ['m0 x1', 'm2 x1', 'm4+ x18'])
  assert.equal(listMachines(inTurn('CrashLoopBackOff', true)), ['m0+ x20'])
  const lasting = inTurn('NotReady', false)
  assert.equal(listMachines(lasting), ['m0+ x1'])
  assert.equal(record(lasting), record(lasting.slice(0, 2)))
})

test('the periods of a returning problem are listed for the requested time', () => {
  const entries = record({ 0: 'Crash', 10: '', 30: 'Crash', 40: '', 50: 'Crash' })
  const lines = formatTimeline({ entries, omitted: 0, recordedSince: '' }, { sinceMs: 20_000, nowMs: 55_000 }, plain)
  assert.match(lines[2] ?? '', /periods: \S+:30 to \S+:40, \S+:50 to now, and 1 more$/)
})

test.run()
