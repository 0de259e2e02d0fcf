/**
 * The write operations, as pure decisions on a draft of the tree (server/etcdserver/api/v2store/store.go in etcd 3.4).
 * Each either fails without changes or records one event.
 */
import type { Action, Change, Entry } from './events.ts'
import { type Failure, failure } from './failure.ts'
import { explainMissingKey, isBelow, type Node, type NodeLookup, parentOf, type Tree } from './tree.ts'

export interface Write {
  readonly do: 'set' | 'create' | 'create-in-order' | 'update' | 'swap' | 'delete' | 'delete-if'
  readonly key: string
  readonly dir: boolean
  readonly recursive: boolean
  readonly value: string
  readonly expires: number | undefined
  readonly refresh: boolean
  /** An empty string and 0 mean no condition. */
  readonly prevValue: string
  readonly prevIndex: bigint
}

/** Deletes the node if it is still due to expire. */
export interface Expiry {
  readonly do: 'expire'
  readonly key: string
  readonly dueBy: number
}

export interface AppliedWrite {
  readonly entry: Entry
  /** True if the key was created (status 201). */
  readonly isNew: boolean
}

export function decide(draft: Draft, write: Write | Expiry, nowMs: number): AppliedWrite | Failure | undefined {
  if (write.do === 'expire') return expire(draft, write, nowMs)
  if (write.key === '/' && write.do !== 'create-in-order' && write.do !== 'delete-if') return failure(107, '/')
  return DECISIONS[write.do](draft, write, nowMs)
}

type Decision = (draft: Draft, write: Write, nowMs: number) => AppliedWrite | Failure

const DECISIONS: Readonly<Record<Write['do'], Decision>> = {
  set,
  create: (draft, write, nowMs) => create(draft, write, write.key, nowMs),
  'create-in-order': (draft, write, nowMs) => create(draft, write, keyInOrder(draft, write.key), nowMs),
  update,
  swap,
  delete: remove,
  'delete-if': removeIf,
}

/** Pads the index to twenty digits, so that in-order keys sort by creation. */
function keyInOrder(draft: Draft, key: string): string {
  return `${key === '/' ? '' : key}/${String(draft.index + 1).padStart(20, '0')}`
}

/** Returns a directory without its children, so that events do not retain them. */
function find(draft: Draft, key: string): Node | Failure {
  const node = draft.get(key)
  if (node !== undefined) return isDir(node) ? bare(node) : node
  const absent = explainMissingKey(draft, key)
  return failure(absent.why === 'file' ? 104 : 100, absent.key)
}

/** The root's key is rendered as an empty string. */
const shown = (key: string) => (key === '/' ? '' : key)
const isDir = ({ value }: Node) => value === undefined
const bare = ({ key, value, created, modified, expires }: Node): Node => ({ key, value, created, modified, expires })

function set(draft: Draft, write: Write, nowMs: number): AppliedWrite | Failure {
  const { key, refresh } = write
  const before = find(draft, key)
  if ('code' in before) {
    if (before.code !== 100 || refresh) return before
    return createNode(draft, 'set', write, key, undefined, nowMs)
  }
  if (isDir(before)) return failure(102, key)
  const kept = refresh ? { ...write, value: before.value ?? '' } : write
  return createNode(draft, 'set', kept, key, before, nowMs)
}

function create(draft: Draft, write: Write, key: string, nowMs: number): AppliedWrite | Failure {
  const before = find(draft, key)
  if (!('code' in before)) return failure(105, key)
  if (before.code !== 100) return before
  return createNode(draft, 'create', { ...write, refresh: false }, key, undefined, nowMs)
}

/**
 * An expiry before the year 2000 means that the TTL overflowed. etcd makes such a new key permanent; an existing key
 * expires immediately.
 */
const MIN_VALID_EXPIRY_MS = Date.UTC(2000)

/** Creates a node at `key`, with any missing parent directories. */
function createNode(
  draft: Draft,
  action: 'set' | 'create',
  { dir, value, refresh, expires: wanted = 0 }: Write,
  key: string,
  before: Node | undefined,
  nowMs: number,
): AppliedWrite {
  const index = draft.index + 1
  const expires = wanted < MIN_VALID_EXPIRY_MS ? undefined : wanted
  if (before === undefined) createParents(draft, key, index)
  const node: Node = { key, value: dir ? undefined : value, created: index, modified: index, expires }
  draft.put(node)
  return record(draft, action, key, { node, before, atMs: nowMs }, refresh)
}

function createParents(draft: Draft, key: string, index: number): void {
  for (let at = parentOf(key); draft.get(at) === undefined; at = parentOf(at))
    draft.put({ key: at, value: undefined, created: index, modified: index, expires: undefined })
}

function update(draft: Draft, { key, value, expires, refresh }: Write, nowMs: number): AppliedWrite | Failure {
  const before = find(draft, key)
  if ('code' in before) return before
  if (isDir(before) && value !== '') return failure(102, key)
  const index = draft.index + 1
  // As in etcd, the response for a directory has the new index while the stored node keeps its old one. Clients compare
  // against it.
  const shownNode: Node = { ...before, value: valueAfter(before, value, refresh), modified: index, expires }
  draft.put(isDir(before) ? { ...shownNode, modified: before.modified } : shownNode)
  return record(draft, 'update', key, { node: shownNode, before, atMs: nowMs }, refresh)
}

function valueAfter(before: Node, value: string, refresh: boolean): string | undefined {
  return isDir(before) || refresh ? before.value : value
}

function swap(draft: Draft, write: Write, nowMs: number): AppliedWrite | Failure {
  const { key, value, expires, refresh } = write
  const before = find(draft, key)
  if ('code' in before) return before
  if (isDir(before)) return failure(102, shown(key))
  const mismatch = compare(before, write)
  if (mismatch !== undefined) return failure(101, mismatch)
  const node: Node = { ...before, value: valueAfter(before, value, refresh), modified: draft.index + 1, expires }
  draft.put(node)
  return record(draft, 'compareAndSwap', key, { node, before, atMs: nowMs }, refresh)
}

/** Describes the failed conditions in brackets, or returns undefined. */
function compare(node: Node, { prevValue, prevIndex }: Write): string | undefined {
  const causes: string[] = []
  if (prevValue !== '' && prevValue !== node.value) causes.push(`[${prevValue} != ${node.value}]`)
  if (prevIndex !== 0n && prevIndex !== BigInt(node.modified)) causes.push(`[${prevIndex} != ${node.modified}]`)
  return causes.length === 0 ? undefined : causes.join(' ')
}

function remove(draft: Draft, { key, dir, recursive }: Write, nowMs: number): AppliedWrite | Failure {
  const before = find(draft, key)
  if ('code' in before) return before
  if (isDir(before) && !dir && !recursive) return failure(102, key)
  if (isDir(before) && !recursive && draft.hasChildren(key)) return failure(108, key)
  return deleteNode(draft, 'delete', before, nowMs)
}

function removeIf(draft: Draft, write: Write, nowMs: number): AppliedWrite | Failure {
  const before = find(draft, write.key)
  if ('code' in before) return before
  if (isDir(before)) return failure(102, shown(write.key))
  const mismatch = compare(before, write)
  return mismatch === undefined ? deleteNode(draft, 'compareAndDelete', before, nowMs) : failure(101, mismatch)
}

function expire(draft: Draft, { key, dueBy }: Expiry, nowMs: number): AppliedWrite | undefined {
  const node = find(draft, key)
  if ('code' in node || node.expires === undefined || node.expires > dueBy) return undefined
  return deleteNode(draft, 'expire', node, nowMs)
}

function deleteNode(draft: Draft, action: Action, before: Node, nowMs: number): AppliedWrite {
  draft.deleteSubtree(before.key)
  return record(draft, action, before.key, { node: undefined, before, atMs: nowMs }, false)
}

function record(draft: Draft, action: Action, key: string, change: Change, refresh: boolean): AppliedWrite {
  const { before } = change
  const deletedDir = before !== undefined && isDir(before) && action !== 'update'
  // Writes outside the client root (users and roles) advance the index, but do not notify watchers.
  const isSilent = refresh || !key.startsWith('/')
  const entry: Entry = {
    index: draft.index + 1,
    action,
    key,
    deletedDirectory: deletedDir,
    refresh: isSilent,
    payload: change,
  }
  draft.record(entry)
  return { entry, isNew: before === undefined }
}

/**
 * Uncommitted changes layered over the tree. Client reads use only the tree, so they never see data that a crash could
 * lose. Writes are decided on the draft, so each sees the preceding ones.
 */
export class Draft implements NodeLookup {
  readonly #tree: Tree
  /** An undefined value marks a deleted node. */
  readonly #changed = new Map<string, Node | undefined>()
  readonly #deletedSubtrees = new Set<string>()
  readonly #entries: Entry[] = []
  readonly #base: number

  constructor(tree: Tree, index: number) {
    this.#tree = tree
    this.#base = index
  }

  /** The index of the last event, including those of this draft. */
  get index(): number {
    return this.#base + this.#entries.length
  }

  get entries(): readonly Entry[] {
    return this.#entries
  }

  /** The final state of the changed nodes. Deletions are recorded only in the entries. */
  puts(): Node[] {
    return [...this.#changed.values()].filter((node) => node !== undefined)
  }

  get(key: string): Node | undefined {
    if (this.#changed.has(key)) return this.#changed.get(key)
    if (this.#deletedSubtrees.size > 0 && this.#isInDeletedSubtree(key)) return undefined
    return this.#tree.get(key)
  }

  put(node: Node): void {
    this.#changed.set(node.key, node)
  }

  deleteSubtree(key: string): void {
    for (const changed of this.#changed.keys()) if (isBelow(changed, key)) this.#changed.delete(changed)
    this.#changed.set(key, undefined)
    this.#deletedSubtrees.add(key)
  }

  hasChildren(key: string): boolean {
    for (const [changed, node] of this.#changed) if (node !== undefined && parentOf(changed) === key) return true
    if (this.#deletedSubtrees.has(key) || this.#isInDeletedSubtree(key)) return false
    for (const child of this.#tree.get(key)?.children?.keys() ?? []) if (!this.#changed.has(child)) return true
    return false
  }

  record(entry: Entry): void {
    this.#entries.push(entry)
  }

  /** Returns a function that rolls the draft back to this point. */
  save(): () => void {
    const [changed, cuts, count] = [[...this.#changed], [...this.#deletedSubtrees], this.#entries.length]
    return () => {
      this.#changed.clear()
      for (const [key, node] of changed) this.#changed.set(key, node)
      this.#deletedSubtrees.clear()
      for (const key of cuts) this.#deletedSubtrees.add(key)
      this.#entries.length = count
    }
  }

  #isInDeletedSubtree(key: string): boolean {
    for (let at = key.lastIndexOf('/'); at > 0; at = key.lastIndexOf('/', at - 1))
      if (this.#deletedSubtrees.has(key.slice(0, at))) return true
    return false
  }
}
