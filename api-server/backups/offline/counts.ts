/** Counts the objects and etcd v2 keys in a backup, which mean more to users than store keys. */
import { isRemoval } from '../../legacy/etcd-v2/events.ts'
import {
  CHECKPOINT_KEY,
  decodeCheckpoint,
  decodeHead,
  decodeLog,
  decodeNode,
  INDEX_KEY,
  LOG,
  NODES,
} from '../../legacy/etcd-v2/records.ts'
import { parentOf } from '../../legacy/etcd-v2/tree.ts'
import { LOGS_PREFIX } from '../../registry/history/records.ts'
import { KEY_RECORD } from '../../store/encryption/record.ts'
import type { KeyValue } from '../../store/store.ts'

export interface BackupCounts {
  /** Kubernetes and Flotilla objects. */
  readonly objects: number
  /** Keys of the etcd v2 API that have a value. */
  readonly v2Keys: number
  /** X-Etcd-Index; 0 where that API was never written to. */
  readonly v2Index: number
}

/** Counts items as they pass through. Call `tally` after the last one. */
export function countItems(items: Iterable<KeyValue> | AsyncIterable<KeyValue>): {
  readonly items: AsyncIterable<KeyValue>
  tally(): BackupCounts
} {
  let objects = 0
  const v2 = new V2Keys()
  async function* passing() {
    for await (const item of items) {
      if (item.key.startsWith('/r/')) objects += Number(item.key !== KEY_RECORD && !item.key.startsWith(LOGS_PREFIX))
      else v2.note(item)
      yield item
    }
  }
  return { items: passing(), tally: () => ({ objects, v2Keys: v2.count, v2Index: v2.index }) }
}

/**
 * Counts etcd v2 keys. Stored nodes lag behind the log, so newer log records take precedence. The key order
 * (checkpoint, index, log, nodes) makes one pass sufficient.
 */
class V2Keys {
  index = 0
  #checkpoint = 0
  #count = 0
  /** Keys changed since the checkpoint, and whether each has a value. */
  readonly #newer = new Map<string, boolean>()
  readonly #removed = new Set<string>()

  get count(): number {
    return this.#count + [...this.#newer.values()].filter((hasValue) => hasValue).length
  }

  note({ key, value }: KeyValue): void {
    if (key === CHECKPOINT_KEY) this.#checkpoint = decodeCheckpoint(value)
    else if (key === INDEX_KEY) this.index = decodeHead(value).index
    else if (key.startsWith(LOG.start)) this.#noteLog(value)
    else if (key.startsWith(NODES.start)) this.#noteNode(value)
  }

  #noteLog(value: Uint8Array): void {
    const { entries, puts } = decodeLog(value)
    if ((entries.at(-1)?.index ?? 0) <= this.#checkpoint) return
    for (const entry of entries) if (isRemoval(entry)) this.#remove(entry.key)
    for (const node of puts) this.#newer.set(node.key, node.value !== undefined)
  }

  #remove(key: string): void {
    this.#removed.add(key)
    for (const other of [...this.#newer.keys()]) if (other === key || isWithin(other, key)) this.#newer.delete(other)
  }

  #noteNode(value: Uint8Array): void {
    const { key, value: content } = decodeNode(value)
    if (content === undefined || this.#newer.has(key)) return
    for (let at = key; at !== '/'; at = parentOf(at)) if (this.#removed.has(at)) return
    this.#count++
  }
}

function isWithin(key: string, directory: string): boolean {
  return key.startsWith(`${directory}/`)
}
