/**
 * Converts between reboot locks and locksmith's semaphores, such as `{"semaphore":1,"max":1,"holders":[]}` (free locks,
 * total locks and holders). Group G maps to the UpdatePolicy G, and the unnamed group to `default`. Without that
 * policy, the semaphore is an ordinary key. In both cases a machine may only acquire and release its own lock. Pure.
 */
import { isDeepStrictEqual } from 'node:util'
import type { UpdatePolicy } from '../../../crds/update-policy/update-policy.ts'
import { maxRebootLocks, rebootLocksOf } from '../../../lib/domain/update/reboot-locks.ts'
import type { Draft } from './operations.ts'
import { isBelow } from './tree.ts'

const LOCK = '/coreos.com/updateengine/rebootlock'
const SEMAPHORE = new RegExp(`^${LOCK}/(?:groups/([^/]+)/)?semaphore$`)
const DEFAULT = 'default'

export const isSemaphore = (key: string): boolean => SEMAPHORE.test(key)

/** The name of the UpdatePolicy that a semaphore key maps to. */
export const policyAt = (key: string): string | undefined =>
  isSemaphore(key) ? (SEMAPHORE.exec(key)?.[1] ?? DEFAULT) : undefined

export function semaphoresOf(policy: string): string[] {
  const ofGroup = `${LOCK}/groups/${policy}/semaphore`
  return policy === DEFAULT ? [`${LOCK}/semaphore`, ofGroup] : [ofGroup]
}

/** Whether a write on `key` may change a semaphore. */
export function mayAffectSemaphore(key: string): boolean {
  return key === LOCK || isBelow(key, LOCK) || isBelow(LOCK, key)
}

/** Whether deleting `key`, which is not itself a semaphore, would delete semaphores. */
export function containsSemaphores(draft: Draft, key: string): boolean {
  return draft.hasChildren(isBelow(key, LOCK) ? key : LOCK)
}

interface Semaphore {
  readonly max: number
  readonly holders: readonly string[]
}

/** Returns undefined if the value is not locksmith's JSON or its numbers are inconsistent. */
function parse(value: string | undefined): Semaphore | undefined {
  try {
    const { semaphore, max, holders } = JSON.parse(value ?? '') as Record<string, unknown>
    const held: unknown = holders ?? []
    if (typeof max !== 'number' || !Array.isArray(held) || semaphore !== max - held.length) return undefined
    return new Set(held).size === held.length ? { max, holders: held.map(String) } : undefined
  } catch {
    return undefined
  }
}

/** locksmith's default for a missing semaphore. */
const NEW: Semaphore = { max: 1, holders: [] }

/** Whether the only change is that `own` released its lock or acquired a free one. */
export function changesOnlyOwnLock(
  own: string | undefined,
  before: string | undefined,
  after: string | undefined,
): boolean {
  if (before === after) return true
  const [was, is] = [before === undefined ? NEW : parse(before), parse(after)]
  if (was === undefined || is === undefined) return false
  const others = ({ holders }: Semaphore) => JSON.stringify(holders.filter((holder) => holder !== own).sort())
  const isWithin = is.holders.length <= Math.max(was.holders.length, is.max)
  return isWithin && was.max === is.max && others(was) === others(is)
}

/** The policy's locks as locksmith's JSON. */
export function semaphoreText(policy: Readonly<UpdatePolicy>): string {
  const [max, { holders }] = [maxRebootLocks(policy), rebootLocksOf(policy)]
  return JSON.stringify({ semaphore: max - holders.length, max, holders })
}

/** Whether `value` is equivalent to the policy's locks, ignoring order. */
export function matchesPolicyLocks(policy: Readonly<UpdatePolicy>, value: string | undefined): boolean {
  const parsed = parse(value)
  return (
    parsed?.max === maxRebootLocks(policy) &&
    isDeepStrictEqual(parsed.holders.toSorted(), rebootLocksOf(policy).holders)
  )
}

/** The policy with the holders of the ordinary semaphore that it replaces. */
export function adoptHolders(
  policy: Readonly<UpdatePolicy>,
  value: string | undefined,
  now: Date,
): Readonly<UpdatePolicy> {
  return withHolders(policy, [...rebootLocksOf(policy).holders, ...(parse(value)?.holders ?? [])], now)
}

/** The policy after a write of its semaphore, or undefined if the value is invalid. */
export function policyAfter(
  policy: Readonly<UpdatePolicy>,
  value: string | undefined,
  now: Date,
): Readonly<UpdatePolicy> | undefined {
  const parsed = parse(value)
  if (parsed === undefined) return undefined
  const next = withHolders(policy, parsed.holders, now)
  return parsed.max === maxRebootLocks(policy) ? next : { ...next, spec: { ...next.spec, maxUnavailable: parsed.max } }
}

/** Whether the change adds a holder. */
export function addsHolder(before: Readonly<UpdatePolicy>, after: Readonly<UpdatePolicy>): boolean {
  const holders = new Set(rebootLocksOf(before).holders)
  return rebootLocksOf(after).holders.some((holder) => !holders.has(holder))
}

function withHolders(policy: Readonly<UpdatePolicy>, wanted: readonly string[], now: Date): Readonly<UpdatePolicy> {
  const before = rebootLocksOf(policy)
  const holders = [...new Set(wanted)].toSorted()
  if (isDeepStrictEqual(holders, before.holders)) return policy
  const [current, previous] = [new Set(holders), new Set(before.holders)]
  const known = before.grants.filter(({ holder }) => current.has(holder))
  const added = holders.filter((holder) => !previous.has(holder))
  const grants = [...known, ...added.map((holder) => ({ holder, grantedAt: now.toISOString() }))]
  return { ...policy, status: { ...policy.status, holders, grants } }
}
