/**
 * The audit log: one JSON line for each attempted write that is not routine and each rejected client, in a file rotated
 * by size. Requests never wait for it. Lines are batched for FLUSH_AFTER_MS. If the buffer fills while the disk is slow
 * or full, lines are dropped and the log reports their number.
 */

import { type FileHandle, open, rename, rm } from 'node:fs/promises'
import { setTimeout as delay } from 'node:timers/promises'
import type { Logger } from 'pino'
import type { AuditRecord } from './record.ts'
import { isLeaseRenewal, isRoutineWrite } from './routine.ts'

export const MAX_PATH_LENGTH = 200

const PROCESS = `${Date.now().toString(36)}-${process.pid.toString(36)}`
let count = 0

/** Returns a unique ID made of the process start time, the PID and a counter. */
export function nextRequestId(): string {
  count++
  return `${PROCESS}-${count.toString(36)}`
}

export const elapsedMs = (startedMs: number): number => Math.round((performance.now() - startedMs) * 100) / 100

export interface AuditOptions {
  /** Defaults to `audit.log` in the data directory. */
  readonly file: string
  /** Size at which the file is rotated to `<file>.1`. */
  readonly maxBytes?: number
  /** Number of rotated files to keep. */
  readonly maxBackups?: number
  /** Size limit of the write buffer. */
  readonly maxWaitingBytes?: number
  /** Whether to log the routine writes of components. Defaults to false. */
  readonly withRoutine?: boolean
  /** False omits every successful Lease renewal, even by a user or with `withRoutine`. */
  readonly withHeartbeats?: boolean
  /** Whether to log writes of etcd v2 keys that do not represent an API object. Defaults to false. */
  readonly withEtcdKeys?: boolean
}

export interface AuditLog {
  write(record: AuditRecord): void
  readonly includesEtcdKeys: boolean
  /** Number of lines dropped since startup. */
  readonly dropped: number
  /** Flushes the buffer and closes the file. */
  close(): Promise<void>
}

const MAX_BYTES = 64 * 1024 * 1024
const KEEP = 8
const MAX_WAITING_BYTES = 4 * 1024 * 1024
const FLUSH_AFTER_MS = 100

export async function openAuditLog(options: AuditOptions, log: Logger): Promise<AuditLog> {
  const {
    file,
    maxBytes = MAX_BYTES,
    maxBackups = KEEP,
    maxWaitingBytes = MAX_WAITING_BYTES,
    withRoutine = false,
    withHeartbeats = true,
  } = options
  const target = new RotatedFile(file, maxBytes, maxBackups)
  await target.open()
  const stop = new AbortController()
  let lines: string[] = []
  let bytes = 0
  let dropped = 0
  let writing: Promise<void> | undefined
  const flush = async (): Promise<void> => {
    await delay(FLUSH_AFTER_MS, undefined, { signal: stop.signal }).catch(() => undefined)
    while (lines.length > 0) {
      const batch = lines
      lines = []
      bytes = 0
      await target.append(batch.join('')).catch((error: unknown) => {
        dropped += batch.length
        log.warn({ err: error, dropped }, 'failed to write the audit log; lines were dropped')
      })
    }
    writing = undefined
  }
  return {
    includesEtcdKeys: options.withEtcdKeys ?? false,
    get dropped() {
      return dropped
    },
    write: (record) => {
      if (!withRoutine && isRoutineWrite(record)) return
      if (!withHeartbeats && isLeaseRenewal(record)) return
      if (bytes > maxWaitingBytes) {
        dropped++
        return
      }
      const line = `${JSON.stringify(dropped > 0 ? { ...record, droppedBefore: dropped } : record)}\n`
      lines.push(line)
      bytes += line.length
      writing ??= flush()
    },
    close: async () => {
      stop.abort()
      await writing
      await target.close()
    },
  }
}

/** `file`, `file.1` (newer) … `file.<keep>` (oldest). */
class RotatedFile {
  readonly #file: string
  readonly #maxBytes: number
  readonly #maxBackups: number
  #handle: FileHandle | undefined
  #size = 0

  constructor(file: string, maxBytes: number, keep: number) {
    this.#file = file
    this.#maxBytes = maxBytes
    this.#maxBackups = keep
  }

  async open(): Promise<void> {
    this.#handle = await open(this.#file, 'a', 0o600)
    this.#size = (await this.#handle.stat()).size
  }

  async append(text: string): Promise<void> {
    if (this.#handle === undefined) await this.open()
    await this.#handle?.appendFile(text)
    this.#size += Buffer.byteLength(text)
    if (this.#size >= this.#maxBytes) await this.#rotate()
  }

  async close(): Promise<void> {
    const handle = this.#handle
    this.#handle = undefined
    await handle?.close()
  }

  async #rotate(): Promise<void> {
    await this.close()
    await rm(`${this.#file}.${this.#maxBackups}`, { force: true })
    for (let at = this.#maxBackups - 1; at >= 0; at--) {
      const from = at === 0 ? this.#file : `${this.#file}.${at}`
      await rename(from, `${this.#file}.${at + 1}`).catch(ignoreMissing)
    }
    await this.open()
  }
}

function ignoreMissing(error: unknown): void {
  if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error
}
