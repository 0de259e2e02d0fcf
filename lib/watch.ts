/**
 * One watch connection. client-node's Watch is not used: its web streams and readline cost several times the memory, and
 * whoever follows every kind there is has some dozens of watches.
 */
import { StringDecoder } from 'node:string_decoder'
import { request as send } from 'undici'
import type { ApiObject } from '../crds/kind.ts'
import { ApiError } from './api-error.ts'
import type { Credentials } from './credentials.ts'
import { DeadlineError, withDeadline } from './deadline.ts'
import { DEFAULT_LEASE_DURATION_MS, scaledTimeout } from './timeouts.ts'
import { parseAnswer, type Query, queryString } from './transport.ts'

export interface WatchEvent {
  readonly type: 'ADDED' | 'MODIFIED' | 'DELETED' | 'BOOKMARK'
  /** A BOOKMARK's object holds nothing but kind and metadata.resourceVersion. */
  readonly object: ApiObject
}

export interface WatchOptions {
  /** Everything after this version is delivered, once, in order. */
  readonly resourceVersion: string
  /** Must not throw and must be quick: the connection waits for it. */
  readonly onEvent: (event: WatchEvent) => void
  /** The server accepted the watch. */
  readonly onOpen?: () => void
  /** Ends the watch when nothing, not even a bookmark, came for so long; 25 000 or one lease unless given. */
  readonly silenceMs?: number
  readonly signal?: AbortSignal
}

interface WatchRequest extends WatchOptions {
  readonly query: Query
  /** application/json unless given. */
  readonly accept?: string
}

const CONNECT_TIMEOUT_MS = 5_000
const SILENCE_MS = 25_000
/** No object is that large; what is, is no watch. */
const MAX_LINE_LENGTH = 16 * 1024 * 1024

/**
 * Resolves when the server ended the watch or `signal` fired. Rejects with ApiError (refused, or ended by an ERROR
 * event), DeadlineError (silence), or the network's error. Nothing is delivered after its end.
 */
export async function watchOnce(credentials: Credentials, path: string, options: WatchRequest): Promise<void> {
  const { signal, silenceMs = Math.max(SILENCE_MS, scaledTimeout(DEFAULT_LEASE_DURATION_MS)) } = options
  if (signal?.aborted) return
  const end = new AbortController()
  const stop = () => end.abort()
  signal?.addEventListener('abort', stop, { once: true })
  let silence: NodeJS.Timeout | undefined
  try {
    const response = await withDeadline(end.signal, scaledTimeout(CONNECT_TIMEOUT_MS), () =>
      open(credentials, path, options, end.signal),
    )
    silence = setTimeout(() => end.abort(new DeadlineError(silenceMs)), silenceMs)
    options.onOpen?.()
    for await (const lines of linesOf(response.body)) {
      silence.refresh()
      for (const line of lines) {
        if (end.signal.aborted) break
        options.onEvent(eventIn(line))
      }
    }
  } catch (error) {
    if (signal?.aborted) return
    throw end.signal.aborted ? end.signal.reason : error
  } finally {
    clearTimeout(silence)
    signal?.removeEventListener('abort', stop)
    end.abort()
  }
}

async function open(
  credentials: Credentials,
  path: string,
  { accept = 'application/json', query, resourceVersion }: WatchRequest,
  signal: AbortSignal,
) {
  const { dispatcher, headers } = await credentials.watchAccess()
  const parameters = queryString({ ...query, watch: 'true', resourceVersion, allowWatchBookmarks: 'true' })
  const response = await send(`${credentials.server}${path}${parameters}`, {
    dispatcher,
    signal,
    headers: { ...headers, accept },
  })
  if (response.statusCode === 200) return response
  throw new ApiError(response.statusCode, parseAnswer(await response.body.text()))
}

/** The whole lines of each chunk. */
async function* linesOf(chunks: AsyncIterable<Buffer>): AsyncIterable<readonly string[]> {
  const decoder = new StringDecoder('utf8')
  let rest = ''
  for await (const chunk of chunks) {
    // Only the new text is searched: a long line arrives in hundreds of chunks.
    const lines = decoder.write(chunk).split('\n')
    lines[0] = rest + lines[0]
    rest = lines.pop() ?? ''
    if (rest.length > MAX_LINE_LENGTH) throw new Error('the watch sent a line without end')
    yield lines.filter((line) => line !== '')
  }
}

function eventIn(line: string): WatchEvent {
  const { type, object } = JSON.parse(line) as { type: string; object: ApiObject }
  if (type === 'ERROR') throw new ApiError(Number(object.code), object)
  return { type: type as WatchEvent['type'], object }
}
