/** The current nodes of all projections, updated synchronously from the watch cache. */
import { createHash } from 'node:crypto'
import type { Logger } from 'pino'
import { Event } from '../../../../crds/index.ts'
import type { ApiObject, Kind } from '../../../../crds/kind/kind.ts'
import { type Entry, objectOf } from '../../../registry/entry.ts'
import { StatusError } from '../../../registry/errors.ts'
import type { Registry } from '../../../registry/registry.ts'
import { bytesOfText } from '../bytes.ts'
import type { Tree } from '../tree.ts'
import { isFault, locate, type ProjectedNode, type Projection } from './projection.ts'

export interface ProjectedKeys {
  readonly projections: readonly Projection[]
  at(key: string): Claim | undefined
  /** Every key of the projection that has an object, or a node in the tree. */
  keysOf(projection: Projection): ReadonlySet<string>
  /** Calls `onChange` with the keys of each changed object. Returns a function that unsubscribes. */
  follow(onChange: (keys: ReadonlySet<string>) => void): () => void
}

export function createProjectedKeys(
  registry: Registry,
  tree: () => Tree,
  projections: readonly Projection[],
  reportFault: ReportFault,
): ProjectedKeys {
  const listeners = new Set<(keys: ReadonlySet<string>) => void>()
  const claims = new Map(projections.map((projection) => [projection, new Claims(projection, reportFault)]))
  for (const [{ kind }, held] of claims) {
    const cache = registry.feed.cache(kind)
    for (const entry of cache.entries.from('')) held.changed(entry.key, entry)
    const deliver = ({ key, entry }: { key: string; entry: Parameters<Claims['changed']>[1] }) => {
      const keys = held.changed(key, entry)
      for (const onChange of listeners) onChange(keys)
    }
    cache.watchers.add({ deliver }, undefined)
  }
  return {
    projections,
    at: (key) => {
      for (const held of claims.values()) if (held.at(key)) return held.at(key)
      return undefined
    },
    keysOf: (projection) => new Set([...(claims.get(projection)?.keys() ?? []), ...nodesOf(tree(), projection)]),
    follow: (onChange) => {
      listeners.add(onChange)
      return () => listeners.delete(onChange)
    },
  }
}

function* nodesOf(tree: Tree, projection: Projection): Iterable<string> {
  for (const directory of projection.directories)
    for (const key of tree.get(directory)?.children?.keys() ?? [])
      if (locate([projection], key).is === 'object') yield key
}

export interface Claim {
  readonly projection: Projection
  readonly entry: Entry
  readonly object: ApiObject
  /** Key and value are byte strings. */
  readonly node: ProjectedNode
}

/** Called whenever an object that cannot be projected changes. */
export type ReportFault = (claimant: Pick<Claim, 'entry' | 'object'>, why: string) => void

/**
 * Maps each key to its object. If several objects map to one key, the oldest owns it, so that a new object cannot take
 * over a key. The others are reported and wait.
 */
export class Claims {
  readonly #projection: Projection
  readonly #reportFault: ReportFault
  /** Oldest first. */
  readonly #byKey = new Map<string, readonly Claim[]>()
  readonly #keysOf = new Map<string, readonly string[]>()

  constructor(projection: Projection, reportFault: ReportFault) {
    this.#projection = projection
    this.#reportFault = reportFault
  }

  at(key: string): Claim | undefined {
    return this.#byKey.get(key)?.[0]
  }

  keys(): Iterable<string> {
    return this.#byKey.keys()
  }

  /** Records a change of an object and returns the keys that may need a sync. */
  changed(key: string, entry: Entry | undefined): ReadonlySet<string> {
    const before = this.#keysOf.get(key) ?? []
    for (const each of before) this.#drop(each, key)
    this.#keysOf.delete(key)
    const claims = entry === undefined ? [] : this.#claimsOf(entry)
    for (const claim of claims) this.#add(claim)
    if (claims.length > 0)
      this.#keysOf.set(
        key,
        claims.map(({ node }) => node.key),
      )
    return new Set([...before, ...claims.map(({ node }) => node.key)])
  }

  #claimsOf(entry: Entry): Claim[] {
    const object = objectOf(entry)
    if (object.metadata.deletionTimestamp !== undefined) return [] // legacy clients see it as deleted
    const projected = this.#projection.toNodes(object)
    if (!isFault(projected))
      return projected.map((node) => ({ projection: this.#projection, entry, object, node: bytesOf(node) }))
    this.#reportFault({ entry, object }, projected.fault)
    return []
  }

  #add(claim: Claim): void {
    const claims = [...(this.#byKey.get(claim.node.key) ?? []), claim].sort(byAge)
    this.#byKey.set(claim.node.key, claims)
    const [first] = claims
    for (const other of claims.slice(1))
      this.#reportFault(other, `the key ${claim.node.key} is already used by ${first?.entry.name}`)
  }

  #drop(key: string, object: string): void {
    const rest = (this.#byKey.get(key) ?? []).filter(({ entry }) => entry.key !== object)
    if (rest.length > 0) this.#byKey.set(key, rest)
    else this.#byKey.delete(key)
  }
}

function bytesOf({ key, value, expires }: ProjectedNode): ProjectedNode {
  return { key: bytesOfText(key), value: bytesOfText(value), expires }
}

function byAge(a: Claim, b: Claim): number {
  const [first, second] = [ageKey(a), ageKey(b)]
  return first < second ? -1 : first > second ? 1 : 0
}

function ageKey({ object, entry }: Claim): string {
  return `${object.metadata.creationTimestamp} ${entry.key}`
}

/** At this size the set of reported errors is cleared, so reports may repeat. */
const MAX_REMEMBERED = 10_000

/** Reports each object that cannot be projected once, in the log and as an Event. */
export function createFaultReporter(registry: Registry, log: Logger): ReportFault {
  const reported = new Set<string>()
  return ({ entry, object }, reason) => {
    const why = reason.slice(0, MAX_REASON_LENGTH)
    const id = `${object.metadata.uid} ${why}`
    if (reported.has(id)) return
    if (reported.size >= MAX_REMEMBERED) reported.clear()
    reported.add(id)
    log.warn({ kind: object.kind, name: entry.name, why }, 'failed to project an object to an etcd v2 key')
    registry
      .create(Event as Kind, entry.namespace ?? 'default', eventOf(object, entry.name, why, id))
      .catch((error) => {
        // Already reported by another server or before a restart.
        if (error instanceof StatusError && error.status.code === 409) return
        log.debug({ err: error }, 'failed to record the Event for an object that cannot be projected')
      })
  }
}

const MAX_NAME_LENGTH = 200
/** The reason quotes user input, so its length must be bounded. */
const MAX_REASON_LENGTH = 500

function eventOf({ apiVersion, kind, metadata }: ApiObject, name: string, why: string, id: string): ApiObject {
  const now = `${new Date().toISOString().slice(0, 19)}Z`
  const hash = createHash('sha256').update(id).digest('hex').slice(0, 16)
  const { uid, namespace, resourceVersion } = metadata
  return {
    apiVersion: Event.apiVersion,
    kind: Event.kind,
    metadata: { name: `${name.slice(0, MAX_NAME_LENGTH)}.${hash}`, namespace: namespace ?? 'default' },
    involvedObject: { apiVersion, kind, name, uid, resourceVersion, ...(namespace !== undefined && { namespace }) },
    reason: 'NotShownInEtcdV2',
    message: `Not visible to etcd v2 clients: ${why}`,
    type: 'Warning',
    source: { component: 'flotilla-etcd-v2' },
    firstTimestamp: now,
    lastTimestamp: now,
    count: 1,
  }
}
