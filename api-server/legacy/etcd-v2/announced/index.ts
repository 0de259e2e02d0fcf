/**
 * Publishes ready, annotated Pods and Units as `/services/<annotation>/<name>` = `host:port`, like CoreOS sidekick
 * units. A hidden record, updated in the same transaction, identifies the write that created each key. A key that
 * existed before or was overwritten since belongs to a client and is left alone.
 */

import { ANNOUNCE } from '../../../../crds/keys/access.ts'
import type { ApiObject, Kind } from '../../../../crds/kind/kind.ts'
import { Namespace, Pod } from '../../../../crds/kubernetes/index.ts'
import { Machine } from '../../../../crds/machine/machine.ts'
import { Unit } from '../../../../crds/unit/unit.ts'
import { type Entry, objectOf } from '../../../registry/entry.ts'
import type { Registry } from '../../../registry/registry.ts'
import { bytesOfText } from '../bytes.ts'
import { type Failure, isFailure } from '../failure.ts'
import { type Draft, decide, type Write } from '../operations.ts'
import type { ReportFault } from '../projection/projected-keys.ts'
import type { Node, NodeLookup, Tree } from '../tree.ts'
import { type Announcement, toAnnouncement } from './announcement.ts'
import { AnnounceNames } from './names.ts'

export interface AnnouncedKeys {
  /** All keys that are or were announced. */
  keys(): Iterable<string>
  /** Whether an object announces the key, regardless of who wrote it. */
  ownsKey(key: string): boolean
  isInSync(key: string): boolean
  /** Syncs the key with its object, unless a client owns it. */
  syncKey(draft: Draft, key: string, nowMs: number): Failure | undefined
  /** Calls `onChange` with keys that may need a sync. Returns a function that unsubscribes. */
  follow(onChange: (keys: Iterable<string>) => void): () => void
}

/** Outside the root that client keys can address, like users and roles. */
const RECORDS = '_announced'

export function createAnnouncedKeys(registry: Registry, tree: () => Tree, reportFault: ReportFault): AnnouncedKeys {
  const announcements = createAnnouncementIndex()
  const listeners = new Set<(keys: Iterable<string>) => void>()
  const notify = (keys: ReadonlySet<string>): void => {
    if (keys.size > 0) for (const onChange of listeners) onChange(keys)
  }
  const names = new AnnounceNames()
  const put = (kind: Pick<Kind, 'kind'>, key: string, entry: Entry | undefined) =>
    announcements.put(`${kind.kind} ${key}`, entry && read(entry, names, reportFault))
  const namespaces = registry.feed.cache(Namespace as Kind)
  for (const entry of namespaces.entries.from('')) names.put(entry.name, objectOf(entry))
  const onNamespace = (key: string, entry: Entry | undefined): void => {
    if (!names.put(key.slice(key.indexOf('/') + 1), entry && objectOf(entry))) return
    for (const pod of registry.feed.cache(Pod as Kind).entries.from('')) notify(put(Pod, pod.key, pod))
  }
  namespaces.watchers.add({ deliver: ({ key, entry }) => onNamespace(key, entry) }, undefined)
  for (const kind of [Pod, Unit] as Kind[]) {
    const cache = registry.feed.cache(kind)
    for (const entry of cache.entries.from('')) put(kind, entry.key, entry)
    cache.watchers.add({ deliver: ({ key, entry }) => notify(put(kind, key, entry)) }, undefined)
  }
  const machines = registry.feed.cache(Machine as Kind)
  machines.watchers.add(
    { deliver: ({ key }) => notify(announcements.onMachine(key.slice(key.indexOf('/') + 1))) },
    undefined,
  )
  const valueAt = (key: string): string | undefined => {
    const announced = announcements.at(key)
    const host =
      announced && ('address' in announced.at ? announced.at.address : addressOf(registry, announced.at.machine))
    return host && `${host}:${announced.port}`
  }
  return {
    keys: () => [...announcements.keys(), ...recorded(tree(), RECORDS)],
    ownsKey: announcements.has,
    isInSync: (key) => nextStep(tree(), key, valueAt(key)) === 'nothing',
    syncKey: (draft, key, nowMs) => alignKey(draft, key, valueAt(key), nowMs),
    follow: (onChange) => {
      listeners.add(onChange)
      return () => listeners.delete(onChange)
    },
  }
}

function createAnnouncementIndex() {
  const announced = new Map<string, Announcement>()
  const idsAt = new Map<string, Set<string>>()
  const remove = (id: string, { key }: Announcement): void => {
    announced.delete(id)
    const ids = idsAt.get(key)
    ids?.delete(id)
    if (ids?.size === 0) idsAt.delete(key)
  }
  return {
    keys: () => idsAt.keys(),
    has: (key: string) => idsAt.has(key),
    /** Of several objects with one key a Unit wins, then the oldest pod. All servers must choose the same one. */
    at: (key: string): Announcement | undefined => {
      const age = (id: string) => `${id.startsWith(Unit.kind) ? 0 : 1} ${announced.get(id)?.createdAt} ${id}`
      const [oldest = ''] = [...(idsAt.get(key) ?? [])].toSorted((one, other) => (age(one) < age(other) ? -1 : 1))
      return announced.get(oldest)
    },
    /** Returns the keys that may need a sync. */
    put: (id: string, now: Announcement | undefined): ReadonlySet<string> => {
      const before = announced.get(id)
      if (before) remove(id, before)
      if (now) {
        announced.set(id, now)
        idsAt.set(now.key, (idsAt.get(now.key) ?? new Set()).add(id))
      }
      return new Set([before, now].flatMap((one) => one?.key ?? []))
    },
    onMachine: (machine: string): ReadonlySet<string> =>
      new Set([...announced.values()].flatMap(({ key, at }) => ('machine' in at && at.machine === machine ? key : []))),
  }
}

function read(entry: Entry, names: AnnounceNames, reportFault: ReportFault): Announcement | undefined {
  // Avoids parsing the many objects without the annotation.
  if (!entry.bytes.includes(ANNOUNCE)) return undefined
  const object: ApiObject = objectOf(entry)
  const found = toAnnouncement(object, names)
  if (found === undefined || !('fault' in found)) return found && { ...found, key: bytesOfText(found.key) }
  reportFault({ entry, object }, found.fault)
  return undefined
}

function addressOf(registry: Registry, name: string): string | undefined {
  const entry = registry.find({ kind: Machine as Kind, namespace: undefined, name })
  const { addresses = [] } = (entry && (objectOf(entry) as unknown as Machine).status) ?? {}
  return addresses.find(({ type }) => type === 'InternalIP')?.address
}

function* recorded(tree: Tree, at: string): Iterable<string> {
  const node = tree.get(at)
  if (node?.value !== undefined) yield at.slice(RECORDS.length)
  for (const child of node?.children?.keys() ?? []) yield* recorded(tree, child)
}

type Step = 'nothing' | 'write' | 'remove' | 'forget'

/** `forget` means that a client has overwritten or deleted the key. */
function nextStep(nodes: NodeLookup, key: string, value: string | undefined): Step {
  const node = nodes.get(key)
  const record = nodes.get(RECORDS + key)
  const isOwn = record !== undefined && node !== undefined && isWrittenBy(record, node)
  if (isOwn) return value === undefined ? 'remove' : node.value === value ? 'nothing' : 'write'
  if (node === undefined && value !== undefined) return 'write'
  return record === undefined ? 'nothing' : 'forget'
}

const isWrittenBy = (record: Node, node: Node) => record.value === String(node.modified)

const WRITE = {
  dir: false,
  recursive: false,
  value: '',
  expires: undefined,
  refresh: false,
  prevValue: '',
  prevIndex: 0n,
}

function alignKey(draft: Draft, key: string, value: string | undefined, nowMs: number): Failure | undefined {
  const step = nextStep(draft, key, value)
  if (step === 'nothing') return undefined
  const undo = draft.save()
  const record = RECORDS + key
  const write = (one: Pick<Write, 'do' | 'key'> & Partial<Write>) => decide(draft, { ...WRITE, ...one }, nowMs)
  if (step === 'write') {
    const done = write({ do: 'set', key, value: value ?? '' })
    if (done !== undefined && isFailure(done)) {
      undo()
      return done
    }
    write({ do: 'set', key: record, value: String(draft.get(key)?.modified) })
    return undefined
  }
  if (step === 'remove') write({ do: 'delete', key })
  write({ do: 'delete', key: record })
  return undefined
}
