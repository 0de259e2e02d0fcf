/** Serves `wait=true`: sends the headers immediately, then one event, or all events with `stream`. */
import type { ServerResponse } from 'node:http'
import { errorMessage } from '../../../lib/util/errors.ts'
import type { Store } from '../../store/store.ts'
import { bodyOf, type Entry, matchesHistoricalEvent, type Watcher } from './events.ts'
import { type Failure, failure, isFailure } from './failure.ts'
import { resolveEventFromLog } from './previous-values.ts'
import { decodeLog, FIRST_INDEX, LOG, logKey } from './records.ts'
import type { Replica } from './replica.ts'

interface WatchRequest {
  readonly key: string
  readonly recursive: boolean
  readonly stream: boolean
  readonly since: number
}

export interface WatchService {
  start(response: ServerResponse, watched: WatchRequest, refuse: (refused: Failure) => void): void
}

/** As in etcd, a watcher is disconnected if it falls this many events behind or leaves this many bytes unread. */
const MAX_BEHIND_EVENTS = 100
const MAX_BEHIND_BYTES = 1024 * 1024

export function createWatchService(
  replica: Replica,
  history: History,
  headers: (index: number) => string[],
): WatchService {
  return {
    start: (response, watched, refuse) => {
      const { key, recursive, since } = watched
      if (since > replica.head.index) {
        begin(response, headers(replica.head.index))
        wait(replica, response, watched)
        return
      }
      history.search({ key, recursive, index: since }, (found) => {
        if (response.destroyed) return
        if (found !== undefined && isFailure(found)) {
          refuse(found)
          return
        }
        begin(response, headers(replica.head.index))
        if (found === undefined) wait(replica, response, watched)
        else if (watched.stream)
          response.write(bodyOf(found), 'latin1') // etcd forgets such a watcher after one event
        else response.end(bodyOf(found), 'latin1')
      })
    },
  }
}

/** Sends the headers immediately, for clients with a response header timeout. */
function begin(response: ServerResponse, headers: readonly string[]): void {
  response.writeHead(200, [...headers])
  response.flushHeaders()
}

function wait({ hub }: Replica, response: ServerResponse, watched: WatchRequest): void {
  const watcher: Watcher = { ...watched, deliver: deliverer(response, watched.stream), end: () => response.end() }
  hub.add(watcher)
  response.once('close', () => hub.remove(watcher))
}

function deliverer(response: ServerResponse, isStream: boolean): (body: string) => void {
  if (!isStream) return (body) => void response.end(body, 'latin1')
  let behind = 0
  response.on('drain', () => {
    behind = 0
  })
  return (body) => {
    if (response.writableEnded) return
    behind = response.write(body, 'latin1') ? 0 : behind + 1
    if (behind > MAX_BEHIND_EVENTS || response.writableLength > MAX_BEHIND_BYTES) response.destroy()
  }
}

const WINDOW = 1_000
const PAGE = 32

interface Search {
  readonly key: string
  readonly recursive: boolean
  readonly index: number
}

/** Called exactly once. A watcher that it registers synchronously misses no event. */
type Found = (found: Entry | Failure | undefined) => void

interface History {
  search(search: Search, found: Found): void
}

/**
 * Finds the first matching past event: the latest 1000 are in memory, and older ones in the store's log. With `strict`,
 * history ends after 1000 events, as in etcd.
 */
export function createHistory(store: Store, replica: Replica, strict: boolean): History {
  return {
    search: (search, found) => {
      const { index } = search
      const oldest = Math.max(1, replica.head.index - WINDOW + 1)
      if (strict && index < oldest) found(cleared(oldest, index))
      else if (isInMemory(replica, index)) found(replica.recentEvents.find(search.key, search.recursive, index))
      else searchStore(store, replica, search).then(found, (error: unknown) => found(failure(300, errorMessage(error))))
    },
  }
}

function isInMemory({ recentEvents, head }: Replica, index: number): boolean {
  return (
    index > head.index ||
    head.index === FIRST_INDEX ||
    (recentEvents.oldest !== undefined && index >= reach(recentEvents.oldest))
  )
}

/** Nothing precedes the first event. */
function reach(oldest: number): number {
  return oldest === FIRST_INDEX + 1 ? 0 : oldest
}

function cleared(oldest: number, index: number): Failure {
  return failure(401, `the requested history has been cleared [${oldest}/${index}]`)
}

/** Reads the log until it reaches the events in memory, so that none is missed. */
async function searchStore(store: Store, replica: Replica, search: Search): Promise<Entry | Failure | undefined> {
  const oldest = await oldestKept(store)
  if (oldest > FIRST_INDEX + 1 && search.index < oldest) return cleared(oldest, search.index)
  let from = search.index
  while (!isInMemory(replica, from)) {
    const { items } = await store.list({ start: logKey(from), end: LOG.end }, { limit: PAGE })
    const entries = items.flatMap(({ value }) => decodeLog(value).entries)
    const gap = firstAfterGap(entries, from)
    const found = entries.find(
      (entry) => entry.index >= from && matchesHistoricalEvent(entry, search.key, search.recursive),
    )
    if (gap !== undefined && (found === undefined || found.index >= gap)) return cleared(gap, search.index)
    if (found) return (await resolveEventFromLog(store, found)) ?? cleared(found.index + 1, search.index)
    const last = entries.at(-1)
    if (last === undefined) return cleared(replica.head.index + 1, search.index)
    from = last.index + 1
  }
  return replica.recentEvents.find(search.key, search.recursive, from)
}

/** Where the events resume after skipped indexes (lost-indexes.ts). A watcher must not cross such a gap unaware. */
function firstAfterGap(entries: readonly Entry<unknown>[], from: number): number | undefined {
  return entries.find(({ index }, at) => index > Math.max(from, (entries[at - 1]?.index ?? FIRST_INDEX) + 1))?.index
}

async function oldestKept(store: Store): Promise<number> {
  const { items } = await store.list(LOG, { limit: 1 })
  const [oldest] = items
  return (oldest && decodeLog(oldest.value).entries[0]?.index) ?? 0
}
