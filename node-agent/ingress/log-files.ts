/**
 * The files of one access log: `UID` and `UID.1` have the newest requests, and `UID.5xx` and `UID.5xx.1` the failed
 * ones before those. Calls must not overlap.
 */
import { createReadStream } from 'node:fs'
import { appendFile, rename, stat } from 'node:fs/promises'
import { buffer } from 'node:stream/consumers'
import type { AccessLogRetention } from '../../lib/domain/agent-api/access-log.ts'
import type { LogLine } from '../../lib/domain/agent-api/journal-entry.ts'

export const MAX_FILE_BYTES = 2 * 1_024 * 1_024
const TIME_DIGITS = 16
/** A power cut can leave zeros in place of the last lines. */
const LINE_END = /[\n\0]+/
const FAILED_REQUESTS = /^\d{16} \S{1,50} 5\d\d .*\n/gm

/** Empty if the file cannot be read. `end` is inclusive. */
export function readFrom(path: string, start = 0, end = Number.POSITIVE_INFINITY): Promise<Buffer> {
  return buffer(createReadStream(path, { start, end })).catch(() => Buffer.alloc(0))
}

export async function needsRotation(path: string, addition: string): Promise<boolean> {
  const { size } = await stat(path).catch(() => ({ size: 0 }))
  return size > 0 && size + addition.length > MAX_FILE_BYTES
}

/** Discards the previous file, except for its failed requests. */
export async function rotate(path: string): Promise<void> {
  const failed = (await readFrom(`${path}.1`)).toString().match(FAILED_REQUESTS)?.join('')
  // Renaming first frees the space for them on a full disk, and a crash cannot store them twice.
  await rename(path, `${path}.1`)
  if (failed === undefined) return
  if (await needsRotation(`${path}.5xx`, failed)) await rename(`${path}.5xx`, `${path}.5xx.1`)
  await appendFile(`${path}.5xx`, failed, { mode: 0o600 })
}

/** The lines before the current file, oldest first. Stops at the file that reaches `sinceUs` or `limit` lines. */
export async function readRotated(path: string, sinceUs: number, limit = Number.POSITIVE_INFINITY): Promise<LogLine[]> {
  let lines: LogLine[] = []
  for (const suffix of ['1', '5xx', '5xx.1']) {
    const [oldest] = lines
    if (lines.length >= limit || (oldest && oldest.timestampUs <= sinceUs)) break
    lines = [...parseLines(await readFrom(`${path}.${suffix}`)), ...lines]
  }
  return lines
}

export async function readRetention(path: string): Promise<AccessLogRetention> {
  return { requestsSinceUs: await readFirstUs(`${path}.1`), errorsSinceUs: await readFirstUs(`${path}.5xx.1`) }
}

async function readFirstUs(path: string): Promise<number> {
  return parseLines(await readFrom(path, 0, TIME_DIGITS))[0]?.timestampUs ?? 0
}

/** The cursor has the form of the time in a journal's cursor, so that the two can position each other. */
export function parseLines(content: Buffer): LogLine[] {
  return content
    .toString()
    .split(LINE_END)
    .flatMap((line) => {
      if (!/^\d{16} /.test(line)) return []
      const timestampUs = Number(line.slice(0, TIME_DIGITS))
      return {
        cursor: `t=${timestampUs.toString(16)}`,
        timestampUs,
        message: line.slice(TIME_DIGITS + 1),
        identifier: 'ingress',
      }
    })
}
