/** Loads older log lines, searching increasingly long time spans until some are found. */
import { lines as streamed } from '../data/api.ts'
import type { LogLine } from './lines.ts'
import { isOf, type LogSource, linesOf, pathOf } from './source.ts'

const HOUR_US = 3_600_000_000
const SPANS_US = [HOUR_US / 6, 6 * HOUR_US, 24 * 30 * HOUR_US]
/** Per log. */
const MAX_OLDER = 1_000
const TIMEOUT_MS = 60_000

export async function olderLines(
  sources: readonly LogSource[],
  known: readonly LogLine[],
  signal: AbortSignal,
): Promise<readonly (readonly LogLine[])[]> {
  const untilUs = known[0]?.timestampUs ?? Date.now() * 1_000
  for (const spanUs of SPANS_US) {
    const found: (readonly LogLine[])[] = []
    for (const source of sources) found.push(await before(source, known, untilUs - spanUs, signal))
    if (found.some(({ length }) => length > 0)) return found
  }
  return []
}

async function before(
  source: LogSource,
  known: readonly LogLine[],
  sinceUs: number,
  signal: AbortSignal,
): Promise<readonly LogLine[]> {
  const first = known.find((line) => isOf(source, line))
  const untilUs = first?.timestampUs ?? known[0]?.timestampUs ?? Number.POSITIVE_INFINITY
  const stop = new AbortController()
  const leave = (): void => stop.abort()
  const timer = setTimeout(leave, TIMEOUT_MS)
  signal.addEventListener('abort', leave, { once: true })
  let older: readonly LogLine[] = []
  try {
    for await (const texts of streamed(pathOf(source, { sinceUs }, false), { accept: '*/*', signal: stop.signal })) {
      const read = linesOf(source, texts)
      const end = read.findIndex(({ cursor, timestampUs }) => cursor === first?.cursor || timestampUs > untilUs)
      older = [...older, ...(end < 0 ? read : read.slice(0, end))].slice(-MAX_OLDER)
      if (end >= 0) break
    }
    return older
  } finally {
    clearTimeout(timer)
    signal.removeEventListener('abort', leave)
    stop.abort()
  }
}
