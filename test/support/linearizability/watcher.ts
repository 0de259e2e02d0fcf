/**
 * Watches the recorded ConfigMaps from a known resourceVersion, resuming on the next server after each disconnect, and
 * verifies the events against the acknowledged writes.
 */
import type { IncomingMessage } from 'node:http'
import { request } from 'node:https'
import { createInterface } from 'node:readline'
import { setTimeout as delay } from 'node:timers/promises'
import * as assert from 'uvu/assert'
import { PATH, type Recording } from './recorder.ts'
import type { Target } from './target.ts'

export interface ReceivedEvent {
  readonly type: string
  readonly key: string
  readonly token: string
  readonly version: bigint
}

export interface Watcher {
  readonly received: readonly ReceivedEvent[]
  /** Number of reconnects. */
  readonly resumed: number
  /** Rejects if the watch ended with a permanent error, such as 410. */
  stop(): Promise<void>
}

const PAUSE_MS = 20

export function startWatcher(targets: readonly Target[], after: bigint, first = 0): Watcher {
  const stop = new AbortController()
  const received: ReceivedEvent[] = []
  let resumed = -1
  const run = async () => {
    for (let at = first; !stop.signal.aborted; at++) {
      resumed += 1
      const target = targets[at % targets.length] as Target
      const from = received.at(-1)?.version ?? after
      await oneWatch(target, from, stop.signal, (event) => received.push(event))
      await delay(PAUSE_MS)
    }
  }
  const ended = run()
  ended.catch(() => undefined) // reported by stop()
  return {
    received,
    get resumed() {
      return resumed
    },
    async stop() {
      stop.abort()
      await ended
    },
  }
}

/** Resolves on any disconnect, and rejects on a permanent error. */
function oneWatch(
  target: Target,
  from: bigint,
  signal: AbortSignal,
  onEvent: (event: ReceivedEvent) => void,
): Promise<void> {
  return new Promise((resolve, reject) => {
    const path = `${PATH}?watch=1&resourceVersion=${from}`
    const sent = request({ ...target, path, agent: false, signal })
    sent.on('error', () => resolve())
    sent.on('close', () => resolve())
    sent.on('response', (response: IncomingMessage) => {
      if (response.statusCode !== 200 && (response.statusCode ?? 0) < 500)
        reject(new Error(`the watch from ${from} was refused with ${response.statusCode}`))
      response.on('error', () => resolve())
      const lines = createInterface({ input: response }).on('error', () => resolve())
      lines.on('line', (line) => {
        const event = eventIn(line)
        if (event instanceof Error) reject(event)
        else if (event) onEvent(event)
      })
    })
    sent.end()
  })
}

/** Returns undefined for a partial line from a server that was killed while writing. */
function eventIn(line: string): ReceivedEvent | Error | undefined {
  let event: {
    type: string
    object: { metadata: { name: string; resourceVersion: string }; data?: { token?: string } }
  }
  try {
    event = JSON.parse(line)
  } catch {
    return undefined
  }
  const { type, object } = event
  if (type === 'ERROR') return new Error(`the watch was ended: ${line}`)
  const { metadata, data } = object
  return { type, key: metadata.name, token: data?.token ?? '', version: BigInt(metadata.resourceVersion) }
}

const TYPES = { create: 'ADDED', replace: 'MODIFIED', remove: 'DELETED' } as const

/**
 * Verifies that every acknowledged change arrived once, in order and with the right type, and that no event is
 * spurious.
 */
export function verifyEvents(received: readonly ReceivedEvent[], { acknowledged, tried }: Recording): void {
  const seen = new Map<string, ReceivedEvent>()
  let before = 0n
  for (const event of received) {
    assert.ok(event.version > before, `${event.version} was told after ${before}`)
    before = event.version
    const name = `${event.type} ${event.key} ${event.token}`
    // Only the clients' writes have a token. A server with its own CA rewrites kube-root-ca.crt at every start.
    assert.not.ok(event.token !== '' && seen.has(name), `told twice: ${name}`)
    assert.ok(tried.has(event.token) || !event.key.startsWith('lin-'), `nobody wrote this: ${name}`)
    seen.set(name, event)
  }
  for (const { key, action, version } of acknowledged) {
    const name = `${TYPES[action.do]} ${key} ${action.do === 'remove' ? action.expected : action.token}`
    const event = seen.get(name)
    assert.ok(event, `acknowledged and never told: ${name} @${version}`)
    if (version !== undefined) assert.is(event.version, version, name)
  }
}
