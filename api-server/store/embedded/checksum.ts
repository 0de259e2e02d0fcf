/**
 * Detects changed bytes in lmdb, which has no checksums. `meta/checksum` holds the sum of the CRC-32s of all rows of
 * `keys` and `log`, and every commit that changes those rows updates it.
 *
 *     revision u64 · compacted u64 · sum u32
 *
 * Release 0.4.0 does not update it, but changes no row without raising one of the two revisions. A checksum with other
 * revisions than the store's is therefore ignored and computed again.
 */
import { existsSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { setImmediate as turn } from 'node:timers/promises'
import { crc32 } from 'node:zlib'
import type { Logger } from 'pino'
import { type Revision, UnavailableError } from '../store.ts'
import type { LmdbWriter } from './lmdb-writer.ts'
import { encodeNumber, type Tables } from './tables.ts'

interface Revisions {
  readonly revision: Revision
  readonly compacted: Revision
}

const COMPACTED_AT = 8
const SUM_AT = 16
const CHECKSUM_BYTES = 20
/** How much to read before yielding to the event loop. */
const PAGE_BYTES = 256 * 1024

/** The operator creates this file to use a damaged store. */
const overridePath = (directory: string): string => join(directory, 'accept-damage')

export class DamagedStoreError extends UnavailableError {
  constructor(directory: string) {
    super(
      `the store in ${directory} is damaged (its data does not match its checksum). Stop this server and restore a backup with "flotilla restore FILE --data-dir ${dirname(directory)} --force". If there is no backup, run "touch ${overridePath(directory)}" to continue with the wrong data`,
    )
  }
}

/** A row's share of the sum, which is 0 if the row does not exist. */
export function hashRow(key: string | Uint8Array, value: Uint8Array | undefined): number {
  // lmdb overrides the `length` of the buffer that it reuses, and native code ignores that.
  return value === undefined ? 0 : crc32(value.subarray(0, value.length), crc32(key))
}

export function readRevisions({ meta }: Tables): Revisions {
  return {
    revision: meta.get('revision')?.readBigUInt64BE(0) ?? 0n,
    compacted: meta.get('compacted')?.readBigUInt64BE(0) ?? 0n,
  }
}

function encodeChecksum({ revision, compacted }: Revisions, sum: number): Buffer {
  const bytes = Buffer.alloc(CHECKSUM_BYTES)
  bytes.writeBigUInt64BE(revision)
  bytes.writeBigUInt64BE(compacted, COMPACTED_AT)
  bytes.writeUInt32BE(sum >>> 0, SUM_AT)
  return bytes
}

/** Undefined if the checksum is missing or outdated. */
function readSum(tables: Tables): number | undefined {
  const stored = tables.meta.get('checksum')
  if (stored?.length !== CHECKSUM_BYTES) return undefined
  const sum = stored.readUInt32BE(SUM_AT)
  return stored.equals(encodeChecksum(readRevisions(tables), sum)) ? sum : undefined
}

/**
 * Adds the new revisions and their checksum to the open commit. `sumChange` is the hashes of the added rows minus those
 * of the removed ones. Call it once, before the other puts, because its reads can throw.
 */
export function putRevisions(tables: Tables, changed: Partial<Revisions>, sumChange: number): void {
  const sum = readSum(tables)
  const revisions = { ...readRevisions(tables), ...changed }
  for (const [name, value] of Object.entries(changed)) void tables.meta.put(name, encodeNumber(value))
  if (sum !== undefined) void tables.meta.put('checksum', encodeChecksum(revisions, sum + sumChange))
}

async function computeSum({ root, keys, log }: Tables): Promise<number> {
  const transaction = root.useReadTransaction()
  let sum = 0
  let pageBytes = 0
  try {
    for (const rows of [keys.getRange({ start: '\0', transaction }), log.getRange({ transaction })]) {
      for (const { key, value } of rows) {
        sum = (sum + hashRow(key, value)) >>> 0
        pageBytes += key.length + value.length
        if (pageBytes < PAGE_BYTES) continue
        pageBytes = 0
        await turn()
      }
    }
    return sum
  } finally {
    transaction.done()
  }
}

/** The value of `meta/checksum` for the current rows. */
export async function computeChecksum(tables: Tables): Promise<Buffer> {
  return encodeChecksum(readRevisions(tables), await computeSum(tables))
}

/** Reads all rows, and throws `DamagedStoreError` if one has changed. Writes nothing. */
export async function verifyChecksum(tables: Tables): Promise<void> {
  const expected = readSum(tables)
  if (expected === undefined || existsSync(overridePath(tables.directory))) return
  if ((await computeSum(tables)) !== expected) throw new DamagedStoreError(tables.directory)
}

/** Verifies a store that is being opened, or gives it a new checksum if it has none or its damage was accepted. */
export async function ensureChecksum(tables: Tables, lmdb: LmdbWriter, log?: Pick<Logger, 'warn'>): Promise<void> {
  const override = overridePath(tables.directory)
  const isAccepted = existsSync(override)
  if (!isAccepted && readSum(tables) !== undefined) return verifyChecksum(tables)
  if (isAccepted) log?.warn(`the store was not verified and may contain wrong data, because ${override} exists`)
  const checksum = await computeChecksum(tables)
  try {
    await lmdb.write([() => void tables.meta.put('checksum', checksum)])
    await rm(override, { force: true })
  } catch (err) {
    // A store on a full disk still serves reads.
    log?.warn({ err }, 'failed to write the checksum of the store; the next start retries')
  }
}
