/**
 * Manual and automatic compaction. Periodic samples map times to revisions for the history policy. Compacting to a
 * revision deletes the tombstones and the versions that were replaced at or before it.
 */
import type { Logger } from 'pino'
import { compactionTarget, compactRegularly, type HistoryPolicy, type Sample } from '../history-policy.ts'
import type { Revision } from '../store.ts'
import type { Checkpoint } from './checkpoint.ts'
import { hashRow, putRevisions } from './checksum.ts'
import type { LmdbWriter, Put } from './lmdb-writer.ts'
import type { LmdbReader } from './reader.ts'
import { addressOf, encodeNumber, revisionOf, type Tables } from './tables.ts'

export interface CompactionDeps {
  readonly tables: Tables
  readonly reader: LmdbReader
  readonly lmdb: LmdbWriter
  readonly checkpoint: Checkpoint
  readonly policy: HistoryPolicy
  readonly log: Pick<Logger, 'info' | 'warn'> | undefined
  /** Milliseconds since 1970; ages must survive a restart. */
  readonly now: () => number
}

const ROUND_MS = 5_000
const SAMPLE_MS = 10_000

export class Compaction {
  readonly #deps: CompactionDeps
  /** Stops automatic compaction. */
  readonly stop: () => void
  #samples: readonly Sample[]

  constructor(deps: CompactionDeps) {
    this.#deps = deps
    this.#samples = readSamples(deps.tables)
    this.stop = compactRegularly(() => this.compactByPolicy(), ROUND_MS, deps.log)
  }

  async compact(before: Revision, signal?: AbortSignal): Promise<void> {
    const { reader, lmdb, checkpoint } = this.#deps
    const target = before < reader.revision ? before : reader.revision
    if (target <= reader.compacted) return
    // Block reads of the old revisions first, then delete the rows page by page.
    reader.compacted = target
    while (reader.number('revision') < target) await checkpoint.run()
    while (!(await lmdb.runExclusive(() => removePage(this.#deps, target)))) signal?.throwIfAborted()
  }

  /** Takes a sample if one is due, then compacts according to the policy. */
  async compactByPolicy(): Promise<void> {
    const { reader, policy, log, now } = this.#deps
    await this.#sample()
    const target = compactionTarget(policy, this.#samples, { revision: reader.revision, nowMs: now() })
    const before = reader.compacted
    if (target <= before) return
    await this.compact(target)
    log?.info({ before, target }, 'history compacted')
  }

  /** Persists a sample of the current revision if one is due, and drops samples of compacted revisions. */
  async #sample(): Promise<void> {
    const { tables, reader, lmdb, now } = this.#deps
    const last = this.#samples.at(-1)
    const { revision } = reader
    if (revision === (last?.revision ?? 0n) || now() - (last?.timeMs ?? 0) < SAMPLE_MS) return
    // A clock set back must not make newer revisions look older.
    const added = { revision, timeMs: Math.max(now(), last?.timeMs ?? 0) }
    const dropped = this.#samples.filter((sample) => sample.revision < reader.compacted)
    const key = encodeNumber(added.revision)
    const value = encodeNumber(BigInt(added.timeMs))
    const droppedKeys = dropped.map((sample) => encodeNumber(sample.revision))
    await lmdb.runExclusive(() =>
      lmdb.write([
        () => void tables.clock.put(key, value),
        ...droppedKeys.map((each) => () => void tables.clock.remove(each)),
      ]),
    )
    this.#samples = [...this.#samples.filter((sample) => !dropped.includes(sample)), added]
  }
}

/** Deletes one page of obsolete rows; returns true when done. Everything up to `target` must be checkpointed. */
export async function removePage(
  { tables, reader, lmdb }: Pick<CompactionDeps, 'tables' | 'reader' | 'lmdb'>,
  target: Revision,
): Promise<boolean> {
  reader.refresh()
  const done = reader.number('compacted')
  if (done >= target) return true
  const { records, through } = reader.records(done, target)
  const obsolete: Buffer[] = []
  for (const { type, before, modified, changeIndex } of records) {
    if (before) obsolete.push(addressOf(before.modified, before.changeIndex))
    if (type === 'delete') obsolete.push(addressOf(modified, changeIndex))
  }
  const removeRows: Put = () => {
    let sumChange = 0
    for (const address of obsolete) sumChange -= hashRow(address, tables.log.getBinaryFast(address))
    putRevisions(tables, { compacted: through }, sumChange)
    for (const address of obsolete) void tables.log.remove(address)
  }
  await lmdb.write([removeRows])
  return through >= target
}

function readSamples({ clock }: Tables): Sample[] {
  const samples: Sample[] = []
  for (const { key, value } of clock.getRange({}))
    samples.push({ revision: revisionOf(key), timeMs: Number(value.readBigUInt64BE(0)) })
  return samples
}
