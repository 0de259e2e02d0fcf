/**
 * The storage format. `/v2/n/k<key>` holds a node (`/v2/n/h<sha256>` if the store cannot represent the key).
 * `/v2/log/<last index, 16 hex>` holds the events of one transaction. `/v2/index` is the latest index, which every
 * write compares and updates. `/v2/checkpoint` is the index up to which the nodes reflect the log. These are latin1
 * byte strings. `/v2/cluster` is the cluster ID.
 */
import { createHash } from 'node:crypto'
import { type KeyValue, prefixRange, type Revision } from '../../store/store.ts'
import { decodeBytes, encodeBytes } from './bytes.ts'
import { type Action, bodyOf, type Entry, isRemoval } from './events.ts'
import type { Node } from './tree.ts'

export const V2_RANGE = prefixRange('/v2/')
export const NODES = prefixRange('/v2/n/')
export const LOG = prefixRange('/v2/log/')
export const INDEX_KEY = '/v2/index'
export const CHECKPOINT_KEY = '/v2/checkpoint'
export const CLUSTER_KEY = '/v2/cluster'

/** etcd's own startup writes use the indexes up to this one. */
export const FIRST_INDEX = 3

const PLAIN_KEY = /^[!-~]{1,900}$/

/** Keys that are too long or have special characters are stored by hash. */
export function nodeKey(key: string): string {
  if (PLAIN_KEY.test(key)) return `/v2/n/k${key}`
  return `/v2/n/h${createHash('sha256').update(key, 'latin1').digest('hex')}`
}

export function logKey(lastIndex: number): string {
  return `/v2/log/${lastIndex.toString(16).padStart(16, '0')}`
}

/** A header line with numbers and lengths, followed by the raw key and value, so that nothing needs escaping. */
function nodeText({ key, value, created, modified, expires }: Node): string {
  const type = value === undefined ? 'd' : 'f'
  const lengths = `${key.length} ${value?.length ?? 0}`
  return `${created} ${modified} ${expires ?? '-'} ${type} ${lengths}\n${key}${value ?? ''}`
}

/** Returns the node that starts at `at`, and its end offset. */
function readNode(bytes: string, at: number): { readonly node: Node; readonly end: number } {
  const line = bytes.indexOf('\n', at)
  const [created, modified, expires, type, keyLength, valueLength] = bytes.slice(at, line).split(' ')
  const value = line + 1 + Number(keyLength)
  const end = value + Number(valueLength)
  const node: Node = {
    key: bytes.slice(line + 1, value),
    value: type === 'd' ? undefined : bytes.slice(value, end),
    created: Number(created),
    modified: Number(modified),
    expires: expires === '-' ? undefined : Number(expires),
  }
  return { node, end }
}

export function encodeNode(node: Node): Uint8Array {
  return encodeBytes(nodeText(node))
}

export function decodeNode(record: Uint8Array): Node {
  return readNode(decodeBytes(record), 0).node
}

/** The end of the log: the latest index and the total number of bytes ever logged. */
export interface Head {
  readonly index: number
  readonly loggedBytes: number
}

export const INITIAL_HEAD: Head = { index: FIRST_INDEX, loggedBytes: 0 }

export function encodeHead({ index, loggedBytes }: Head): Uint8Array {
  return encodeBytes(JSON.stringify({ i: index, b: loggedBytes }))
}

export function decodeHead(record: Uint8Array): Head {
  const { i, b } = JSON.parse(decodeBytes(record)) as { i: number; b: number }
  return { index: i, loggedBytes: b }
}

/** One transaction. */
export interface LogRecord<Former = Node> {
  /** Bytes of log written before this record. */
  readonly offset: number
  readonly entries: readonly Entry<Former>[]
  /** The nodes after the last event, excluding deleted ones. */
  readonly puts: readonly Node[]
}

/** A stored event. A number in place of the previous node is the index of the record that contains it. */
export type StoredEntry = Entry<Node | number>

/**
 * Each event is encoded as a header line, the key and a payload; the nodes follow the events. The payload is either the
 * rendered response, which begins with a brace, or the data to render it from, so that each value is logged once. That
 * data is the time, the node (unless the record contains it), and the previous node (or only its index, if a record
 * after the checkpoint contains it).
 */
const DELETED_DIR = 1
const REFRESH = 2

/**
 * Never refers to an index at or below `checkpoint`. If that is undefined, writes no references, for earlier releases.
 */
export function encodeLog({ offset, entries, puts }: LogRecord, checkpoint: number | undefined): Uint8Array {
  const files = indexFileNodes(puts)
  let text = `${offset} ${entries.length}\n`
  for (const entry of entries) {
    const { index, action, key, deletedDirectory, refresh } = entry
    const flags = (deletedDirectory ? DELETED_DIR : 0) | (refresh ? REFRESH : 0)
    const payload = checkpoint === undefined ? bodyOf(entry) : encodePayload(entry, files, checkpoint)
    text += `${index} ${action} ${flags} ${key.length} ${payload.length}\n${key}${payload}`
  }
  for (const node of puts) text += nodeText(node)
  return encodeBytes(text)
}

/** Indexes file nodes by their modification index, which identifies each value. */
export function indexFileNodes(nodes: readonly Node[]): Map<number, Node> {
  const files = new Map<number, Node>()
  for (const node of nodes) if (node.value !== undefined) files.set(node.modified, node)
  return files
}

function encodePayload({ index, payload }: Entry, files: ReadonlyMap<number, Node>, checkpoint: number): string {
  if (typeof payload === 'string') return payload
  const { node, before, atMs } = payload
  const now = node === undefined || files.has(index) ? '' : nodeText(node)
  if (before === undefined) return `${atMs}\n${now}`
  const isInLog = before.value !== undefined && before.modified > checkpoint
  return `${atMs}\n${now}${isInLog ? `${before.modified}\n` : nodeText(before)}`
}

export function decodeLog(record: Uint8Array): LogRecord<Node | number> {
  const bytes = decodeBytes(record)
  const begin = bytes.indexOf('\n')
  const [offset = 0, count = 0] = bytes.slice(0, begin).split(' ').map(Number)
  const lines: Line[] = []
  let at = begin + 1
  while (lines.length < count) {
    const { line, end } = readLine(bytes, at)
    lines.push(line)
    at = end
  }
  const puts: Node[] = []
  while (at < bytes.length) {
    const { node, end } = readNode(bytes, at)
    puts.push(node)
    at = end
  }
  const files = indexFileNodes(puts)
  return { offset, entries: lines.map((line) => decodePayload(line, files)), puts }
}

/** Reads the last index and the log offset without decoding the whole record. */
export function readLogPosition({ key, value }: Pick<KeyValue, 'key' | 'value'>): Head {
  const offset = decodeBytes(value.subarray(0, MAX_NUMBER_CHARS))
  return { index: Number.parseInt(key.slice(LOG.start.length), 16), loggedBytes: Number.parseInt(offset, 10) }
}

const MAX_NUMBER_CHARS = 16

type Line = Entry & { readonly payload: string }

function readLine(bytes: string, at: number): { line: Line; end: number } {
  const begin = bytes.indexOf('\n', at) + 1
  const [index, action, flags, keyLength, payloadLength] = bytes.slice(at, begin - 1).split(' ')
  const payloadAt = begin + Number(keyLength)
  const end = payloadAt + Number(payloadLength)
  const line: Line = {
    index: Number(index),
    action: action as Action,
    key: bytes.slice(begin, payloadAt),
    deletedDirectory: (Number(flags) & DELETED_DIR) !== 0,
    refresh: (Number(flags) & REFRESH) !== 0,
    payload: bytes.slice(payloadAt, end),
  }
  return { line, end }
}

/** `files` holds the file nodes of the record so far, and is extended with this event's. */
function decodePayload(line: Line, files: Map<number, Node>): StoredEntry {
  const { index, payload: text } = line
  if (text.startsWith('{')) return line
  const begin = text.indexOf('\n') + 1
  const atMs = Number(text.slice(0, begin))
  if (isRemoval(line))
    return { ...line, payload: { node: undefined, before: decodePreviousNode(text, begin, files), atMs } }
  const own = files.get(index)
  const { node, end } = own ? { node: own, end: begin } : readNode(text, begin)
  files.set(index, node)
  return {
    ...line,
    payload: { node, before: end < text.length ? decodePreviousNode(text, end, files) : undefined, atMs },
  }
}

function decodePreviousNode(text: string, at: number, files: ReadonlyMap<number, Node>): Node | number {
  const line = text.slice(at, text.indexOf('\n', at))
  return line.includes(' ') ? readNode(text, at).node : (files.get(Number(line)) ?? Number(line))
}

/** This server's view of `/v2/checkpoint`. `loggedBytes` is the log size that it had seen at that time. */
export interface Checkpoint extends Head {
  readonly revision: Revision
}

/** The stored nodes reflect the log up to `index`. Later changes are only in the log. */
export function encodeCheckpoint(index: number): Uint8Array {
  return encodeBytes(String(index))
}

export function decodeCheckpoint(record: Uint8Array): number {
  return Number(decodeBytes(record))
}
