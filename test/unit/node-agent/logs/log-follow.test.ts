import { appendFileSync, existsSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { aborted } from '../../../../lib/time/clock.ts'
import { type FollowOptions, followLog, GAP_MARKER } from '../../../../node-agent/logs/follow.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const test = suite('following log files')
const at = (digit: number): string => `1970-01-01T00:00:05.00000000${digit}Z`
const record = (digit: number): string =>
  `${JSON.stringify({ log: `${digit}\n`, stream: 'stdout', time: at(digit) })}\n`

/** Follows a log with the lines 1 and 2 in a rotated file, and 3 in the current one. */
async function follow(options: Partial<FollowOptions> = {}) {
  const path = join(tempDir(), 'json.log')
  writeFileSync(`${path}.1`, record(1) + record(2))
  writeFileSync(path, record(3))
  const exit = new AbortController()
  const client = new AbortController()
  const request = { timestamps: false, tail: undefined, since: undefined, ...options }
  const chunks = followLog(path, request, () => aborted(exit.signal), client.signal)
  await chunks.next()
  return {
    path,
    chunks,
    client,
    rotate(content: string): void {
      for (const index of [3, 2, 1])
        if (existsSync(`${path}.${index}`)) renameSync(`${path}.${index}`, `${path}.${index + 1}`)
      renameSync(path, `${path}.1`)
      writeFileSync(path, content)
    },
    finish(): Promise<string> {
      exit.abort()
      return text(chunks)
    },
  }
}

const STARTS: readonly (readonly [Partial<FollowOptions>, string])[] = [
  [{ tail: 0 }, ''],
  [{ tail: 1, timestamps: true }, `${at(3)} 3\n`],
  [{ tail: 2 }, '2\n3\n'],
  [{ tail: 9 }, '1\n2\n3\n'],
  [{ since: '5.000000002' }, '2\n3\n'],
]
for (const [options, expected] of STARTS)
  test(`the log starts according to ${JSON.stringify(options)}`, async () => {
    assert.is(await (await follow(options)).finish(), expected)
  })

test('a reader that is several files behind gets each line once', async () => {
  const log = await follow()
  appendFileSync(log.path, record(4))
  for (const digit of [5, 6, 7, 8]) log.rotate(record(digit))
  assert.is(await log.finish(), '1\n2\n3\n4\n5\n6\n7\n8\n')
})

test('a marker replaces the files that were deleted unread', async () => {
  const log = await follow()
  for (const digit of [4, 5, 6, 7, 8, 9]) log.rotate(record(digit))
  assert.is(await log.finish(), `1\n2\n3\n${GAP_MARKER}5\n6\n7\n8\n9\n`)
})

test('damage is skipped, and a half-written record is completed', async () => {
  const log = await follow({ tail: 0 })
  appendFileSync(log.path, `damaged\n\0\0${record(4)}${record(5).slice(0, 9)}`)
  assert.is(String((await log.chunks.next()).value), '4\n')
  appendFileSync(log.path, record(5).slice(9))
  assert.is(await log.finish(), '5\n')
})

test('the removal of the container repeats no line', async () => {
  const log = await follow()
  rmSync(log.path)
  assert.is(await log.finish(), '1\n2\n3\n')
})

test('a log continues after it was truncated to free space', async () => {
  const log = await follow({ tail: 0 })
  appendFileSync(log.path, record(4))
  await log.chunks.next()
  writeFileSync(log.path, record(5))
  assert.is(await log.finish(), `${GAP_MARKER}5\n`)
})

test('a log continues after its rotated files were deleted', async () => {
  const log = await follow({ tail: 0 })
  log.rotate(record(4))
  rmSync(`${log.path}.1`)
  assert.is(await log.finish(), `${GAP_MARKER}4\n`)
})

test('a quiet log is closed when its client disconnects', async () => {
  const log = await follow({ tail: 0 })
  const next = log.chunks.next().catch((error: Error) => error.name)
  log.client.abort()
  assert.is(await next, 'AbortError')
})

test.run()
