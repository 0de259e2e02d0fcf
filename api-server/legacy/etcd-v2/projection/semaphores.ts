/**
 * Maps locksmith's semaphores to the reboot locks of UpdatePolicies. Unlike in a projection, a key without a policy is
 * an ordinary key, and writing a key never creates or deletes a policy.
 *
 * A new policy adopts the holders of the existing semaphore. A hidden record, written in the same transaction,
 * identifies the policy that has done so.
 */

import { type Identity, machineOf } from '../../../../crds/access/identity.ts'
import type { ApiObject, Kind } from '../../../../crds/kind/kind.ts'
import { Machine } from '../../../../crds/machine/machine.ts'
import { UpdatePolicy } from '../../../../crds/update-policy/update-policy.ts'
import { rebootLocksOf } from '../../../../lib/domain/update/reboot-locks.ts'
import type { Authorizer } from '../../../auth/rbac/authorizer.ts'
import { isDeleting } from '../../../registry/deletion.ts'
import { objectOf } from '../../../registry/entry.ts'
import { updatedBy } from '../../../registry/managed-fields/ownership.ts'
import { type PreparedWrite, prepareWrite } from '../../../registry/prepared-write.ts'
import type { ObjectLocation, Registry } from '../../../registry/registry.ts'
import { bytesOfText } from '../bytes.ts'
import { type Failure, failure, isFailure } from '../failure.ts'
import {
  addsHolder,
  adoptHolders,
  changesOnlyOwnLock,
  containsSemaphores,
  isSemaphore,
  matchesPolicyLocks,
  mayAffectSemaphore,
  policyAfter,
  policyAt,
  semaphoresOf,
  semaphoreText,
} from '../locksmith-semaphore.ts'
import { type Draft, decide, type Write } from '../operations.ts'
import { admitLocks } from '../reboot-lock-rules.ts'
import type { NodeLookup, Tree } from '../tree.ts'
import {
  catchStatusError,
  type DecisionContext,
  encodeFailure,
  type Task,
  textOf,
  type Verdict,
  WRITE_DEFAULTS,
} from './decision.ts'

const POLICY = UpdatePolicy as Kind
const OWNERSHIP = updatedBy({ manager: 'etcd-v2' })
/** Outside the root that client keys can address, like users and roles. */
const RECORDS = '_turns'
/** The permission to change any holder and the number of locks. */
const MANAGE_LOCKS = { verb: 'update', group: 'flotilla.dev', resource: 'updatepolicies', subresource: 'status' }

/** The policy behind a semaphore. */
interface SemaphorePolicy {
  readonly place: ObjectLocation
  readonly policy: Readonly<UpdatePolicy>
}

export class Semaphores {
  readonly #registry: Registry
  readonly #authorizer: Authorizer
  readonly #tree: () => Tree

  constructor(registry: Registry, authorizer: Authorizer, tree: () => Tree) {
    this.#registry = registry
    this.#authorizer = authorizer
    this.#tree = tree
  }

  /** All semaphore keys that have a policy. */
  keys(): string[] {
    return [...this.#registry.feed.cache(POLICY).entries.from('')].flatMap(({ name }) => semaphoresOf(name))
  }

  ownsKey(key: string): boolean {
    return isSemaphore(key)
  }

  isInSync(key: string): boolean {
    const target = this.#findPolicy(key)
    return target === undefined || isInSync(this.#tree(), key, target)
  }

  /** Calls `onChange` with keys that may need a sync. Returns a function that unsubscribes. */
  follow(onChange: (keys: Iterable<string>) => void): () => void {
    const deliver = ({ key }: { key: string }) => onChange(semaphoresOf(key.slice(key.indexOf('/') + 1)))
    return this.#registry.feed.cache(POLICY).watchers.add({ deliver }, undefined)
  }

  /** Prevents a machine from deleting, or setting a TTL on, a directory of semaphores. */
  checkDirectoryWrite(draft: Draft, task: Task, { identity }: DecisionContext): Failure | undefined {
    if (task.do === 'align' || !mayAffectSemaphore(task.key)) return undefined
    const machine = this.#boundMachine(identity)
    const takesAll = (hasExpiry(task) || task.do === 'delete') && containsSemaphores(draft, task.key)
    return machine !== undefined && takesAll ? ownLockOnlyError(machine) : undefined
  }

  /** Applies etcd's semantics to the semaphore and adds the corresponding policy write. */
  decide(draft: Draft, task: Task, context: DecisionContext): Verdict {
    const { key } = task
    const target = this.#findPolicy(key)
    if (target && !context.batch.reserve([key])) return 'later'
    const undo = draft.save()
    const now = new Date(context.nowMs)
    const policy = target && syncSemaphore(draft, key, target, now)
    const before = draft.get(key)?.value
    // Decide first, so that a client that lost a race gets a compare failure and retries.
    const verdict = task.do === 'align' ? 'nothing' : (decide(draft, task, context.nowMs) ?? 'nothing')
    const isChange = typeof verdict !== 'string' && !isFailure(verdict)
    const refused = isChange ? this.#checkLockChange(draft, task, before, context.identity) : undefined
    const written =
      refused ??
      (target && policy
        ? this.#preparePolicyWrite(draft, key, { ...target, policy }, isChange, now, context.identity)
        : NOTHING)
    if (!isFailure(written) && context.batch.add(written)) return verdict
    undo()
    return isFailure(written) ? written : 'later'
  }

  #findPolicy(key: string): SemaphorePolicy | undefined {
    const name = policyAt(key)
    if (name === undefined) return undefined
    const place = { kind: POLICY, namespace: undefined, name }
    const entry = this.#registry.find(place)
    // Legacy clients see a terminating policy as deleted.
    if (entry === undefined || isDeleting(entry)) return undefined
    return { place, policy: objectOf(entry) as unknown as UpdatePolicy }
  }

  /** The requesting machine, unless it may change all locks. */
  #boundMachine(identity: Identity | undefined): string | undefined {
    const machine = identity && machineOf(identity)
    return machine === undefined || this.#authorizer.decide(identity as Identity, MANAGE_LOCKS).allowed
      ? undefined
      : machine
  }

  #checkLockChange(draft: Draft, task: Task, before: string | undefined, identity: Identity | undefined) {
    const machine = this.#boundMachine(identity)
    if (machine === undefined) return undefined
    const entry = this.#registry.find({ kind: Machine as Kind, namespace: undefined, name: machine })
    const own = entry && (objectOf(entry) as unknown as Machine).status?.machineID
    return !hasExpiry(task) && changesOnlyOwnLock(own, before, draft.get(task.key)?.value)
      ? undefined
      : ownLockOnlyError(machine)
  }

  #preparePolicyWrite(
    draft: Draft,
    key: string,
    { place, policy }: SemaphorePolicy,
    isChange: boolean,
    now: Date,
    author: Identity | undefined,
  ): PreparedWrite | Failure {
    const node = draft.get(key)
    const next = isChange ? policyAfter(policy, textOf(node?.value ?? ''), now) : policy
    if (node?.expires !== undefined || node?.value === undefined)
      return failure(
        209,
        `this key holds the reboot locks of UpdatePolicy ${place.name}; acquire or release a lock, or delete the policy`,
      )
    if (next === undefined) return failure(209, 'the value must be {"semaphore":FREE,"max":ALL,"holders":[…]}')
    const locks = addsHolder(policy, next)
      ? admitLocks(this.#registry, { ...policy, spec: next.spec }, rebootLocksOf(next), now)
      : undefined
    // locksmith treats this as a lost race and retries later.
    if (typeof locks === 'string')
      return encodeFailure(failure(101, `[UpdatePolicy ${place.name} is not granting reboot locks: ${locks}]`))
    const object = structuredClone(
      locks ? { ...next, status: { ...next.status, ...locks } } : next,
    ) as unknown as ApiObject
    const written = catchStatusError(() =>
      prepareWrite(this.#registry, place, object, OWNERSHIP, { author, client: 'etcd-v2' }),
    )
    return isFailure(written) ? encodeFailure(written) : written
  }
}

const NOTHING: PreparedWrite = { compare: [], operations: [] }

const hasExpiry = (task: Task): boolean => 'expires' in task && task.expires !== undefined

function ownLockOnlyError(machine: string): Failure {
  return failure(110, `machine ${bytesOfText(machine)} may only acquire and release its own reboot lock`)
}

const hasTakenOver = (nodes: NodeLookup, key: string, { policy }: SemaphorePolicy): boolean =>
  nodes.get(RECORDS + key)?.value === policy.metadata.uid

const matchesPolicy = (nodes: NodeLookup, key: string, policy: Readonly<UpdatePolicy>): boolean => {
  const node = nodes.get(key)
  return node?.value !== undefined && node.expires === undefined && matchesPolicyLocks(policy, textOf(node.value))
}

const isInSync = (nodes: NodeLookup, key: string, target: SemaphorePolicy): boolean =>
  hasTakenOver(nodes, key, target) && matchesPolicy(nodes, key, target.policy)

/** Syncs the key with the policy, and returns the policy including the adopted holders. */
function syncSemaphore(draft: Draft, key: string, target: SemaphorePolicy, now: Date): Readonly<UpdatePolicy> {
  const node = draft.get(key)
  const write = (one: Pick<Write, 'do' | 'key'> & Partial<Write>) =>
    decide(draft, { ...WRITE_DEFAULTS, expires: undefined, ...one }, now.getTime())
  const isNew = !hasTakenOver(draft, key, target)
  const policy = isNew ? adoptHolders(target.policy, textOf(node?.value ?? ''), now) : target.policy
  if (node && node.value === undefined) write({ do: 'delete', key, recursive: true })
  // An update keeps the creation index.
  if (!matchesPolicy(draft, key, policy))
    write({ do: draft.get(key) ? 'update' : 'create', key, value: bytesOfText(semaphoreText(policy)) })
  if (isNew) write({ do: 'set', key: RECORDS + key, value: policy.metadata.uid ?? '' })
  return policy
}
