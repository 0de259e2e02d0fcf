/** The committed tree, its nodes and their JSON representation. */
import { quote } from './bytes.ts'

export interface Node {
  /** A byte string such as `/a/b`; `/` is the root. */
  readonly key: string
  /** Undefined for a directory. */
  readonly value: string | undefined
  readonly created: number
  readonly modified: number
  /** Unix time in milliseconds, or undefined if the node does not expire. */
  readonly expires: number | undefined
}

export interface TreeNode extends Node {
  /** The children of a directory, by key. */
  readonly children?: Map<string, TreeNode>
}

export function parentOf(key: string): string {
  const at = key.lastIndexOf('/')
  return at <= 0 ? '/' : key.slice(0, at)
}

/** The prefix of all keys below `key`. */
export function childPrefix(key: string): string {
  return key === '/' ? '/' : `${key}/`
}

export function isHidden(key: string): boolean {
  return key.startsWith('_', key.lastIndexOf('/') + 1)
}

interface View {
  readonly recursive: boolean
  readonly sorted: boolean
  readonly nowMs: number
}

/** Renders a node for a GET response, with the visible children of a directory. */
export function renderTree(node: TreeNode, view: View): string {
  const nodes = node.children === undefined ? '' : renderChildren(node.children, view, true)
  return renderNode(node, view.nowMs, nodes)
}

function renderChildren(children: ReadonlyMap<string, TreeNode>, view: View, isTop: boolean): string {
  if (!isTop && !view.recursive) return ''
  const shown = [...children.values()].filter(({ key }) => !isHidden(key))
  if (shown.length === 0) return ''
  if (view.sorted) shown.sort((a, b) => (a.key < b.key ? -1 : 1))
  const parts = shown.map((child) =>
    renderNode(child, view.nowMs, child.children === undefined ? '' : renderChildren(child.children, view, false)),
  )
  return `,"nodes":[${parts.join(',')}]`
}

/** `nodes` is the rendered children. The root has no key or indexes. */
export function renderNode(node: Node, nowMs: number, nodes = ''): string {
  const { key, value, expires, modified, created } = node
  const content = value === undefined ? '"dir":true' : `"value":${quote(value)}`
  const end = expires === undefined ? '' : renderExpiry(expires, nowMs)
  if (key === '/') return `{${content}${end}${nodes}}`
  return `{"key":${quote(key)},${content}${end}${nodes},"modifiedIndex":${modified},"createdIndex":${created}}`
}

/** Renders a deleted node, without its value and TTL. */
export function renderDeletedNode({ key, value, created }: Node, index: number): string {
  const dir = value === undefined ? ',"dir":true' : ''
  return `{"key":${quote(key)}${dir},"modifiedIndex":${index},"createdIndex":${created}}`
}

/** The maximum of a Go duration: 64 bits of nanoseconds. */
const MAX_SECONDS = 9_223_372_036.854

/** Seconds left, rounded up; the field is left out at 0, as Go's `omitempty` does. */
function renderExpiry(expires: number, nowMs: number): string {
  const seconds = (expires - nowMs) / 1000
  const ttl = Math.ceil(Math.max(-MAX_SECONDS, Math.min(MAX_SECONDS, seconds)))
  return `,"expiration":"${goTime(expires)}"${ttl === 0 ? '' : `,"ttl":${ttl}`}`
}

/** RFC 3339 without trailing zeros in the fraction, as Go writes times. */
function goTime(ms: number): string {
  return new Date(ms).toISOString().replace(/\.?0{0,3}Z$/, 'Z')
}

/** The tree, or a draft layered over it. */
export interface NodeLookup {
  get(key: string): Node | undefined
}

/** The committed tree, which serves all reads. Only `replica.ts` modifies it, in index order. */
export class Tree implements NodeLookup {
  readonly #nodes = new Map<string, TreeNode>()
  readonly #root: TreeNode = {
    key: '/',
    value: undefined,
    created: 0,
    modified: 0,
    expires: undefined,
    children: new Map(),
  }

  constructor() {
    this.#nodes.set('/', this.#root)
  }

  /** The number of nodes, including the root. */
  get size(): number {
    return this.#nodes.size
  }

  get(key: string): TreeNode | undefined {
    return this.#nodes.get(key)
  }

  values(): IterableIterator<TreeNode> {
    return this.#nodes.values()
  }

  /**
   * Adds or replaces a node. A directory keeps its children. Returns false, without changes, if the parent is missing.
   */
  put(given: Node): boolean {
    const { key, value } = given
    const siblings = this.#nodes.get(parentOf(key))?.children
    if (siblings === undefined) return false
    const node: TreeNode =
      value === undefined ? { ...given, children: this.#nodes.get(key)?.children ?? new Map() } : given
    this.#nodes.set(key, node)
    siblings.set(key, node)
    return true
  }

  /** Deletes a subtree and returns its keys, children before parents. */
  deleteSubtree(key: string): string[] {
    const node = this.#nodes.get(key)
    if (node === undefined || key === '/') return []
    this.#nodes.get(parentOf(key))?.children?.delete(key)
    const deletedKeys: string[] = []
    this.#forget(node, deletedKeys)
    return deletedKeys
  }

  #forget(top: TreeNode, deletedKeys: string[]): void {
    const order: TreeNode[] = [top]
    for (const node of order) for (const child of node.children?.values() ?? []) order.push(child)
    for (const { key } of order.reverse()) {
      this.#nodes.delete(key)
      deletedKeys.push(key)
    }
  }
}

/**
 * Explains a missing key: `file` with the ancestor that is not a directory, or `missing` with the first absent
 * component.
 */
export function explainMissingKey(
  nodes: NodeLookup,
  key: string,
): { readonly why: 'file' | 'missing'; readonly key: string } {
  let end = 0
  for (;;) {
    end = key.indexOf('/', end + 1)
    const prefix = end < 0 ? key : key.slice(0, end)
    const node = nodes.get(prefix)
    if (node === undefined) return { why: 'missing', key: prefix }
    if (end < 0 || node.value !== undefined) return { why: 'file', key: prefix }
  }
}

export function isBelow(key: string, directory: string): boolean {
  return key.startsWith(childPrefix(directory))
}

/**
 * A min-heap of expiry times. Rewriting a key leaves its old entry, so consumers must check the tree. The heap is swept
 * when it has many more entries than keys, so that repeated refreshes do not leak memory.
 */
interface Due {
  readonly atMs: number
  readonly key: string
}

export class ExpiryHeap {
  #heap: Due[] = []

  get size(): number {
    return this.#heap.length
  }

  push(atMs: number, key: string): void {
    const heap = this.#heap
    let at = heap.length
    const due = { atMs, key }
    heap.push(due)
    while (at > 0) {
      const up = (at - 1) >> 1
      const parent = heap[up]
      if (parent === undefined || parent.atMs <= atMs) break
      heap[at] = parent
      at = up
    }
    heap[at] = due
  }

  /** Removes and returns up to `limit` entries that are due at `nowMs`, in order. */
  takeDue(nowMs: number, limit: number): Due[] {
    const due: Due[] = []
    for (let first = this.#heap[0]; first && first.atMs <= nowMs && due.length < limit; first = this.#heap[0]) {
      due.push(first)
      this.#dropFirst()
    }
    return due
  }

  /** Drops the entries that `isCurrent` rejects. */
  sweep(isCurrent: (due: Due) => boolean): void {
    const kept = this.#heap.filter(isCurrent)
    this.#heap = kept.sort((a, b) => a.atMs - b.atMs) // a sorted array is a heap
  }

  #dropFirst(): void {
    const heap = this.#heap
    const last = heap.pop()
    if (last === undefined || heap.length === 0) return
    let at = 0
    for (;;) {
      let child = 2 * at + 1
      const [left, right] = [heap[child], heap[child + 1]]
      if (left === undefined) break
      const isRight = right !== undefined && right.atMs < left.atMs
      if (isRight) child += 1
      const smaller = isRight ? right : left
      if (smaller.atMs >= last.atMs) break
      heap[at] = smaller
      at = child
    }
    heap[at] = last
  }
}
