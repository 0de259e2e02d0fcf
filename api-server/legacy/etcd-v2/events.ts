/**
 * Events, in the form needed to match and notify watchers.
 *
 * etcd matches live and past events differently in three ways that clients rely on (watcher.go, watcher_hub.go and
 * event_history.go in etcd 3.4), so both variants are implemented here.
 */
import { childPrefix, type Node, parentOf, renderDeletedNode, renderNode } from './tree.ts'

export type Action = 'set' | 'create' | 'update' | 'delete' | 'compareAndSwap' | 'compareAndDelete' | 'expire'

export interface Entry<Former = Node> {
  readonly index: number
  readonly action: Action
  readonly key: string
  /** True if the event deleted a directory with its contents. */
  readonly deletedDirectory: boolean
  /** True if only the TTL was refreshed. Watchers are not notified. */
  readonly refresh: boolean
  /** The data to render the response from, or the rendered response in records of earlier releases. */
  readonly payload: Change<Former> | string
}

/** Refers to tree nodes, so that each value is in memory only once. */
export interface Change<Former = Node> {
  /** Undefined if the node was deleted. */
  readonly node: Node | undefined
  readonly before: Former | undefined
  /** The time from which TTLs are computed. */
  readonly atMs: number
}

/** The JSON response with its trailing newline, as a byte string. */
export function bodyOf({ index, action, payload }: Entry): string {
  if (typeof payload === 'string') return payload
  const { node, before, atMs } = payload
  const now = node === undefined ? before && renderDeletedNode(before, index) : renderNode(node, atMs)
  const prevNode = before === undefined ? '' : `,"prevNode":${renderNode(before, atMs)}`
  return `{"action":"${action}","node":${now}${prevNode}}\n`
}

const REMOVALS: ReadonlySet<Action> = new Set(['delete', 'compareAndDelete', 'expire'])

export function isRemoval({ action }: Pick<Entry, 'action'>): boolean {
  return REMOVALS.has(action)
}

/**
 * Whether a component of `key` below the directory begins with an underscore, which hides it from recursive watchers.
 */
function isHiddenBelow(directory: string, key: string): boolean {
  if (directory.length > key.length) return false
  return key.includes('/_', directory === '/' ? 0 : directory.length)
}

/**
 * Matches a past event. Hidden keys are included, and a deleted directory matches every key that has it as a prefix.
 */
export function matchesHistoricalEvent(entry: Entry<unknown>, key: string, recursive: boolean): boolean {
  if (entry.refresh) return false
  if (entry.key === key) return true
  if (recursive && entry.key.startsWith(childPrefix(key))) return true
  return entry.deletedDirectory && (entry.action === 'delete' || entry.action === 'expire') && key.startsWith(entry.key)
}

export const MAX_BUFFERED_EVENTS = 1_000
const MAX_BYTES = 16 * 1024 * 1024

/** Recent events in memory, bounded by count and size. Older events are read from the store. */
export class EventBuffer {
  #entries: Entry[] = []
  /** Position of the oldest event. Earlier slots are dropped periodically. */
  #start = 0
  #bytes = 0

  get oldest(): number | undefined {
    return this.#entries[this.#start]?.index
  }

  push(entry: Entry): void {
    this.#entries.push(entry)
    this.#bytes += bytesOf(entry)
    while (this.#entries.length - this.#start > MAX_BUFFERED_EVENTS || this.#bytes > MAX_BYTES) this.#drop()
    if (this.#start > MAX_BUFFERED_EVENTS) {
      this.#entries = this.#entries.slice(this.#start)
      this.#start = 0
    }
  }

  clear(): void {
    this.#entries = []
    this.#start = 0
    this.#bytes = 0
  }

  /** The first matching event at or after `index`, which must be within the ring. */
  find(key: string, recursive: boolean, index: number): Entry | undefined {
    const oldest = this.oldest
    if (oldest === undefined) return undefined
    for (let at = this.#start + Math.max(0, index - oldest); at < this.#entries.length; at += 1) {
      const entry = this.#entries[at]
      if (entry !== undefined && matchesHistoricalEvent(entry, key, recursive)) return entry
    }
    return undefined
  }

  #drop(): void {
    const entry = this.#entries[this.#start]
    if (entry === undefined) return
    this.#bytes -= bytesOf(entry)
    this.#entries[this.#start] = EVICTED
    this.#start += 1
  }
}

/** Replaces an evicted event, so that its memory is freed immediately. */
const EVICTED: Entry = { index: 0, action: 'set', key: '', deletedDirectory: false, refresh: true, payload: '' }

function bytesOf({ payload }: Entry): number {
  if (typeof payload === 'string') return payload.length
  return (payload.node?.value?.length ?? 0) + (payload.before?.value?.length ?? 0)
}

export interface Watcher {
  readonly key: string
  readonly recursive: boolean
  /** True if the watch stays open after an event. */
  readonly stream: boolean
  /** The lowest index to deliver. */
  readonly since: number
  deliver(body: string): void
  /** Closes the watch without an event, so that the client reconnects. */
  end(): void
}

/** Watchers that wait for future events, indexed by key. */
export class WatcherHub {
  readonly #byKey = new Map<string, Set<Watcher>>()
  #count = 0
  /** The rendered body of the current event, shared by its watchers. */
  #body: string | undefined

  get count(): number {
    return this.#count
  }

  add(watcher: Watcher): void {
    const existing = this.#byKey.get(watcher.key)
    if (existing) existing.add(watcher)
    else this.#byKey.set(watcher.key, new Set([watcher]))
    this.#count += 1
  }

  remove(watcher: Watcher): void {
    const existing = this.#byKey.get(watcher.key)
    if (!existing?.delete(watcher)) return
    this.#count -= 1
    if (existing.size === 0) this.#byKey.delete(watcher.key)
  }

  /** Takes the keys that a deletion removed, with the deleted key itself last. */
  notify(entry: Entry, deletedKeys: readonly string[]): void {
    if (this.#count === 0 || entry.refresh) return
    this.#body = undefined
    if (isRemoval(entry)) for (const key of deletedKeys) this.#notifyWatchers(entry, key, true)
    for (let key = entry.key; ; key = parentOf(key)) {
      this.#notifyWatchers(entry, key, false)
      if (key === '/') return
    }
  }

  endAll(): void {
    const all = [...this.#byKey.values()].flatMap((watchers) => [...watchers])
    this.#byKey.clear()
    this.#count = 0
    for (const watcher of all) watcher.end()
  }

  #notifyWatchers(entry: Entry, key: string, isDeleted: boolean): void {
    const watchers = this.#byKey.get(key)
    if (watchers === undefined) return
    const isOwn = entry.key === key
    if (!isOwn && isHiddenBelow(key, entry.key)) return
    for (const watcher of [...watchers]) {
      if (!(watcher.recursive || isOwn || isDeleted) || entry.index < watcher.since) continue
      if (!watcher.stream) this.remove(watcher)
      this.#body ??= bodyOf(entry)
      watcher.deliver(this.#body)
    }
  }
}
