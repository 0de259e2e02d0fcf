/** Repeatedly kills the process that has one store open, under write load. */
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { storeDirectory } from '../../../api-server/store/embedded/directories.ts'
import { FIRST_REVISION_AT, SECTOR_BYTES } from '../../../api-server/store/embedded/log-batch.ts'
import { logPath } from '../../../api-server/store/embedded/write-ahead-log.ts'
import { RESTORE_GAP } from '../../../api-server/store/snapshot/file.ts'
import { CompactedError, type Event, type Store } from '../../../api-server/store/store.ts'
import { buildTestProgram } from '../../support/builds/built-program.ts'
import { within } from '../../support/within.ts'
import { isPointer, MARKS, markOf, markRange, orderOf, WRITERS } from './marks.ts'
import { openStoreAt } from './open-store.ts'

/** Number of recent revisions that must be intact. The victim compacts all but the last 50. */
const HISTORY = 10n
/** Later rounds write more before the kill, so that results do not depend on one amount. */
const ACKNOWLEDGED_AT_LEAST = 40

export const VICTIM = join(import.meta.dirname, 'victim.ts')

interface Acknowledged {
  readonly mark: string
  readonly revision: bigint
}

/** Reads `enough` acknowledgments from the victim, kills it, and reads its remaining output. */
async function killedAfter(victim: ChildProcess, enough: number): Promise<string[]> {
  const ended = once(victim, 'close')
  let output = ''
  let lines = 0
  victim.stdout?.setEncoding('utf8').on('data', (chunk: string) => {
    output += chunk
    lines += chunk.split('\n').length - 1
    if (lines > enough) victim.kill('SIGKILL')
  })
  try {
    const [code] = await within(20_000, ended, `the victim to write ${enough} times`)
    assert.is(code, null, 'the victim ended by itself')
  } finally {
    victim.kill('SIGKILL')
  }
  // A truncated last line is not an acknowledgment.
  return output.slice(0, output.lastIndexOf('\n')).split('\n').slice(1)
}

/** The last acknowledgment of each writer. */
function lastOf(lines: readonly string[]): Map<number, Acknowledged> {
  const last = new Map<number, Acknowledged>()
  for (const line of lines) {
    const [writer = '', mark = '', revision = '0'] = line.split(' ')
    last.set(Number(writer), { mark, revision: BigInt(revision) })
  }
  return last
}

async function checkWriter(store: Store, writer: number, acknowledged: Acknowledged | undefined): Promise<void> {
  const { items } = await store.list(markRange(writer))
  const marks = items.map(markOf)
  if (items.length === 0) assert.is(acknowledged, undefined, `writer ${writer}: all is lost`)
  if (items.length === 0) return
  assert.is(items.length, MARKS + 1, `writer ${writer}: half a transaction: ${items.map(({ key }) => key)}`)
  assert.is(items.filter(isPointer).length, 1)
  assert.is(new Set(marks).size, 1, `writer ${writer}: half a transaction: ${marks}`)
  assert.is(new Set(items.map(({ modified }) => modified)).size, 1)
  if (acknowledged === undefined) return
  const [mark = '', revision = 0n] = [marks[0], items[0]?.modified]
  assert.ok(orderOf(mark) >= orderOf(acknowledged.mark), `writer ${writer}: ${acknowledged.mark} lost, found ${mark}`)
  assert.ok(revision >= acknowledged.revision)
}

/** Verifies that the remaining history has each revision once, with all its changes. */
async function checkHistory(store: Store): Promise<void> {
  const until = await store.readRevision()
  const byRevision = new Map<bigint, Event[]>()
  const stop = new AbortController()
  const range = { start: '/marks/', end: '/marks0' }
  for await (const batch of store.watch(range, { after: until - HISTORY, until, signal: stop.signal }))
    for (const event of batch) byRevision.set(event.kv.modified, [...(byRevision.get(event.kv.modified) ?? []), event])
  assert.is(byRevision.size, Number(HISTORY))
  for (const events of byRevision.values()) {
    const puts = events.filter(({ type }) => type === 'put')
    assert.is(puts.length, MARKS + 1)
    assert.is(new Set(puts.map(({ kv }) => markOf(kv))).size, 1)
  }
}

/**
 * SIGKILL can end a write between two pages. The embedded store then drops that batch, keeps a copy of its log, and
 * skips revisions, so it has no history. Returns whether that happened, and verifies that the log has such a batch.
 */
async function checkTornWrite(store: Store, place: string): Promise<boolean> {
  const kept = store.revision - RESTORE_GAP
  const copy = `${logPath(storeDirectory(place))}.damaged-after-${kept}`
  if (!existsSync(copy)) return false
  const next = Buffer.alloc(8)
  next.writeBigUInt64BE(kept + 1n)
  const log = readFileSync(copy)
  const starts = Array.from({ length: log.length / SECTOR_BYTES }, (_, sector) => sector * SECTOR_BYTES)
  const isTorn = starts.some((at) => log.subarray(at + FIRST_REVISION_AT, at + FIRST_REVISION_AT + 8).equals(next))
  assert.ok(isTorn, `the store reported damage, but no batch begins at revision ${kept + 1n}`)
  assert.instance(await store.list(markRange(0), { at: kept }).catch((error: unknown) => error), CompactedError)
  return true
}

async function oneRound(program: string, place: string, round: number): Promise<number> {
  const victim = spawn(process.execPath, [program, place, String(round)], { stdio: ['ignore', 'pipe', 'inherit'] })
  const lines = await killedAfter(victim, ACKNOWLEDGED_AT_LEAST + (round % 50) * 20)
  const last = lastOf(lines)
  const store = await openStoreAt(place)
  try {
    for (let writer = 0; writer < WRITERS; writer++) await checkWriter(store, writer, last.get(writer))
    if (!(await checkTornWrite(store, place))) await checkHistory(store)
  } finally {
    await store[Symbol.asyncDispose]()
  }
  return lines.length
}

/** Returns a summary. */
export async function killRounds(place: string, rounds: number): Promise<string> {
  const program = await buildTestProgram(VICTIM)
  let acknowledgements = 0
  for (let round = 0; round < rounds; round++) acknowledgements += await oneRound(program, place, round)
  return `${acknowledgements} acknowledged transactions of ${WRITERS} writers, ${rounds} kills, none lost`
}
