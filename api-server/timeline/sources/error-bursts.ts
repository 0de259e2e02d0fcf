/** Finds bursts of 5xx responses in the usage history of the Ingresses. */
import type { ObjectRef } from '../../../lib/domain/diagnosis/report.ts'
import type { Pause } from '../../../lib/domain/timeline/api.ts'
import type { SubjectUsage } from '../../../lib/domain/usage/api.ts'
import { HOUR_MS, MINUTE_MS } from '../../../lib/domain/usage/points.ts'
import { formatTime } from '../../../lib/time/format.ts'
import type { UsageHistory } from '../../usage/history.ts'
import type { NewEntry } from '../source.ts'

export interface BurstDeps {
  readonly usage: Pick<UsageHistory, 'query'>
  readonly findNamespaceUid: (name: string | undefined) => string | undefined
}

interface Burst {
  readonly object: ObjectRef
  readonly namespaceUid: string | undefined
  readonly startMs: number
  readonly endMs: number
  readonly errors: number
  readonly requests: number
  readonly pauses?: readonly Pause[] | undefined
}

/** A minute belongs to a burst if this share of its requests failed. */
const MIN_ERROR_RATIO = 0.01
const MIN_ERRORS = 5
const MAX_PAUSE_MS = 2 * MINUTE_MS
/** A machine may report late, so the minutes of this period are read again. */
const UNSETTLED_MS = 30 * MINUTE_MS
const CATCH_UP_MS = 24 * HOUR_MS

export class BurstFinder {
  readonly #deps: BurstDeps
  #firstMs = 0
  #settledMs = 0
  /** By Ingress: the burst that may continue after `#settledMs`, with its counts up to then. */
  readonly #open = new Map<string, Burst>()

  constructor(deps: BurstDeps) {
    this.#deps = deps
  }

  /** Returns the bursts that may have changed since the last call. */
  async poll(nowMs: number): Promise<NewEntry[]> {
    const untilMs = nowMs - (nowMs % MINUTE_MS)
    if (this.#settledMs < untilMs - CATCH_UP_MS || this.#settledMs > untilMs) {
      this.#firstMs = untilMs - CATCH_UP_MS
      this.#settledMs = this.#firstMs
      this.#open.clear()
    }
    const found = new Map<string, Burst>()
    while (this.#settledMs < untilMs - UNSETTLED_MS) {
      const endMs = Math.min(this.#settledMs + UNSETTLED_MS, untilMs - UNSETTLED_MS)
      await this.#scan(endMs, this.#open, found)
      this.#settledMs = endMs
    }
    await this.#scan(untilMs, new Map(this.#open), found)
    // A burst whose beginning was not read has already been recorded in full, unless it continues.
    const isRemainder = ({ startMs, endMs }: Burst): boolean =>
      startMs <= this.#firstMs + MAX_PAUSE_MS && endMs < this.#settledMs
    return [...found.values()].filter((burst) => !isRemainder(burst)).map(toEntry)
  }

  /** Advances `open` from `#settledMs` to `untilMs`, and adds the bursts to `found`. */
  async #scan(untilMs: number, open: Map<string, Burst>, found: Map<string, Burst>): Promise<void> {
    const period = { since: formatTime(new Date(this.#settledMs)), until: formatTime(new Date(untilMs)) }
    const { start, subjects } = await this.#deps.usage.query({ kind: 'Ingress', ...period })
    for (const minute of subjects.flatMap((usage) => this.#listFailingMinutes(usage, Date.parse(start)))) {
      const key = `${minute.namespaceUid} ${minute.object.name}`
      const burst = extend(open.get(key), minute)
      open.set(key, burst)
      if (burst.errors >= MIN_ERRORS) found.set(`${key} ${burst.startMs}`, burst)
    }
    for (const [key, { endMs }] of open) if (untilMs - endMs > MAX_PAUSE_MS) open.delete(key)
  }

  #listFailingMinutes({ object, series }: SubjectUsage, firstMs: number): Burst[] {
    return (series.errors ?? []).flatMap((errors, index) => {
      const requests = series.requests?.[index] ?? 0
      if (!errors || errors < requests * MIN_ERROR_RATIO) return []
      const startMs = firstMs + index * MINUTE_MS
      const namespaceUid = this.#deps.findNamespaceUid(object.namespace)
      return [{ object, namespaceUid, startMs, endMs: startMs + MINUTE_MS, errors, requests }]
    })
  }
}

function extend(burst: Burst | undefined, minute: Burst): Burst {
  if (burst === undefined || minute.startMs - burst.endMs > MAX_PAUSE_MS) return minute
  const { startMs, endMs, errors, requests, pauses } = burst
  const extended = { ...minute, startMs, errors: errors + minute.errors, requests: requests + minute.requests, pauses }
  if (minute.startMs === endMs) return extended
  // Bounds the pauses of an entry. Unlike a count, the hour gives the same entries after a restart.
  const isLaterHour = Math.floor(minute.startMs / HOUR_MS) > Math.floor(startMs / HOUR_MS)
  if (isLaterHour && errors >= MIN_ERRORS) return minute
  const pause = { start: formatTime(new Date(endMs)), end: formatTime(new Date(minute.startMs)) }
  return { ...extended, pauses: [...(pauses ?? []), pause] }
}

function toEntry({ object, namespaceUid, startMs, endMs, errors, requests, pauses }: Burst): NewEntry {
  return {
    id: `errors ${startMs}`,
    type: 'Problem',
    object,
    namespaceUid,
    start: formatTime(new Date(startMs)),
    end: formatTime(new Date(endMs)),
    pauses,
    reason: 'ServerErrors',
    summary: `answered ${errors} of ${requests} requests with a 5xx error`,
  }
}
