/**
 * Whose turn it is to reboot, as locksmith's semaphores say it: `{"semaphore":1,"max":1,"holders":[]}`, the free turns, all there
 * are, and who has one. The semaphore of group G is the UpdatePolicy G, that of no group `default`; as long as there is none
 * it is a plain key. Through either a machine takes and gives back its own turn alone: neither another's nor how many there
 * are. Pure.
 */
import { isDeepStrictEqual } from 'node:util'
import type { UpdatePolicy } from '../../../crds/update-policy.ts'
import { mostTurns, turnsOf } from '../../../crds/update-turns.ts'
import type { Draft } from './operations.ts'
import { isBelow } from './tree.ts'

const LOCK = '/coreos.com/updateengine/rebootlock'
const SEMAPHORE = new RegExp(`^${LOCK}/(?:groups/([^/]+)/)?semaphore$`)
const DEFAULT = 'default'

export const isSemaphore = (key: string): boolean => SEMAPHORE.test(key)

/** The UpdatePolicy whose turns the semaphore shows, if there is one. */
export const policyAt = (key: string): string | undefined =>
  isSemaphore(key) ? (SEMAPHORE.exec(key)?.[1] ?? DEFAULT) : undefined

export function semaphoresOf(policy: string): string[] {
  const ofGroup = `${LOCK}/groups/${policy}/semaphore`
  return policy === DEFAULT ? [`${LOCK}/semaphore`, ofGroup] : [ofGroup]
}

/** Whether a write on `key` may change a semaphore. */
export function isNearTurns(key: string): boolean {
  return key === LOCK || isBelow(key, LOCK) || isBelow(LOCK, key)
}

/** Whether semaphores go with `key`, which is none itself. */
export function holdsTurns(draft: Draft, key: string): boolean {
  return draft.hasChildren(isBelow(key, LOCK) ? key : LOCK)
}

interface Semaphore {
  readonly max: number
  readonly holders: readonly string[]
}

/** locksmith's own JSON; undefined where it is none, or where its numbers contradict each other. */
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

/** What locksmith makes of a semaphore that is not there. */
const NEW: Semaphore = { max: 1, holders: [] }

/** Whether `after` differs from `before` in nothing but the turn of `own`, which was free where it is taken. */
export function isOwnTurn(own: string | undefined, before: string | undefined, after: string | undefined): boolean {
  if (before === after) return true
  const [was, is] = [before === undefined ? NEW : parse(before), parse(after)]
  if (was === undefined || is === undefined) return false
  const others = ({ holders }: Semaphore) => JSON.stringify(holders.filter((holder) => holder !== own).sort())
  const isWithin = is.holders.length <= Math.max(was.holders.length, is.max)
  return isWithin && was.max === is.max && others(was) === others(is)
}

/** The policy's turns in locksmith's words. */
export function semaphoreText(policy: Readonly<UpdatePolicy>): string {
  const [max, { holders }] = [mostTurns(policy), turnsOf(policy)]
  return JSON.stringify({ semaphore: max - holders.length, max, holders })
}

/** Whether `value` says what the policy does, in whatever order. */
export function saysTurnsOf(policy: Readonly<UpdatePolicy>, value: string | undefined): boolean {
  const said = parse(value)
  return said?.max === mostTurns(policy) && isDeepStrictEqual(said.holders.toSorted(), turnsOf(policy).holders)
}

/** The policy with the holders of the plain semaphore that it takes the place of. */
export function takenOver(
  policy: Readonly<UpdatePolicy>,
  value: string | undefined,
  now: Date,
): Readonly<UpdatePolicy> {
  return withHolders(policy, [...turnsOf(policy).holders, ...(parse(value)?.holders ?? [])], now)
}

/** The policy as a written semaphore means it; undefined where that is none. */
export function policyAfter(
  policy: Readonly<UpdatePolicy>,
  value: string | undefined,
  now: Date,
): Readonly<UpdatePolicy> | undefined {
  const said = parse(value)
  if (said === undefined) return undefined
  const next = withHolders(policy, said.holders, now)
  return said.max === mostTurns(policy) ? next : { ...next, spec: { ...next.spec, maxUnavailable: said.max } }
}

/** Whether somebody has a turn that had none. */
export function givesTurns(before: Readonly<UpdatePolicy>, after: Readonly<UpdatePolicy>): boolean {
  const holders = new Set(turnsOf(before).holders)
  return turnsOf(after).holders.some((holder) => !holders.has(holder))
}

function withHolders(policy: Readonly<UpdatePolicy>, wanted: readonly string[], now: Date): Readonly<UpdatePolicy> {
  const before = turnsOf(policy)
  const holders = [...new Set(wanted)].toSorted()
  if (isDeepStrictEqual(holders, before.holders)) return policy
  const [current, previous] = [new Set(holders), new Set(before.holders)]
  const known = before.grants.filter(({ holder }) => current.has(holder))
  const added = holders.filter((holder) => !previous.has(holder))
  const grants = [...known, ...added.map((holder) => ({ holder, grantedAt: now.toISOString() }))]
  return { ...policy, status: { ...policy.status, holders, grants } }
}
