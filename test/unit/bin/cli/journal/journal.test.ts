import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createLiveMerge, newestLines } from '../../../../../bin/cli/journal/journal-merge.ts'
import { lineRenderer } from '../../../../../bin/cli/journal/journal-source.ts'
import type { JournalLine } from '../../../../../bin/cli/journal/log-types.ts'
import { fileTexts } from '../../../../../bin/cli/units/cat.ts'
import { formatJournalEntry, parseEntry } from '../../../../../lib/domain/agent-api/journal-entry.ts'
import { mergeByTime } from '../../../../../lib/domain/logs/merge.ts'
import { lineBatches } from '../../../../../lib/encoding/lines.ts'
import { unit } from '../../../../support/objects/objects.ts'

const test = suite('merging journals')

function line(machine: string, timestampUs: number, message = `${machine} ${timestampUs}`): JournalLine {
  return { machine, unit: `web.${machine}.service`, timestampUs, message, cursor: '', identifier: 'sh', priority: 6 }
}

async function* log(...batches: readonly (readonly JournalLine[])[]): AsyncGenerator<readonly JournalLine[]> {
  yield* batches
}

async function messages(batches: AsyncIterable<readonly JournalLine[]>): Promise<string[]> {
  const found: string[] = []
  for await (const batch of batches) found.push(...batch.map(({ message }) => message))
  return found
}

test('logs are merged by time, whatever batches they come in', async () => {
  const one = log([line('a', 1), line('a', 4)], [], [line('a', 5)])
  const other = log([line('b', 2)], [line('b', 3), line('b', 6)])
  assert.equal(await messages(mergeByTime([one, log(), other])), ['a 1', 'b 2', 'b 3', 'a 4', 'a 5', 'b 6'])
})

test("lines keep their order when a machine's clock is set back", async () => {
  const odd = log([line('a', 9, 'first'), line('a', 1, 'second')])
  assert.equal(await messages(mergeByTime([odd, log([line('b', 5, 'other')])])), ['other', 'first', 'second'])
})

test('only the newest lines are buffered when many logs are merged', () => {
  const newest = newestLines(3)
  newest.add([line('a', 1), line('a', 5)])
  newest.add([line('b', 2), line('b', 4)])
  assert.equal(
    newest.lines().map(({ message }) => message),
    ['b 2', 'b 4', 'a 5'],
  )
})

test('lines that arrive together are sorted, with backpressure', async () => {
  const merge = createLiveMerge()
  const stop = new AbortController()
  let isTaken = false
  void merge.put([line('a', 2)]).then(() => {
    isTaken = true
  })
  void merge.put([line('b', 1)])
  for await (const batch of merge.take(stop.signal)) {
    assert.equal(
      batch.map(({ message }) => message),
      ['b 1', 'a 2'],
    )
    assert.not(isTaken)
    stop.abort()
  }
})

test('lines are batched, and an oversized line is skipped and reported', async () => {
  const pieces = ['one\ntw', 'o\n', 'x'.repeat(60), 'x\nthree\nfo', 'ur\n', 'cut off'].map((text) => Buffer.from(text))
  const reported: string[] = []
  const found: string[] = []
  async function* source() {
    yield* pieces
  }
  for await (const batch of lineBatches(source(), 50, () => reported.push('too long'))) found.push(...batch)
  assert.equal(found, ['one', 'two', 'three', 'four'])
  assert.equal(reported, ['too long'])
})

test('an entry survives a round trip, and invalid input is ignored', () => {
  const entry = { cursor: 'c', timestampUs: 12, message: 'text "ü"', identifier: 'sh', pid: 7, priority: 6 }
  assert.equal(parseEntry(formatJournalEntry(entry)), entry)
  assert.is(parseEntry(''), undefined)
  assert.is(parseEntry('{"MESSAGE":"cut o'), undefined)
  assert.is(parseEntry('{"MESSAGE":[104,105]}')?.message, 'hi')
})

test('units are distinguished by machine, name and color', () => {
  const plain = lineRenderer({ output: 'short', isTerminal: false, isColored: false, hasMultipleSources: true })
  assert.match(plain(line('m1', 0, 'hello')), / m1 web\.m1\.service sh: hello\n$/)
  const coloured = lineRenderer({ output: 'short', isTerminal: true, isColored: true, hasMultipleSources: true })
  assert.is.not(coloured(line('m1', 0, 'x')), coloured(line('m2', 0, 'x')))
  assert.throws(
    () => lineRenderer({ output: 'xml', isTerminal: false, isColored: false, hasMultipleSources: false }),
    /short, json or cat/,
  )
})

test('a line cannot control the terminal', () => {
  const text = '\u001b]0;title\u0007\u001b[2J\u009b2J\r\b<b>%s'
  for (const output of ['short', 'cat']) {
    const render = lineRenderer({ output, isTerminal: true, isColored: false, hasMultipleSources: false })
    const rendered = render({ ...line('m1', 0, text), identifier: text })
    assert.not.match(rendered.trimEnd(), /\p{Cc}/u)
    assert.match(rendered, '<b>%s\n')
  }
})

test('cat prints the file and its drop-ins in order of application', () => {
  const dropIns = [
    { name: '20-b.conf', content: '[Service]\nNice=2' },
    { name: '10-a.conf', content: '[Service]\nNice=1\n' },
  ]
  assert.equal(fileTexts(unit('a.service', { spec: { content: '[Service]', dropIns, unitName: 'b.service' } })), [
    '# b.service (unit/a.service)\n[Service]\n',
    '# b.service.d/10-a.conf\n[Service]\nNice=1\n',
    '# b.service.d/20-b.conf\n[Service]\nNice=2\n',
  ])
})

test('a backlog of a few long lines is not delayed for sorting', async () => {
  const merge = createLiveMerge()
  const long = { cursor: '', timestampUs: 1, message: 'x'.repeat(1_000), identifier: 'c', priority: 6, machine: 'm1' }
  void merge.put(Array.from({ length: 15 }, () => long))
  const taken = merge.take(new AbortController().signal).next()
  assert.ok(await Promise.race([taken, new Promise((resolve) => setImmediate(resolve, false))]))
})

test.run()
