/**
 * Watches from a past revision: reads history page by page without buffering, then subscribes to live events. The
 * switch is synchronous, so no event is lost.
 */
import type { Event, Range, Revision } from './store.ts'
import type { Subscription, WatchHub } from './watch-hub.ts'

/** Past events, as a backend reads them. */
export interface History {
  /** Newest revision that was published. */
  readonly revision: Revision
  /**
   * Reads one page of whole transactions after `after` and returns their events in `range`. `through` is the last
   * revision that was read completely. Throws `CompactedError` if `after` is too old.
   */
  eventsAfter(after: Revision, range: Range): { readonly events: readonly Event[]; readonly through: Revision }
}

export interface FollowOptions {
  readonly after: Revision
  /** Stops after this revision, which must already be published. */
  readonly until?: Revision
  readonly signal: AbortSignal
}

export async function* watchFromHistory(
  history: History,
  hub: WatchHub,
  range: Range,
  { after, until, signal }: FollowOptions,
): AsyncGenerator<readonly Event[], void, undefined> {
  let seen = after
  while (!signal.aborted) {
    const { events, through } = history.eventsAfter(seen, range)
    seen = through > seen ? through : seen
    if (until !== undefined && seen >= until) {
      const wanted = events.filter(({ kv }) => kv.modified <= until)
      if (wanted.length > 0) yield wanted
      return
    }
    if (seen >= history.revision) {
      yield* streamLive(hub.subscribe(range), { events, seen, signal })
      return
    }
    if (events.length > 0) yield events
    // Yield to the event loop even if the page had no matching events.
    else await new Promise((resolve) => setImmediate(resolve))
  }
}

interface LiveOptions {
  /** The last page of history, which is yielded first. */
  readonly events: readonly Event[]
  readonly seen: Revision
  readonly signal: AbortSignal
}

/** Yields `events`, then the subscription's events that are later than `seen`. */
export async function* streamLive(
  subscription: Subscription,
  { events, seen, signal }: LiveOptions,
): AsyncGenerator<readonly Event[], void, undefined> {
  const end = () => subscription.end()
  signal.addEventListener('abort', end, { once: true })
  try {
    if (events.length > 0) yield events
    for (;;) {
      if (signal.aborted) return
      const batch = await subscription.take()
      if (batch === undefined) return
      const later = laterThan(seen, batch)
      if (later.length > 0) yield later
    }
  } finally {
    signal.removeEventListener('abort', end)
    end()
  }
}

/** Filters out early events for a watch that starts at a future revision. */
function laterThan(seen: Revision, batch: readonly Event[]): readonly Event[] {
  const first = batch[0]
  return first !== undefined && first.kv.modified > seen ? batch : batch.filter(({ kv }) => kv.modified > seen)
}
