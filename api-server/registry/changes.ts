/** Object changes and their watchers. Each watch event is rendered once per format and shared by all watchers. */

import type { Kind } from '../../crds/kind/kind.ts'
import { type Entry, type RenderedObject, withoutManagedFields } from './entry.ts'
import { type FieldSelector, selectablePaths } from './selectors.ts'

export type ChangeType = 'ADDED' | 'MODIFIED' | 'DELETED'

/** Renders an entry as the `object` of a watch event; `name` is the cache key for the result. */
export interface Format {
  readonly name: string
  render(entry: RenderedObject): Buffer
  /** A shorter format for the events after a watch's first. */
  readonly next?: Format
}

export const JSON_FORMAT: Format = { name: 'json', render: (entry) => entry.bytes }

export function omitManagedFields({ name, render }: Format): Format {
  return {
    name: `${name} without managedFields`,
    render: ({ version, bytes }) => render({ version, bytes: withoutManagedFields(bytes) }),
  }
}

let transformCount = 0

/** Transforms each entry before it is rendered. The result is not shared with other watchers. */
export function transformFormat(
  { render, next }: Format,
  transform: (entry: RenderedObject) => RenderedObject,
): Format {
  return {
    name: `transformed ${++transformCount}`,
    render: (entry) => render(transform(entry)),
    ...(next && { next: transformFormat(next, transform) }),
  }
}

const HEADS: Readonly<Record<ChangeType, Buffer>> = {
  ADDED: Buffer.from('{"type":"ADDED","object":'),
  MODIFIED: Buffer.from('{"type":"MODIFIED","object":'),
  DELETED: Buffer.from('{"type":"DELETED","object":'),
}
const TAIL = Buffer.from('}\n')

export class Change {
  readonly version: bigint
  /** Undefined if this change deleted the object. */
  readonly entry: Entry | undefined
  readonly previous: Entry | undefined

  constructor(version: bigint, entry: Entry | undefined, previous: Entry | undefined) {
    this.version = version
    this.entry = entry
    this.previous = previous
  }

  get key(): string {
    return (this.entry ?? this.previous)?.key ?? ''
  }

  /** Memory that this change keeps alive beyond the cache's current state. */
  get sizeBytes(): number {
    return storedSize(this.entry) + storedSize(this.previous) + 256
  }

  /** The event for a watcher with `filter`, or undefined if the change does not match. */
  lineFor(filter: ((entry: Entry) => boolean) | undefined, format: Format): Buffer | undefined {
    const now = this.entry !== undefined && (filter === undefined || filter(this.entry))
    const before = this.previous !== undefined && (filter === undefined || filter(this.previous))
    if (now) return this.#encodeWatchEvent(before ? 'MODIFIED' : 'ADDED', format)
    return before ? this.#encodeWatchEvent('DELETED', format) : undefined
  }

  #encodeWatchEvent(type: ChangeType, format: Format): Buffer | undefined {
    const key = `${type} ${format.name}`
    const lines = getRenderedLines(this)
    const known = lines.get(key)
    if (known !== undefined) return known
    const entry = type === 'DELETED' ? this.previous && finalState(this.previous, this.version) : this.entry
    if (entry === undefined) return undefined
    const line = eventLine(type, entry, format)
    lines.set(key, line)
    return line
  }
}

/** Kept only for the current event loop iteration, so that the ring buffer does not keep a copy per format. */
const renderedLines = new Map<Change, Map<string, Buffer>>()

function getRenderedLines(change: Change): Map<string, Buffer> {
  let lines = renderedLines.get(change)
  if (lines === undefined) {
    if (renderedLines.size === 0) setImmediate(() => renderedLines.clear())
    lines = new Map()
    renderedLines.set(change, lines)
  }
  return lines
}

function storedSize(entry: Entry | undefined): number {
  return (entry?.source ?? entry)?.bytes.length ?? 0
}

/** The object of a DELETED event: its last state, with the resourceVersion of the deletion. */
function finalState({ bytes }: Entry, version: bigint): RenderedObject {
  const text = bytes.toString()
  // The first match is the object's own, because no client-supplied field precedes it (see entry.ts).
  return { version, bytes: Buffer.from(text.replace(/"resourceVersion":"\d+"/, `"resourceVersion":"${version}"`)) }
}

export function eventLine(type: ChangeType, entry: RenderedObject, format: Format): Buffer {
  return Buffer.concat([HEADS[type], format.render(entry), TAIL])
}

interface Watcher {
  /** Receives every change that may match, and applies its own filter. Must not throw. */
  deliver(change: Change): void
  /** Called when no more changes will follow, because the kind was removed or redefined. */
  end?(): void
}

export class WatcherIndex {
  readonly #paths: readonly string[]
  readonly #everything = new Set<Watcher>()
  /** By position of the field, then by value. */
  readonly #byField = new Map<number, Map<string, Set<Watcher>>>()

  constructor(kind: Kind) {
    this.#paths = selectablePaths(kind)
  }

  get size(): number {
    let count = this.#everything.size
    for (const values of this.#byField.values()) for (const watchers of values.values()) count += watchers.size
    return count
  }

  end(): void {
    const selecting = [...this.#byField.values()].flatMap((values) => [...values.values()])
    for (const watchers of [this.#everything, ...selecting]) for (const watcher of [...watchers]) watcher.end?.()
  }

  /** Returns a function that unregisters the watcher. */
  add(watcher: Watcher, fields: FieldSelector | undefined): () => void {
    const fixed = fields?.find((field) => field.equal)
    const at = fixed === undefined ? -1 : this.#paths.indexOf(fixed.path)
    if (fixed === undefined || at < 0) {
      this.#everything.add(watcher)
      return () => this.#everything.delete(watcher)
    }
    const values = this.#byField.get(at) ?? new Map<string, Set<Watcher>>()
    this.#byField.set(at, values)
    values.set(fixed.value, (values.get(fixed.value) ?? new Set<Watcher>()).add(watcher))
    return () => {
      const watchers = values.get(fixed.value)
      watchers?.delete(watcher)
      if (watchers?.size === 0) values.delete(fixed.value)
    }
  }

  deliver(change: Change): void {
    for (const watcher of this.#everything) watcher.deliver(change)
    for (const [at, values] of this.#byField) {
      const now = change.entry?.fields[at]
      const before = change.previous?.fields[at]
      if (now !== undefined) deliverTo(values.get(now), change)
      if (before !== undefined && before !== now) deliverTo(values.get(before), change)
    }
  }
}

function deliverTo(watchers: ReadonlySet<Watcher> | undefined, change: Change): void {
  if (watchers) for (const watcher of watchers) watcher.deliver(change)
}
