/**
 * Merges repeated failures into one entry. Every server detects the same entries, but only the recording one stores
 * them. The others keep theirs for a while, so that nothing is lost while they take over.
 */
import { formatRef } from '../../../lib/domain/diagnosis/report.ts'
import { MAX_MACHINE_ENTRIES } from '../plan.ts'
import type { NewEntry, TimelineSink } from '../source.ts'
import { ARRIVED, describeEviction, EVICTED } from './failovers.ts'

interface Recent {
  readonly entry: NewEntry
  readonly seenAtMs: number
  isStored: boolean
}

/** Longer than the maximum backoff of a crash loop. */
const RETENTION_MS = 6 * 60_000
const MAX_ENTRIES = 1_000
/** The pods of a failed machine are evicted within this time of each other. */
const EVICTION_MS = 30_000

export class RecentEntries {
  readonly #sink: TimelineSink
  /** Least recently changed first. */
  readonly #recent = new Map<string, Recent>()

  constructor(sink: TimelineSink) {
    this.#sink = sink
  }

  /** `nowMs` is monotonic. */
  add(found: NewEntry, nowMs: number): void {
    this.#expire(nowMs)
    if (found.reason === ARRIVED) {
      this.#completeEviction(found, nowMs)
      return
    }
    const [key, entry] = this.#place(found)
    const earlier = this.#recent.get(key)
    // A later eviction has its own cause and destination.
    const hasMoved = earlier?.entry.type === 'Failover' && nowMs - earlier.seenAtMs > EVICTION_MS
    this.#put(key, earlier && !hasMoved ? merge(earlier.entry, entry) : entry, nowMs)
  }

  /** The first machines of a problem have an entry each. The others share one, which names no machine. */
  #place(found: NewEntry): [key: string, entry: NewEntry] {
    if (found.type !== 'Problem') return [keyOf(found, found.id), found]
    const sharedKey = keyOf(found, found.summary)
    if (found.machine === undefined) return [sharedKey, found]
    const keys = Array.from({ length: MAX_MACHINE_ENTRIES }, (_, index) => `${sharedKey} ${index}`)
    const ownKey =
      keys.find((key) => this.#recent.get(key)?.entry.machine === found.machine) ??
      keys.find((key) => !this.#recent.has(key))
    return ownKey ? [ownKey, found] : [sharedKey, { ...found, machine: undefined }]
  }

  #completeEviction(arrival: NewEntry, nowMs: number): void {
    const arrived = objectKeyOf(arrival)
    for (const [key, { entry }] of this.#recent) {
      const isWaiting = entry.reason === EVICTED && entry.type === 'Problem' && objectKeyOf(entry) === arrived
      if (!isWaiting || entry.summary === describeEviction(arrival.machine)) continue
      this.#put(key, { ...entry, type: 'Failover', summary: `${entry.summary} and ${arrival.summary}` }, nowMs)
      return
    }
  }

  #put(key: string, entry: NewEntry, nowMs: number): void {
    const isStored = this.#sink.isRecording()
    if (isStored) this.#sink.add(entry)
    this.#recent.delete(key)
    this.#recent.set(key, { entry, seenAtMs: nowMs, isStored })
  }

  /** Stores the waiting entries if this server has begun to record. */
  flush(nowMs: number): void {
    this.#expire(nowMs)
    if (!this.#sink.isRecording()) return
    for (const recent of this.#recent.values()) {
      if (!recent.isStored) this.#sink.add(recent.entry)
      recent.isStored = true
    }
  }

  #expire(nowMs: number): void {
    for (const [key, { seenAtMs }] of this.#recent) {
      if (nowMs - seenAtMs < RETENTION_MS && this.#recent.size < MAX_ENTRIES) return
      this.#recent.delete(key)
    }
  }
}

function objectKeyOf({ namespaceUid, object }: NewEntry): string {
  return `${namespaceUid} ${formatRef(object)}`
}

function keyOf(entry: NewEntry, detail: string): string {
  return `${objectKeyOf(entry)} ${detail}`
}

/** Keeps the latest cause. */
function merge(earlier: NewEntry, latest: NewEntry): NewEntry {
  const end = Date.parse(latest.end) > Date.parse(earlier.end) ? latest.end : earlier.end
  return { ...latest, id: earlier.id, start: earlier.start, end, count: (earlier.count ?? 1) + 1 }
}
