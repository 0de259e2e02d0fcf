/** The write-ahead log in isolation: format, ring buffer and power failures. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import * as fc from 'fast-check'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Records, readLog } from '../../../../api-server/store/embedded/log-batch.ts'
import { InlineWritePolicy, type LogFile, openLogFile } from '../../../../api-server/store/embedded/log-file.ts'
import {
  AppendError,
  LOG_BYTES,
  type LogExtent,
  WriteAheadLog,
} from '../../../../api-server/store/embedded/write-ahead-log.ts'
import { failure } from '../../../suites/store-backend.ts'
import { propertyRuns, sampleInputs } from '../../../support/inputs/input-counts.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const MARKER = Buffer.from('a secret')
const SECTOR_BYTES = 512

const record = (revision: number, bytes = 30) => Buffer.alloc(bytes, `${revision} `)
const transactions = (first: number, count: number, bytes?: number): Records[] =>
  Array.from({ length: count }, (_, i) => [record(first + i, bytes), Buffer.from('second')])

const shown = (found: readonly Records[]) => found.map((records) => Buffer.concat(records).toString())

async function appendTo(log: WriteAheadLog, first: number, batch: readonly Records[]): Promise<LogExtent> {
  return log.append(log.encode(BigInt(first), batch))
}

/** Revisions 1 to 3, 4, and 5 to 9 as three batches in a real file; where each begins. */
async function threeBatches() {
  const path = join(tempDir(), 'log')
  const log = new WriteAheadLog(await openLogFile(path), MARKER)
  await log.release(undefined)
  const second = await appendTo(log, 1, transactions(1, 3))
  const third = await appendTo(log, 4, transactions(4, 1, 2_000))
  const end = await appendTo(log, 5, transactions(5, 5, 700))
  await log.close({ isTakenOver: false })
  return { content: readFileSync(path), second: second.to, third: third.to, end: end.to }
}

const test = suite('write-ahead log')

test('appended transactions are read back from any revision', async () => {
  const { content } = await threeBatches()
  const all = shown([...transactions(1, 3), ...transactions(4, 1, 2_000), ...transactions(5, 5, 700)])
  for (const after of [0, 2, 3, 4, 6, 9]) {
    const { transactions: found, damagedAt } = readLog(content, MARKER, BigInt(after))
    assert.equal(shown(found), all.slice(after))
    assert.is(damagedAt, undefined)
  }
})

test('truncating the last batch at any byte keeps the earlier batches', async () => {
  const { content, second, third, end } = await threeBatches()
  const used = end - SECTOR_BYTES + content.subarray(end - SECTOR_BYTES, end).findLastIndex((byte) => byte !== 0) + 1
  const offsets = Array.from({ length: end - third + 1 }, (_, index) => third + index)
  for (const behind of ['nothing', 'zeros', 'an older batch']) {
    for (const at of sampleInputs(offsets)) {
      const cut = behind === 'nothing' ? Buffer.from(content.subarray(0, at)) : Buffer.from(content)
      if (behind === 'zeros') cut.fill(0, at)
      if (behind === 'an older batch') cut.set(content.subarray(0, Math.min(second, end - at)), at)
      const { transactions: found, damagedAt } = readLog(cut, MARKER, 3n)
      assert.is(found.length, at >= used ? 6 : 1, `cut at ${at}, behind it ${behind}`)
      assert.is(damagedAt, undefined)
    }
  }
})

test('a flipped bit before the last batch is reported with its offset', async () => {
  const { content, second, third } = await threeBatches()
  for (let at = 0; at < third; at += 7) {
    const flipped = Buffer.from(content)
    flipped[at] = (flipped[at] ?? 0) ^ (1 << (at % 8))
    const { transactions: found, damagedAt } = readLog(flipped, MARKER, 0n)
    if (found.length === 9) continue // the bit was in the padding of a sector
    assert.is(damagedAt, at < second ? 0 : second)
    assert.is(found.length, at < second ? 0 : 3)
  }
})

test('a value that contains a log is not parsed as one', async () => {
  const { content, end } = await threeBatches()
  const path = join(tempDir(), 'log')
  const log = new WriteAheadLog(await openLogFile(path), Buffer.from('another!'))
  await log.release(undefined)
  await appendTo(log, 1, [[content.subarray(0, end)]])
  await log.close({ isTakenOver: false })
  const found = readLog(readFileSync(path), Buffer.from('another!'), 0n)
  assert.is(found.transactions.length, 1)
})

test('an oversized batch is accepted by an empty log, and its space is reclaimed', async () => {
  const path = join(tempDir(), 'log')
  const log = new WriteAheadLog(await openLogFile(path), MARKER)
  await log.release(undefined)
  const end = await appendTo(log, 1, transactions(1, 1))
  const giant = log.encode(2n, [[Buffer.alloc(LOG_BYTES, 'x')]])
  assert.not(log.hasRoomFor(giant))
  await log.release(end)
  assert.ok(log.hasRoomFor(giant))
  const behind = await log.append(giant)
  assert.is(readLog(readFileSync(path), MARKER, 1n).transactions.length, 1)
  assert.not(log.hasRoomFor(log.encode(3n, transactions(3, 1))))
  await log.release(behind)
  assert.is(readFileSync(path).length, 0)
  await log.close({ isTakenOver: true })
})

test('the file grows only as far as the pending batches require', async () => {
  const path = join(tempDir(), 'log')
  const log = new WriteAheadLog(await openLogFile(path), MARKER)
  await log.release(undefined)
  const needed: LogExtent[] = []
  for (let n = 1; n <= 300; n++) {
    needed.push(await appendTo(log, n, transactions(n, 1, 30_000)))
    if (n % 10 === 0) await log.release(needed.splice(0, 10).at(-1))
    if (n % 10 === 5) await log.release(needed.splice(0, 3).at(-1))
  }
  assert.ok(readFileSync(path).length <= 512 * 1024)
  await log.close({ isTakenOver: true })
})

test('a single writer writes synchronously until one write is slow', () => {
  const pace = new InlineWritePolicy()
  const writesUntilAllowed = () => {
    let writes = 0
    for (; !pace.allowsInline(1_024); writes++) pace.recordLatency(0.2, false)
    return writes
  }
  const needed = writesUntilAllowed()
  assert.ok(needed >= 5)
  assert.not(pace.allowsInline(100_000))
  pace.recordLatency(0.3, true)
  pace.recordLatency(5, false)
  assert.ok(pace.allowsInline(1_024))
  pace.recordLatency(5, true)
  assert.is(writesUntilAllowed(), needed)
})

test('a failed write is rolled back, or else its outcome is unknown and the log is truncated first', async () => {
  const path = join(tempDir(), 'log')
  const file = await openLogFile(path)
  let failing: readonly string[] = []
  const failIf = (what: string) => {
    if (failing.includes(what)) throw new Error(`no ${what}`)
  }
  const log = new WriteAheadLog(
    {
      ...file,
      async write(bytes, at) {
        await file.write(bytes.subarray(0, failing.includes('write') ? 1_024 : undefined), at)
        failIf('write')
      },
      async truncate(bytes) {
        failIf('truncate')
        await file.truncate(bytes)
      },
    },
    MARKER,
  )
  await log.release(undefined)
  const end = await appendTo(log, 1, transactions(1, 1))
  const outcomes: boolean[] = []
  for (failing of [['write'], ['write', 'truncate']]) {
    const error = await failure(appendTo(log, 2, transactions(2, 1, 10)))
    assert.instance(error, AppendError)
    outcomes.push((error as AppendError).isUndone)
    assert.is(readLog(readFileSync(path), MARKER, 0n).transactions.length, outcomes.length)
  }
  assert.equal(outcomes, [true, false])
  failing = []
  const next = log.encode(2n, transactions(2, 1, 20))
  assert.not(log.hasRoomFor(next))
  await log.release(end)
  await log.append(next)
  assert.equal(shown(readLog(readFileSync(path), MARKER, 1n).transactions), shown(transactions(2, 1, 20)))
  await log.close({ isTakenOver: true })
})

/** A disk that can lose power at any time. Any subset of the sectors of the write in flight may survive. */
class FragileFile implements LogFile {
  #synced = Buffer.alloc(0)
  readonly #onWrite: (left: Buffer) => void
  readonly #survives: () => boolean

  constructor(onWrite: (left: Buffer) => void, survives: () => boolean) {
    this.#onWrite = onWrite
    this.#survives = survives
  }

  async write(bytes: Uint8Array, at: number): Promise<void> {
    const whole = Buffer.concat([this.#synced], Math.max(this.#synced.length, at + bytes.length))
    const left = Buffer.from(whole)
    whole.set(bytes, at)
    for (let sector = at; sector < at + bytes.length; sector += SECTOR_BYTES)
      if (this.#survives()) whole.copy(left, sector, sector, sector + SECTOR_BYTES)
    this.#onWrite(left)
    this.#synced = whole
  }

  async truncate(bytes: number): Promise<void> {
    this.#synced = Buffer.from(this.#synced.subarray(0, bytes))
  }

  async close(): Promise<void> {}

  get content(): Buffer {
    return this.#synced
  }
}

const step = fc.record({
  revisions: fc.integer({ min: 1, max: 3 }),
  bytes: fc.constantFrom(8, 700, 3_000, 9_000),
  /** The number of pending batches to release first. */
  taken: fc.constantFrom(0, 0, 0, 1, 2, 5),
})

test('unreleased acknowledged batches survive a power failure as the ring wraps', async () => {
  const history = fc.array(step, { minLength: 40, maxLength: 60 })
  const property = fc.asyncProperty(history, fc.infiniteStream(fc.boolean()), async (steps, survivals) => {
    let newest = 0
    const needed: { last: number; place: LogExtent }[] = []
    let taken = 0
    const check = (left: Buffer, inFlight: number) => {
      const { transactions: found, damagedAt } = readLog(left, MARKER, BigInt(taken))
      assert.is(damagedAt, undefined)
      assert.ok([newest - taken, inFlight - taken].includes(found.length), `${found.length} of ${newest - taken}`)
      assert.equal(
        found.map(([first]) => first?.subarray(0, 8).toString()),
        found.map((_, i) => record(taken + i + 1, 8).toString()),
      )
    }
    let underWay = 0
    const file = new FragileFile(
      (left) => check(left, underWay),
      () => survivals.next().value === true,
    )
    const log = new WriteAheadLog(file, MARKER, 64 * 1024)
    const take = async (count: number) => {
      const last = needed.splice(0, count).at(-1)
      if (last === undefined) return log.release(undefined)
      taken = last.last
      await log.release(last.place)
    }
    await take(0)
    for (const { revisions, bytes, taken: count } of steps) {
      if (count > 0 && needed.length > 0) await take(count)
      const batch = log.encode(BigInt(newest + 1), transactions(newest + 1, revisions, bytes))
      while (!log.hasRoomFor(batch)) await take(1)
      underWay = newest + revisions
      const place = await log.append(batch)
      newest = underWay
      needed.push({ last: newest, place })
      check(file.content, newest)
    }
  })
  await fc.assert(property, propertyRuns(50))
})

test.run()
