import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { literalMatcher } from '../../../bin/console/page/data/selection.ts'
import {
  excessLineCount,
  filterLines,
  type LogLine,
  lineAt,
  lineOf,
  MAX_LINES,
  mergeLines,
  rowsOf,
} from '../../../bin/console/page/log/lines.ts'
import { linesOf, pathOf } from '../../../bin/console/page/log/source.ts'
import { MAX_SHOWN, plainText, spansOf, widthsOf } from '../../../bin/console/page/log/text.ts'

const ESC = '\u001b'

function logEntry(timestampUs: number, message = `at ${timestampUs}`, machine = 'm1'): LogLine {
  return lineOf({
    timestampUs,
    cursor: `${machine} ${timestampUs}`,
    machine,
    name: 'web@1.service',
    message,
    kind: 'said',
  })
}

const timesOf = (lines: readonly LogLine[]) => lines.map(({ timestampUs }) => timestampUs)

const text = suite('log: untrusted text')

text('colors are kept and other control characters are made visible', () => {
  assert.equal(spansOf(`a ${ESC}[31;1mred${ESC}[0m b`), [
    { text: 'a ', class: '' },
    { text: 'red', class: 'ink-1 bold' },
    { text: ' b', class: '' },
  ])
  assert.is(plainText(`${ESC}]52;c;cGF5${'\u0007'}${ESC}[2J\r`), '^[]52;c;cGF5^G^[[2J^M')
  assert.is(plainText('tab\there \u202eback'), 'tab    here \ufffdback')
})

text('the parameters of an extended color are not read as bold', () => {
  assert.equal(spansOf(`${ESC}[38;5;1;4mx`), [{ text: 'x', class: '' }])
})

text('wide characters count as two columns', () => {
  assert.equal(widthsOf(`${ESC}[32mgreen${ESC}[0m\nsecond line`), [5, 11])
  assert.ok((widthsOf('日本語')[0] ?? 0) >= 6)
})

text.run()

const lines = suite('log: merged lines')

lines('log lines are ordered by time, even if a machine delivers late', () => {
  const kept = mergeLines([], [[logEntry(1), logEntry(5)], [logEntry(3, 'three', 'm2')]])
  assert.equal(timesOf(kept), [1, 3, 5])
  assert.equal(timesOf(mergeLines(kept, [[logEntry(4, 'four', 'm2'), logEntry(6, 'six', 'm2')]])), [1, 3, 4, 5, 6])
})

lines('log lines keep their order within one machine, even if its clock jumps', () => {
  assert.equal(
    timesOf(mergeLines([], [[logEntry(5), logEntry(2), logEntry(6)], [logEntry(4, 'four', 'm2')]])),
    [4, 5, 2, 6],
  )
})

lines('log lines are limited by count and by total length', () => {
  assert.is(excessLineCount(Array.from({ length: MAX_LINES + 7 }, (_, at) => logEntry(at))), 7)
  const long = 'x'.repeat(1_000_000)
  const kept = Array.from({ length: 40 }, (_, at) => logEntry(at, long)).slice(
    excessLineCount(Array.from({ length: 40 }, (_, at) => logEntry(at, long))),
  )
  assert.ok(kept.length > 20 && kept.length < 40)
})

lines('log lines are searched literally by message, source and machine', () => {
  const all = [logEntry(1, 'GET /a.b'), logEntry(2, 'GET /aXb'), logEntry(3, 'other', 'm7')]
  assert.equal(timesOf(filterLines(all, literalMatcher('a.B'))), [1])
  assert.equal(timesOf(filterLines(all, literalMatcher('m7'))), [3])
  assert.is(filterLines(all, undefined), all)
})

lines('log lines take as many rows as their text needs, plus one if truncated', () => {
  const all = [logEntry(1, 'x'.repeat(25)), logEntry(2, ''), logEntry(3, 'x'.repeat(MAX_SHOWN + 1))]
  const begins = rowsOf(all, 10)
  assert.equal([...begins], [0, 3, 4, 4 + MAX_SHOWN / 10 + 1])
  assert.equal(
    [0, 2, 3, 4, 9_999].map((row) => lineAt(begins, row)),
    [0, 0, 1, 2, 2],
  )
})

lines.run()

const sources = suite('log: sources')

const unit = { path: '/apis/flotilla.dev/v1/units/web.service/log', machine: 'm1', name: 'web.service' }
const pod = { path: '/api/v1/namespaces/default/pods/web/log', machine: 'm1', name: 'web', container: 'app' }

sources('a log resumes after its last line', () => {
  assert.is(pathOf(unit, { newest: 500 }, true), `${unit.path}?output=json&lines=500&follow=true`)
  assert.is(pathOf(unit, { after: 's=1;i=2' }, true), `${unit.path}?output=json&after=s%3D1%3Bi%3D2&follow=true`)
})

sources('journal lines from the unit and from systemd are distinguished', () => {
  const entry = (MESSAGE: string, SYSLOG_IDENTIFIER: string, PRIORITY: string) =>
    JSON.stringify({ __CURSOR: 'c', __REALTIME_TIMESTAMP: '7', MESSAGE, SYSLOG_IDENTIFIER, PRIORITY })
  const texts = [
    entry('Started web.service.', 'systemd', '6'),
    entry('web.service: Failed with result exit-code', 'systemd', '4'),
    entry('no such file', 'bash', '3'),
    '',
    '{"__CURSOR":"cut o',
  ]
  assert.equal(
    linesOf(unit, texts).map(({ kind }) => kind),
    ['start', 'manager', 'error'],
  )
})

sources('a container log resumes at a timestamp without repeating lines', () => {
  const texts = ['2026-12-24T08:00:00.000000001Z one', '2026-12-24T08:00:00.123456789Z two words']
  const [line, ...more] = linesOf(pod, texts, '2026-12-24T08:00:00.000000001Z')
  assert.equal([line?.message, line?.name, more.length], ['two words', 'web app', 0])
  assert.is(line?.timestampUs, Date.parse('2026-12-24T08:00:00.123Z') * 1_000 + 456)
})

sources.run()
