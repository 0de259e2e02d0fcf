/**
 * Decides writes of projected keys. Each decision syncs the key with its object, applies etcd's semantics, and adds the
 * corresponding object write. Everything is committed in one transaction that compares `/v2/index` and every object
 * that was read. Node and object therefore stay consistent across concurrent writers and crashes, and each API reports
 * a change exactly once.
 */
import { isDeepStrictEqual } from 'node:util'
import { type Identity, machineOf } from '../../../../crds/access/identity.ts'
import type { ApiObject, Kind } from '../../../../crds/kind/kind.ts'
import { recordAt } from '../../../../crds/kind/record.ts'
import {
  type ConditionSubject,
  forbiddenMessage,
  isTransitionAllowed,
  meetsCondition,
} from '../../../auth/authorize.ts'
import type { Authorizer } from '../../../auth/rbac/authorizer.ts'
import { storeKey } from '../../../registry/entry.ts'
import { updatedBy } from '../../../registry/managed-fields/ownership.ts'
import { type PreparedWrite, prepareDelete, prepareWrite } from '../../../registry/prepared-write.ts'
import type { ObjectLocation, Registry } from '../../../registry/registry.ts'
import type { Origin } from '../../../registry/writes.ts'
import type { AnnouncedKeys } from '../announced/index.ts'
import { bytesOfText } from '../bytes.ts'
import { type Failure, failure, isFailure } from '../failure.ts'
import { mayAffectSemaphore } from '../locksmith-semaphore.ts'
import { type Draft, decide, type Expiry, type Write } from '../operations.ts'
import type { Replica } from '../replica.ts'
import { isBelow, type Node } from '../tree.ts'
import {
  catchStatusError,
  type DecisionContext,
  encodeFailure,
  MAX_KEYS,
  type Task,
  textOf,
  type Verdict,
  WRITE_DEFAULTS,
} from './decision.ts'
import type { Claim, ProjectedKeys } from './projected-keys.ts'
import { locate, mayAffectProjection, type Projection } from './projection.ts'
import type { Semaphores } from './semaphores.ts'

interface ProjectorDeps {
  readonly registry: Registry
  readonly authorizer: Authorizer
  readonly replica: Replica
  readonly projectedKeys: ProjectedKeys
  readonly announced: AnnouncedKeys
  readonly semaphores: Semaphores
}

const OWNERSHIP = updatedBy({ manager: 'etcd-v2' })
const MAX_CATCH_UP_ATTEMPTS = 50
const MAX_NAMES = 10

export class Projector {
  readonly #deps: ProjectorDeps

  constructor(deps: ProjectorDeps) {
    this.#deps = deps
  }

  /** Whether this projector handles writes of the key. */
  ownsKey(key: string): boolean {
    return mayAffectProjection(this.#deps.projectedKeys.projections, key) || mayAffectSemaphore(key)
  }

  handles({ do: what, key }: Task): boolean {
    return what === 'align' || this.ownsKey(key)
  }

  /**
   * Resolves when the watch cache has caught up with the tree. Decide in the same tick, because a tree that is ahead
   * would treat newly created objects as deleted. Rejects if continuous writes prevent catching up.
   */
  async waitForCache(): Promise<void> {
    const { registry, replica } = this.#deps
    for (let attempt = 0; attempt < MAX_CATCH_UP_ATTEMPTS; attempt++) {
      const before = replica.indexRevision
      await registry.cacheSync.ensure()
      if (before === replica.indexRevision) return
    }
    throw new Error('other servers write faster than this one can catch up')
  }

  decide(draft: Draft, task: Task, context: DecisionContext): Verdict {
    const { semaphores } = this.#deps
    if (semaphores.ownsKey(task.key)) return semaphores.decide(draft, task, context)
    return semaphores.checkDirectoryWrite(draft, task, context) ?? this.#decide(draft, task, context)
  }

  #decide(draft: Draft, task: Task, context: DecisionContext): Verdict {
    const { projections } = this.#deps.projectedKeys
    const key = task.do === 'create-in-order' ? `${task.key}/${draft.index + 1}` : task.key
    const location = locate(projections, key)
    if (location.is === 'object') return this.#decideObject(draft, task, context, location.projection)
    if (task.do === 'align') return this.#deps.announced.syncKey(draft, key, context.nowMs) ?? 'nothing'
    if (location.is === 'above') return this.#decideAbove(draft, task, context, location.projections)
    const isRemoval = task.do === 'expire' || task.do === 'delete' || task.do === 'delete-if'
    if (location.is === 'refused' && !isRemoval) return encodeFailure(location.why)
    return decide(draft, task, context.nowMs) ?? 'nothing'
  }

  #decideObject(draft: Draft, task: Task, context: DecisionContext, projection: Projection): Verdict {
    const { key } = task
    if (!context.batch.reserve([key])) return 'later'
    const failed = this.#syncKey(draft, key, context)
    if (failed !== undefined) return failed
    if (task.do === 'align') return 'nothing'
    const claim = this.#deps.projectedKeys.at(key)
    const refused = this.#authorize(context, verbOf(task, claim), projection, claim)
    if (refused) return refused
    return this.#applyAtomically(draft, task, context, () =>
      this.#objectWrite(projection, claim, draft.get(key) ?? key, context),
    )
  }

  #decideAbove(
    draft: Draft,
    task: Write | Expiry,
    context: DecisionContext,
    projections: readonly Projection[],
  ): Verdict {
    const { key } = task
    if (task.do !== 'expire' && task.do !== 'delete' && task.do !== 'delete-if') {
      if (task.expires !== undefined) return failure(209, 'a directory of objects cannot have a time to live')
      const createsFile = (task.do === 'set' || task.do === 'create') && !task.dir
      return createsFile && draft.get(key) === undefined
        ? failure(102, key)
        : (decide(draft, task, context.nowMs) ?? 'nothing')
    }
    const keys = projections
      .flatMap((each) => [...this.#deps.projectedKeys.keysOf(each)])
      .filter((each) => isBelow(each, key))
    if (keys.length > MAX_KEYS)
      return failure(108, `${key} holds ${keys.length} objects; at most ${MAX_KEYS} can be deleted at once`)
    if (context.batch.hasReservedKeyBelow(key) || !context.batch.reserve(keys)) return 'later'
    for (const each of keys) this.#syncKey(draft, each, context)
    const claims = keys.flatMap((each) => this.#deps.projectedKeys.at(each) ?? [])
    for (const claim of claims) {
      const refused = this.#authorize(context, 'delete', claim.projection, claim)
      if (refused) return refused
    }
    return this.#applyAtomically(draft, task, context, () => this.#removeAll(claims))
  }

  /** Applies both the node change and the object write, or neither. */
  #applyAtomically(
    draft: Draft,
    task: Write | Expiry,
    context: DecisionContext,
    write: () => PreparedWrite | Failure,
  ): Verdict {
    const undo = draft.save()
    const done = decide(draft, task, context.nowMs)
    if (done === undefined) return 'nothing'
    if (isFailure(done)) return done
    const written = catchStatusError(write)
    if (!isFailure(written) && context.batch.add(written)) return done
    undo()
    return isFailure(written) ? encodeFailure(written) : 'later'
  }

  #syncKey(draft: Draft, key: string, { batch, nowMs }: DecisionContext): Failure | undefined {
    const claim = this.#deps.projectedKeys.at(key)
    const failed = alignNode(draft, key, claim, nowMs)
    if (failed === 'aligned') return undefined
    if (claim) batch.add({ compare: [{ key: keyOf(placeOf(claim)), modified: claim.entry.version }], operations: [] })
    return failed
  }

  #authorize(
    { identity }: DecisionContext,
    verb: ObjectVerb,
    { kind }: Projection,
    claim: Claim | undefined,
  ): Failure | undefined {
    if (identity === undefined) return undefined
    return checkPermission(this.#deps.authorizer, identity, {
      verb,
      kind,
      name: claim?.entry.name,
      object: claim?.object,
    })
  }

  #objectWrite(
    projection: Projection,
    claim: Claim | undefined,
    /** Only the key, if the node was deleted. */
    node: Node | string,
    { identity }: DecisionContext,
  ): PreparedWrite | Failure {
    const { registry, projectedKeys, authorizer } = this.#deps
    if (typeof node === 'string')
      return claim ? prepareDelete(registry, placeOf(claim), originOf(claim.object, identity)) : failure(100, node)
    const { key, value, expires } = node
    if (value === undefined) return failure(102, key)
    const nameAt = (other: string) => projectedKeys.at(other)?.entry.name
    const desired = projection.toObject({ key: textOf(key), value: textOf(value), expires }, claim?.object, nameAt)
    if (isFailure(desired)) return desired
    const machine = claim || !identity ? undefined : machineOf(identity)
    const next = machine === undefined ? desired : projection.assignToMachine(desired, machine)
    const place = claim ? placeOf(claim) : this.#findFreeName(projection, next)
    if (place === undefined) return failure(105, key)
    const wanted = { verb: claim ? 'update' : 'create', ...place, object: claim?.object ?? next, next } as const
    const refused = identity && checkPermission(authorizer, identity, wanted)
    if (refused) return refused
    const copy = structuredClone(next)
    const named = { ...copy, metadata: { ...copy.metadata, name: place.name } }
    return prepareWrite(registry, place, named, OWNERSHIP, originOf(next, identity))
  }

  /** The proposed name may be taken by an object that has a different key, or none. */
  #findFreeName({ kind }: Projection, { metadata }: ApiObject): ObjectLocation | undefined {
    for (let n = 1; n <= MAX_NAMES; n++) {
      const place = { kind, namespace: metadata.namespace, name: n === 1 ? metadata.name : `${metadata.name}-${n}` }
      if (this.#deps.registry.find(place) === undefined) return place
    }
    return undefined
  }

  /** An object may hold several keys. */
  #removeAll(claims: readonly Claim[]): PreparedWrite {
    const places = new Map(claims.map((claim) => [keyOf(placeOf(claim)), placeOf(claim)]))
    const writes = [...places.values()].map((place) => prepareDelete(this.#deps.registry, place))
    return {
      compare: writes.flatMap(({ compare }) => compare),
      operations: writes.flatMap(({ operations }) => operations),
      history: {
        compare: writes.flatMap(({ history }) => history?.compare ?? []),
        operations: writes.flatMap(({ history }) => history?.operations ?? []),
      },
    }
  }
}

/** flannel writes and renews the leases, so only the network's configuration has an author in the history. */
function originOf(subnet: ApiObject, author: Identity | undefined): Origin {
  return recordAt(subnet, 'spec')?.parent === undefined ? { author, client: 'etcd-v2' } : {}
}

function verbOf(task: Write | Expiry, claim: Claim | undefined): ObjectVerb {
  if (task.do === 'expire' || task.do === 'delete' || task.do === 'delete-if') return 'delete'
  return task.do === 'create' || (task.do === 'set' && claim === undefined) ? 'create' : 'update'
}

function placeOf({ projection, entry }: Claim): ObjectLocation {
  return { kind: projection.kind, namespace: entry.namespace, name: entry.name }
}

function keyOf({ kind, namespace, name }: ObjectLocation): string {
  return storeKey(kind, namespace, name)
}

/** Caches values that are known to be equivalent to their object. */
const equivalentValues = new WeakMap<Claim, string>()

/** A value written by a client is kept as long as it is equivalent to the object. */
export function isInSync(node: Node | undefined, claim: Claim | undefined): boolean {
  if (claim === undefined || node === undefined) return claim === undefined && node === undefined
  const { projection, object, node: shown } = claim
  if (node.value === undefined || node.expires !== shown.expires) return false
  if (node.value === shown.value || node.value === equivalentValues.get(claim)) return true
  const value = Buffer.from(node.value, 'latin1').toString('utf8')
  const desired = projection.toObject({ key: node.key, value, expires: node.expires }, object, () => undefined)
  if (!isDeepStrictEqual(desired, object)) return false
  equivalentValues.set(claim, node.value)
  return true
}

/**
 * Syncs a node with its object, which produces at most one event. Returns a failure if a parent of the key is not a
 * directory.
 */
function alignNode(
  draft: Draft,
  key: string,
  claim: Claim | undefined,
  nowMs: number,
): Failure | 'aligned' | undefined {
  const node = draft.get(key)
  if (isInSync(node, claim)) return 'aligned'
  const isObsolete = node !== undefined && (claim === undefined || node.value === undefined)
  if (isObsolete)
    apply(draft, { ...WRITE_DEFAULTS, do: 'delete', key, dir: true, recursive: true, expires: undefined }, nowMs)
  if (claim === undefined) return undefined
  const { value, expires } = claim.node
  // An update keeps the creation index, because it is still the same object.
  const verb = draft.get(key) === undefined ? 'create' : 'update'
  return apply(draft, { ...WRITE_DEFAULTS, do: verb, key, value, expires }, nowMs)
}

function apply(draft: Draft, write: Write, nowMs: number): Failure | undefined {
  const done = decide(draft, write, nowMs)
  return done !== undefined && isFailure(done) ? done : undefined
}

export type ObjectVerb = 'get' | 'list' | 'watch' | 'create' | 'update' | 'delete'

interface PermissionRequest {
  readonly verb: ObjectVerb
  readonly kind: Kind
  /** The object's name, if the request concerns a single object. */
  readonly name?: string | undefined
  /** Omitted while the object does not exist. Conditions on it are checked once the new object is known. */
  readonly object?: ConditionSubject | undefined
  readonly next?: ConditionSubject
}

/**
 * Access to a projected key requires the RBAC permission for its object. Returns undefined if allowed, and otherwise
 * etcd's error with the RBAC message as its cause.
 */
export function checkPermission(
  authorizer: Authorizer,
  identity: Identity,
  wanted: PermissionRequest,
): Failure | undefined {
  const { verb, kind, name, object, next = object } = wanted
  const attempt = { verb, group: kind.group, resource: kind.plural, name }
  const decision = authorizer.decide(identity, attempt)
  if (!decision.allowed) return failure(110, bytesOfText(decision.reason))
  const { condition } = decision
  if (condition === undefined || object === undefined || next === undefined) return undefined
  if (meetsCondition(identity, condition, object) && isTransitionAllowed(identity, condition, object, next))
    return undefined
  return failure(110, bytesOfText(forbiddenMessage(identity, attempt)))
}
