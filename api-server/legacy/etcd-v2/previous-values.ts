/** Restores the previous value of an event whose log record refers to it only by index. */
import type { Store } from '../../store/store.ts'
import type { Entry } from './events.ts'
import { decodeLog, filesOf, LOG, logKey, type Recorded } from './records.ts'
import type { Node } from './tree.ts'

/**
 * Returns undefined if the log no longer contains the previous value. `known` caches file nodes by their write index,
 * and is extended with those that are read.
 */
export async function resolveEventFromLog(
  store: Store,
  recorded: Recorded,
  known = new Map<number, Node>(),
): Promise<Entry | undefined> {
  const { told } = recorded
  const index = typeof told === 'string' ? undefined : told.before
  if (typeof index !== 'number') return resolveEvent(recorded, undefined)
  if (!known.has(index)) {
    const { items } = await store.list({ start: logKey(index), end: LOG.end }, { limit: 1 })
    for (const { value } of items) for (const [at, node] of filesOf(decodeLog(value).puts)) known.set(at, node)
  }
  return resolveEvent(recorded, known.get(index))
}

/** `former` is the node before the event. It is used if the record has only its index. */
export function resolveEvent(recorded: Recorded, former: Node | undefined): Entry | undefined {
  const { told } = recorded
  if (typeof told === 'string') return { ...recorded, told }
  const before = typeof told.before === 'number' ? former : told.before
  return before === undefined && told.before !== undefined ? undefined : { ...recorded, told: { ...told, before } }
}
