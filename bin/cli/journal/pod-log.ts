/** Reads a container's log as journal lines. Docker has no cursors, so a line's timestamp serves as one. */
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { objectPath, PODS } from '../../../lib/client/resources.ts'
import type { ContainerLine } from '../../../lib/domain/logs/api.ts'
import { parseTimestampUs, TIMESTAMP } from '../../../lib/domain/logs/timestamp.ts'
import { lineBatches } from '../../../lib/encoding/lines.ts'
import type { Api } from '../client/api.ts'
import type { Container, JournalLine, ReadOptions, Source } from './log-types.ts'

const CURSOR_PREFIX = 'time='
const TIMESTAMP_LENGTH = 30
/** Docker stores longer lines in parts, and repeats the timestamp before each part. */
const PART_BYTES = 16_384
const MAX_LINE_BYTES = 8 * 1024 * 1024
/** Container logs have no keepalive, so a quiet one is reopened this often. */
const SILENCE_MS = 180_000
/** Container logs have no priorities; this is syslog's `info`. */
const PRIORITY = 6

/** Init containers first. Omits containers that have never started. */
export function containersOf({ metadata, status }: Readonly<Pod>): Container[] {
  const { initContainerStatuses = [], containerStatuses = [], ephemeralContainerStatuses = [] } = status ?? {}
  const { namespace = '', name: pod } = metadata
  return [...initContainerStatuses, ...containerStatuses, ...ephemeralContainerStatuses].flatMap((each) => {
    const { name, state, lastState, containerID } = each
    const previous = lastState?.terminated?.containerID
    const id = state?.running ? containerID : (state?.terminated?.containerID ?? previous)
    if (!id) return []
    const hasPrevious = previous !== undefined && previous !== id
    return [{ namespace, pod, name, id, isRunning: state?.running !== undefined, hasPrevious }]
  })
}

/** Converts a cursor of any log to one of a container log. Throws if it contains no time. */
export function toContainerCursor(cursor: string): string {
  if (containerCursorUs(cursor) !== undefined) return cursor
  const [, hex] = /(?:^|;)t=([0-9a-f]{1,13})(?:;|$)/.exec(cursor) ?? []
  if (hex === undefined) throw new Error(`"${cursor}" is not a cursor of a pod's log; take one from -o json`)
  return `${CURSOR_PREFIX}${formatTimestamp(Number.parseInt(hex, 16), '999')}`
}

/** The time of a container log's cursor in µs; undefined for other cursors. */
export function containerCursorUs(cursor: string): number | undefined {
  const timestamp = cursor.slice(CURSOR_PREFIX.length)
  return cursor.startsWith(CURSOR_PREFIX) && TIMESTAMP.test(timestamp) ? parseTimestampUs(timestamp) : undefined
}

function formatTimestamp(us: number, nanoseconds: string): string {
  const seconds = new Date(Math.floor(us / 1_000)).toISOString().slice(0, 19)
  return `${seconds}.${String(Math.floor(us % 1e6)).padStart(6, '0')}${nanoseconds}Z`
}

/** Yields the lines after the source's cursor: those of the previous instance, then those of the newest one. */
export async function* readContainerLog(
  api: Api,
  source: Source,
  container: Container,
  options: ReadOptions,
  onOpen: () => void,
): AsyncGenerator<readonly JournalLine[]> {
  if (container.hasPrevious) {
    try {
      yield* readInstance(api, source, container, { ...options, follow: false, previous: true }, () => {})
    } catch (error) {
      // The agent removes earlier instances.
      if (!isApiError(error, 400, 404)) throw error
    }
  }
  yield* readInstance(api, source, container, { ...options, previous: false }, onOpen)
}

async function* readInstance(
  api: Api,
  source: Source,
  container: Container,
  { follow, lines, previous, signal, onNotice }: ReadOptions & { readonly previous: boolean },
  onOpen: () => void,
): AsyncGenerator<readonly JournalLine[]> {
  const after = source.cursor?.slice(CURSOR_PREFIX.length)
  const query = {
    container: container.name,
    timestamps: 'true',
    sinceTime: after ?? (source.notBeforeUs > 0 ? formatTimestamp(source.notBeforeUs, '000') : undefined),
    tailLines: lines?.toString(),
    ...(follow && { follow: 'true' }),
    ...(previous && { previous: 'true' }),
  }
  const path = `${objectPath(PODS, container.pod, container.namespace)}/log`
  const body = await api.stream(path, { query, signal, silenceMs: SILENCE_MS })
  onOpen()
  const onTooLong = (): void => onNotice(`skipped a line of more than ${MAX_LINE_BYTES} bytes`)
  for await (const texts of lineBatches(withFinalNewline(body), MAX_LINE_BYTES, onTooLong))
    yield decodeContainerLines(source, container, texts, after)
}

/** The last words of a program that crashes often lack a newline. */
async function* withFinalNewline(body: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  yield* body
  yield Buffer.from('\n')
}

/** Advances the source's cursor. Drops lines up to the timestamp `after`, because `sinceTime` is inclusive. */
export function decodeContainerLines(
  source: Source,
  { namespace, pod, name }: Container,
  texts: readonly string[],
  after = '',
): JournalLine[] {
  const lines: JournalLine[] = []
  for (const text of texts) {
    const timestamp = text.slice(0, TIMESTAMP_LENGTH)
    if (!TIMESTAMP.test(timestamp) || timestamp <= after) continue
    const cursor = `${CURSOR_PREFIX}${timestamp}`
    // Standard output and standard error are stamped separately, so their lines can be slightly out of order.
    if (cursor > (source.cursor ?? '')) source.cursor = cursor
    const rest = text.slice(TIMESTAMP_LENGTH + 1, text.endsWith('\r') ? -1 : undefined)
    const message = rest.length > PART_BYTES / 4 ? rest.replaceAll(`${timestamp} `, '') : rest
    lines.push(toJournalLine(namespace, { time: timestamp, machine: source.machine, pod, container: name, message }))
  }
  return lines
}

export function toJournalLine(namespace: string, line: Omit<ContainerLine, 'type'>): JournalLine {
  const { time, machine, pod, container, message } = line
  const cursor = `${CURSOR_PREFIX}${time}`
  const timestampUs = parseTimestampUs(time)
  return { cursor, timestampUs, message, identifier: container, priority: PRIORITY, machine, namespace, pod, container }
}
