/** The requests that this machine served for each Ingress: counters in memory, and the most recent ones on disk. */
import { appendFile, mkdir, readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { limiter } from '../../lib/async/limiter.ts'
import type { AccessLogRetention } from '../../lib/domain/agent-api/access-log.ts'
import type { LogLine } from '../../lib/domain/agent-api/journal-entry.ts'
import type { Ingress } from '../../lib/domain/ingress/class.ts'
import type { IngressVerdict } from '../../lib/domain/ingress/plan.ts'
import { LATENCY_BOUNDS_S } from '../../lib/domain/usage/points.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import { type Family, family, type Labels, type Sample } from '../monitoring/exposition.ts'
import type { JournalOptions } from '../units/driver.ts'
import { needsRotation, parseLines, readFrom, readRetention, readRotated, rotate } from './log-files.ts'

export interface LoggedRequest {
  /** When the request ended. */
  readonly timestampUs: number
  /** `namespace:name`, or empty if no route matched. */
  readonly ingress: string
  /** -1 if the client left before a response. */
  readonly status: number
  readonly durationMs: number
  readonly message: string
}

/** Counts requests for the usage history. */
export interface RequestCounter {
  /** Sets the Ingresses that the proxy serves. */
  track(ingresses: readonly Ingress[]): void
  count(request: LoggedRequest): void
}

interface Entry {
  readonly labels: Labels
  /** Names the log's files. Undefined if the requests are only counted. */
  uid?: string | undefined
  readonly byStatus: Map<number, number>
  /** One count for each of LATENCY_BOUNDS_S. */
  readonly buckets: number[]
  sumMs: number
  /** Of the last stored line. Timestamps increase strictly, and serve as cursors. */
  lastUs?: number
}

const FOLLOW_INTERVAL_MS = 250
export const WEBSOCKET = 101

const newEntry = (namespace: string, ingress: string): Entry => ({
  labels: { namespace, ingress },
  byStatus: new Map(),
  buckets: LATENCY_BOUNDS_S.map(() => 0),
  sumMs: 0,
})

export class Traffic {
  readonly history: RequestCounter | undefined
  readonly #directory: string
  readonly #startedUs = Date.now() * 1_000
  readonly #inOrder = limiter(1)
  readonly #unmatched = newEntry('', '')
  #entries = new Map<string, Entry>()
  #rotations = new Map<string, number>()

  constructor(dataDir: string, history?: RequestCounter) {
    this.history = history
    this.#directory = join(dataDir, 'ingress-logs')
  }

  /** Deletes the counters and logs of all other Ingresses. */
  retain(verdicts: readonly IngressVerdict[]): Promise<void> {
    const uids = new Set(verdicts.map(({ ingress }) => ingress.metadata.uid))
    this.#rotations = new Map([...this.#rotations].filter(([uid]) => uids.has(uid)))
    this.#entries = new Map(
      verdicts.map(({ ingress: { metadata }, settings }) => {
        const { namespace = '', name, uid } = metadata
        const entry = this.#entries.get(`${namespace}:${name}`) ?? newEntry(namespace, name)
        entry.uid = settings.hasAccessLog === false ? undefined : uid
        return [`${namespace}:${name}`, entry]
      }),
    )
    return this.#inOrder(async () => {
      for (const file of await readdir(this.#directory).catch(() => []))
        if (!uids.has(file.split('.')[0])) await rm(join(this.#directory, file), { force: true })
    })
  }

  /** Rejects if a log cannot be written; the requests are counted even then. */
  async record(requests: readonly LoggedRequest[]): Promise<void> {
    const batches = new Map<Entry, LoggedRequest[]>()
    for (const request of requests) {
      const entry = this.#entries.get(request.ingress) ?? this.#unmatched
      if (request.timestampUs >= this.#startedUs) count(entry, request)
      this.history?.count(request)
      if (!batches.get(entry)?.push(request)) batches.set(entry, [request])
    }
    for (const [entry, batch] of batches) await this.#inOrder(() => this.#append(entry, batch))
  }

  async #append(entry: Entry, requests: readonly LoggedRequest[]): Promise<void> {
    const { uid } = entry
    if (uid === undefined) return
    const path = join(this.#directory, uid)
    let text = ''
    if (entry.lastUs === undefined) {
      await mkdir(this.#directory, { recursive: true, mode: 0o700 })
      const stored = await readFrom(path)
      entry.lastUs = parseLines(stored).at(-1)?.timestampUs ?? 0
      // A power cut may have truncated the last line.
      if (stored.length > 0 && !stored.includes('\n', -1)) text = '\n'
    }
    for (const { timestampUs, message } of requests) {
      // The previous agent has stored a part of HAProxy's buffer.
      if (timestampUs < this.#startedUs && timestampUs <= entry.lastUs) continue
      entry.lastUs = Math.max(entry.lastUs + 1, timestampUs)
      text += `${entry.lastUs} ${message}\n`
    }
    if (await needsRotation(path, text)) {
      this.#rotations.set(uid, (this.#rotations.get(uid) ?? 0) + 1)
      await rotate(path)
    }
    await appendFile(path, text, { mode: 0o600 })
  }

  retention(uid: string): Promise<AccessLogRetention> {
    return this.#inOrder(() => readRetention(join(this.#directory, uid)))
  }

  /** The log of the Ingress with this UID. */
  async *read(uid: string, { lines, follow, after, sinceUs = 0, signal }: JournalOptions): AsyncGenerator<LogLine> {
    const path = join(this.#directory, uid)
    const afterUs = Number.parseInt(/(?:^|;)t=([0-9a-f]{1,13})/.exec(after ?? '')?.[1] ?? '0', 16)
    let [firstUs, offset, rotations, limit] = [Math.max(sinceUs, afterUs + 1), 0, -1, lines]
    const readNew = async (): Promise<LogLine[]> => {
      const isRotated = rotations !== (this.#rotations.get(uid) ?? 0)
      const start = isRotated ? 0 : offset
      const [previous, current] = [
        isRotated ? await readRotated(path, firstUs, limit) : [],
        await readFrom(path, start),
      ]
      rotations = this.#rotations.get(uid) ?? 0
      offset = start + current.length
      return [...previous, ...parseLines(current)].filter(({ timestampUs }) => timestampUs >= firstUs)
    }
    do {
      const found = await this.#inOrder(readNew)
      firstUs = Math.max(firstUs, (found.at(-1)?.timestampUs ?? 0) + 1)
      yield* found.slice(Math.max(0, found.length - (limit ?? found.length)))
      limit = undefined
      if (follow) await sleep(systemClock, FOLLOW_INTERVAL_MS, signal)
    } while (follow && !signal.aborted)
  }

  metrics(): Family[] {
    const entries = [...this.#entries.values(), this.#unmatched].filter(({ byStatus }) => byStatus.size > 0)
    const requests = entries.flatMap(({ labels, byStatus }) =>
      [...byStatus].map(([status, total]): Sample => [{ ...labels, code: String(Math.max(0, status)) }, total]),
    )
    const errors = entries.map(
      ({ labels, byStatus }): Sample => [
        labels,
        [...byStatus].reduce((sum, [status, total]) => sum + (status >= 500 ? total : 0), 0),
      ],
    )
    const durations = entries.flatMap(({ labels, buckets, sumMs }): Sample[] => [
      ...LATENCY_BOUNDS_S.map(
        (le, at): Sample => [{ ...labels, le: String(le).replace('Infinity', '+Inf') }, buckets[at], '_bucket'],
      ),
      [labels, sumMs / 1_000, '_sum'],
      [labels, buckets.at(-1), '_count'],
    ])
    return [
      family('flotilla_ingress_requests_total', 'Completed requests.', requests),
      family('flotilla_ingress_request_errors_total', 'Requests with a status of 500 or above.', errors),
      family('flotilla_ingress_request_duration_seconds', 'Request latency, excluding WebSockets.', durations),
    ]
  }
}

function count(entry: Entry, { status, durationMs }: LoggedRequest): void {
  entry.byStatus.set(status, (entry.byStatus.get(status) ?? 0) + 1)
  if (status === WEBSOCKET) return
  entry.sumMs += durationMs
  for (let at = LATENCY_BOUNDS_S.length - 1; durationMs / 1_000 <= (LATENCY_BOUNDS_S[at] ?? -1); at--)
    entry.buckets[at] = (entry.buckets[at] ?? 0) + 1
}
