import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { skipCursorEntry } from '../../../../../node-agent/units/systemd/journal.ts'

const test = suite('resuming the journal after a cursor')

const cursor = (journal: string, number: number) => `s=${journal};i=${number};b=1;m=1;t=1;x=1`
const entry = (journal: string, number: number) =>
  `${JSON.stringify({ __CURSOR: cursor(journal, number), __REALTIME_TIMESTAMP: '7', MESSAGE: `line ${number}` })}\n`

/** Returns the forwarded output for the given chunking of journalctl's output. */
async function messagesBehind(at: string, output: string, pieceLength: number): Promise<string[]> {
  const pieces = (async function* () {
    for (let from = 0; from < output.length; from += pieceLength)
      yield Buffer.from(output.slice(from, from + pieceLength))
  })()
  let text = ''
  for await (const chunk of skipCursorEntry(at, pieces)) text += chunk
  return text
    .split('\n')
    .filter(Boolean)
    .map((line) => JSON.parse(line).MESSAGE)
}

for (const pieceLength of [7, 100, 10_000]) {
  test(`the entry at the cursor is not repeated (pieces of ${pieceLength} bytes)`, async () => {
    const output = entry('a', 1) + entry('a', 2) + entry('a', 3)
    assert.equal(await messagesBehind(cursor('a', 1), output, pieceLength), ['line 2', 'line 3'])
    assert.equal(await messagesBehind(cursor('a', 3), entry('a', 3), pieceLength), [])
  })

  test(`a rotated entry skips nothing and reports the gap (pieces of ${pieceLength} bytes)`, async () => {
    const [note, ...lines] = await messagesBehind(cursor('a', 1), entry('a', 5) + entry('a', 6), pieceLength)
    assert.match(note ?? '', 'lines may be missing here')
    assert.equal(lines, ['line 5', 'line 6'])
  })

  test(`a cursor of another machine's journal means no loss (pieces of ${pieceLength} bytes)`, async () => {
    assert.equal(await messagesBehind(cursor('b', 9), entry('a', 5), pieceLength), ['line 5'])
  })
}

test.run()
