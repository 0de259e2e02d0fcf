/** Deletes Events after an hour, or after a week if they record user actions. */

import type { Logger } from 'pino'
import { USER_ACTION_SOURCE } from '../../crds/group.ts'
import { Event } from '../../crds/index.ts'
import type { Kind } from '../../crds/kind/kind.ts'
import type { Result } from '../../lib/controller/controller.ts'
import { type Clock, systemClock } from '../../lib/time/clock.ts'
import { type Entry, objectOf } from '../registry/entry.ts'
import { ignoreStatus } from '../registry/errors.ts'
import { runReconciler } from '../registry/reconciler.ts'
import type { Registry } from '../registry/registry.ts'

const HOUR_MS = 3_600_000
const WEEK_MS = 7 * 24 * HOUR_MS
/** Maximum number of user action Events. The oldest are deleted first. */
const MAX_USER_EVENTS = 10_000
/** Each pass visits all Events. */
const MIN_PAUSE_MS = 2_000
/** The wall clock may be set forward. */
const MAX_PAUSE_MS = 60_000

export function runEventExpiry(
  registry: Registry,
  log: Logger,
  signal: AbortSignal,
  clock: Clock = systemClock,
): Promise<void> {
  const reconcile = async (): Promise<Result> => {
    await expireEvents(registry, clock.now())
    const nowMs = clock.now().getTime()
    const untilDueMs = firstExpiryMs(registry, nowMs) - nowMs
    return { requeueAfterMs: Math.max(MIN_PAUSE_MS, Math.min(MAX_PAUSE_MS, untilDueMs)) }
  }
  const watch = registry.feed.cache(Event)
  return runReconciler({ name: 'event-expiry', log, clock, watch, debounceMs: MIN_PAUSE_MS, reconcile }, signal)
}

interface Retention {
  /** Start of the retention period. */
  readonly atMs: number
  readonly isUserAction: boolean
}

/** Cached because every pass visits all Events. */
const retentions = new WeakMap<Entry, Retention>()

/** Retention starts at the later of creation and last occurrence, so an imported Event is kept for the full period. */
function getRetention(entry: Entry, nowMs: number): Retention {
  let known = retentions.get(entry)
  if (known === undefined) {
    const event = objectOf(entry) as unknown as Event
    const createdMs = Date.parse(String(event.metadata.creationTimestamp))
    const lastSeenMs = Date.parse(String(event.lastTimestamp ?? event.eventTime))
    // An invalid or future timestamp must not keep the Event forever.
    const atMs = Number.isNaN(lastSeenMs) ? createdMs : Math.max(createdMs, Math.min(lastSeenMs, nowMs))
    known = { atMs, isUserAction: event.source?.component === USER_ACTION_SOURCE }
    retentions.set(entry, known)
  }
  return known
}

const expiryMs = ({ atMs, isUserAction }: Retention) => atMs + (isUserAction ? WEEK_MS : HOUR_MS)

function firstExpiryMs({ feed }: Registry, nowMs: number): number {
  let firstMs = Number.POSITIVE_INFINITY
  for (const entry of feed.cache(Event).entries.from(''))
    firstMs = Math.min(firstMs, expiryMs(getRetention(entry, nowMs)))
  return firstMs
}

/** The resourceVersion precondition keeps an Event that recurred in the meantime. */
export async function expireEvents(registry: Registry, now: Date, maxUserEvents = MAX_USER_EVENTS): Promise<number> {
  let expired = 0
  for (const entry of findExpired(registry, now.getTime(), maxUserEvents)) {
    const preconditions = { resourceVersion: String(entry.version) }
    await registry
      .delete({ kind: Event as Kind, namespace: entry.namespace, name: entry.name }, { preconditions })
      .then(() => expired++, ignoreStatus(404, 409))
  }
  return expired
}

function findExpired(registry: Registry, nowMs: number, maxUserEvents: number): Entry[] {
  const expired: Entry[] = []
  const userEvents: Entry[] = []
  for (const entry of registry.feed.cache(Event).entries.from('')) {
    const retention = getRetention(entry, nowMs)
    if (nowMs >= expiryMs(retention)) expired.push(entry)
    else if (retention.isUserAction) userEvents.push(entry)
  }
  if (userEvents.length <= maxUserEvents) return expired
  const oldestFirst = userEvents.toSorted((a, b) => getRetention(a, nowMs).atMs - getRetention(b, nowMs).atMs)
  return [...expired, ...oldestFirst.slice(0, userEvents.length - maxUserEvents)]
}
