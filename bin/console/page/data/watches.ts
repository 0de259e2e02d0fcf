/**
 * Multiplexes the watches of this tab over one WebSocket. Browsers allow only six HTTP connections per host, so a
 * second tab would otherwise hang.
 */
import { signal } from '@preact/signals'
import { backoffMs } from '../../../../lib/async/backoff.ts'
import { authSubprotocols } from './session.ts'

interface Watcher {
  /** Called when the watch is established, possibly long before the first event. */
  onBegin?(): void
  onLines(lines: readonly string[]): void
  /** Code 0: the connection was lost. */
  onEnd(code: number, message: string): void
}

interface Watch extends Watcher {
  readonly path: string
  readonly accept: string
}

/** Time of the last contact (Unix milliseconds) while disconnected; otherwise undefined. */
export const disconnectedSince = signal<number | undefined>(undefined)

const PROTOCOL = 'watches.flotilla.dev'
const RETRY_BACKOFF = { firstMs: 1_000, maxMs: 10_000, jitter: 0.5 }

const watches = new Map<number, Watch>()
let socket: WebSocket | undefined
let lastId = 0
let failures = 0
let lastContactMs = Date.now()

/** Returns a function that cancels the watch. */
export function watch(path: string, accept: string, watcher: Watcher): () => void {
  const id = ++lastId
  watches.set(id, { path, accept, ...watcher })
  if (socket?.readyState === WebSocket.OPEN) begin(id)
  else connect()
  return () => {
    if (watches.delete(id) && socket?.readyState === WebSocket.OPEN) socket.send(JSON.stringify({ id }))
  }
}

function begin(id: number): void {
  const { path, accept } = watches.get(id) ?? {}
  socket?.send(JSON.stringify({ id, path, accept }))
}

function connect(): void {
  if (socket !== undefined) return
  const opening = new WebSocket(`${location.origin.replace(/^http/, 'ws')}/watches`, [PROTOCOL, ...authSubprotocols()])
  socket = opening
  opening.onopen = () => {
    for (const id of watches.keys()) begin(id)
  }
  opening.onmessage = ({ data }) => receive(String(data))
  opening.onclose = () => {
    socket = undefined
    markDisconnected()
    const ended = [...watches.values()]
    watches.clear()
    for (const { onEnd } of ended) onEnd(0, 'the console is unreachable')
  }
}

interface Head {
  readonly id: number
  readonly begun?: true
  readonly end?: { readonly code: number; readonly message: string }
}

function receive(frame: string): void {
  const [first = '', ...lines] = frame.split('\n')
  const { id, begun, end } = JSON.parse(first) as Head
  const watcher = watches.get(id)
  if (watcher === undefined) return
  if (end === undefined) {
    markConnected()
    if (begun) watcher.onBegin?.()
    if (lines.length > 0) watcher.onLines(lines.filter((line) => line !== ''))
    return
  }
  watches.delete(id)
  watcher.onEnd(end.code, end.message)
}

export function markConnected(): void {
  failures = 0
  lastContactMs = Date.now()
  if (disconnectedSince.value !== undefined) disconnectedSince.value = undefined
}

export function markDisconnected(): void {
  disconnectedSince.value ??= lastContactMs
}

/** Exponential backoff with jitter, so that tabs do not retry together. */
export function retryDelayMs(): number {
  return backoffMs(RETRY_BACKOFF, failures++)
}
