/** Takes back the writes of an apply. Every request is conditional on the version that it was planned against. */

import { UNITS_NAMESPACE } from '../../../../crds/group.ts'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { controllerOf } from '../../../../crds/kind/owners.ts'
import { recordAt } from '../../../../crds/kind/record.ts'
import { retry } from '../../../async/retry.ts'
import { isApiError } from '../../../client/api-error.ts'
import { AUTOSCALERS, PODS } from '../../../client/resources.ts'
import { sleep, systemClock } from '../../../time/clock.ts'
import { editableContent, specOf } from '../../history/content.ts'
import { diffFields, summarizeDifferences } from '../../history/field-differences.ts'
import { fieldManagerOf } from '../../manifests/apply-object.ts'
import { describeFailure } from '../client/failure.ts'
import { warnIfForbidden } from '../client/forbidden.ts'
import { deleteObject, listObjects, patchObject, readObjectIfExists } from '../client/objects.ts'
import { formatReference, formatSubject, type Reference } from '../client/reference.ts'
import { retryTransient } from '../client/retry.ts'
import type { ApiSession } from '../client/session.ts'
import { hasPods, isSameType } from '../workloads/members.ts'
import { detachClaims, findDependents, withRetainedClaims } from './cascade.ts'
import { type Change, isDefinition, isWorkload, keyOf } from './change.ts'
import { isRedefined, withSnapshots } from './definitions.ts'
import { type Inventory, type Listed, readInventory, refersTo } from './references.ts'
import { describeRemedy } from './remedy.ts'
import { type Autoscaling, planRestore, reasonToKeep } from './revert-plan.ts'
import type { Reverted, Transaction } from './transaction.ts'

export interface Reverter {
  /** Reverts the matching changes that are still open, newest first, and returns the outcomes. Never rejects. */
  revert(isSelected: (change: Change) => boolean): Promise<Reverted[]>
  /** Tries the failed changes again, as the others may have been in their way, and prints those that still fail. */
  finish(): Promise<Reverted[]>
}

/** The part of a transaction that a revert needs. */
export interface Writes extends Pick<Transaction, 'session' | 'writeSession' | 'applied' | 'snapshots' | 'deletions'> {
  readonly changes: readonly Change[]
  readonly options: Pick<Transaction['options'], 'fieldManager' | 'serverSide'>
}

interface Context {
  readonly session: ApiSession
  readonly transaction: Writes
  readonly untilMs: number
  readonly unhealthyObjects: readonly Reference[]
  readonly open: Set<Change>
  readonly results: Map<Change, Reverted>
  /** Read once per namespace, before the autoscalers that the apply created are deleted. */
  readonly autoscalers: Map<string, readonly ApiObject[]>
  /** By namespace. Read once for each step of the revert. */
  readonly inventories: Map<string | undefined, Inventory>
}

/** Controllers update the status of a failing workload often. */
const MAX_CONFLICTS = 20
const MAX_INTERNAL_ERRORS = 4
/** Lets every server see a restored definition, policy or role. */
const RETRY_DELAY_MS = 1_000

export const isAutoscaler = ({ type }: Change): boolean => type.kind === AUTOSCALERS.kind

/** Retries through a server outage until `untilMs`, on the monotonic clock. */
export function createReverter(transaction: Writes, unhealthyObjects: readonly Reference[], untilMs: number): Reverter {
  const { writeSession: session, changes, snapshots } = transaction
  const open = new Set(withSnapshots(changes, snapshots).toReversed())
  const results = new Map<Change, Reverted>()
  const context: Context = {
    session,
    transaction,
    untilMs,
    unhealthyObjects,
    open,
    results,
    autoscalers: new Map(),
    inventories: new Map(),
  }
  let outage: unknown
  const onRetry = (error: unknown): void => {
    if (outage === undefined) session.out.note(`${describeFailure(error)} (retrying)`)
    outage = error
  }
  const revertOne = async (change: Change): Promise<Reverted> => {
    try {
      // Otherwise each remaining object would wait for its own request to time out.
      if (outage !== undefined && performance.now() >= untilMs) throw outage
      let internalErrors = 0
      const attempt = () =>
        revertChange(context, change).catch((error: unknown) => {
          // A broken admission webhook affects one object, which must not use up the time of the others.
          throw isApiError(error, 500) && ++internalErrors >= MAX_INTERNAL_ERRORS
            ? new RepeatedError(error.message, { cause: error })
            : error
        })
      const result = await retryTransient(session.signal, attempt, { untilMs, onRetry })
      outage = undefined
      return { change, ...result }
    } catch (error) {
      const remedy = describeRemedy(change, error instanceof RepeatedError ? error.cause : error)
      return { change, outcome: 'failed', notes: [describeFailure(error), ...(remedy ? [remedy] : [])] }
    }
  }
  const revert: Reverter['revert'] = async (isSelected) => {
    context.inventories.clear()
    const done: Reverted[] = []
    for (const change of [...open].filter(isSelected)) {
      const result = await revertOne(change)
      open.delete(change)
      results.set(change, result)
      done.push(result)
      if (result.outcome !== 'unchanged' && result.outcome !== 'failed')
        session.out.note(describeResult(session, result))
    }
    return done
  }
  const failures = () => [...results.values()].filter(({ outcome }) => outcome === 'failed')
  const finish: Reverter['finish'] = async () => {
    for (let left = Number.POSITIVE_INFINITY; failures().length > 0 && failures().length < left; ) {
      left = failures().length
      // biome-ignore lint/plugin: delays the retry of failed writes
      await sleep(systemClock, RETRY_DELAY_MS, session.signal)
      for (const { change, isFinal } of failures()) if (!isFinal) open.add(change)
      await revert(() => true)
    }
    for (const failure of failures()) session.out.note(describeResult(session, failure))
    return [...results.values()]
  }
  return { revert, finish }
}

/** Stops the retries of a transient error, which is its cause. */
class RepeatedError extends Error {}

export function describeResult(session: ApiSession, { change, outcome, notes }: Reverted): string {
  const name = formatSubject(session, change)
  if (outcome === 'failed') return `${name} was not reverted: ${notes.join('\n  ')}`
  return `${name} ${[outcome, ...notes].join(outcome === 'kept' ? ': ' : '; ')}`
}

type Outcome = Omit<Reverted, 'change'>

async function revertChange(context: Context, change: Change): Promise<Outcome> {
  const { api, signal } = context.session
  const { type, namespace, name, before } = change
  if (isAutoscaler(change)) await listAutoscalers(context, namespace)
  const revertCurrent = async (): Promise<Outcome> => {
    const current = await readObjectIfExists(api, type, name, { namespace, signal })
    if (current === undefined)
      return before
        ? { outcome: 'kept', notes: ['another client has deleted it'] }
        : { outcome: 'unchanged', notes: [] }
    return before ? await restore(context, change, before, current) : await remove(context, change, current)
  }
  return await retry(revertCurrent, { attempts: MAX_CONFLICTS, isRetryable: (error) => isApiError(error, 404, 409) })
}

async function restore(context: Context, change: Change, before: ApiObject, current: ApiObject): Promise<Outcome> {
  const { api, signal } = context.session
  const { options } = context.transaction
  const plan = planRestore({ before, after: change.after, current }, await findAutoscaling(context, change, current))
  if (plan.do === 'nothing') return { outcome: 'unchanged', notes: [] }
  if (plan.do === 'keep') return { outcome: 'kept', notes: [plan.reason] }
  const { type, namespace, name } = change
  const query = { fieldManager: fieldManagerOf(options) }
  // Unlike a PUT, this takes no other permission than the apply.
  const body = [{ op: 'replace', path: '', value: plan.object }]
  const stored = await patchObject(api, type, name, { namespace, query, type: 'json', body, signal })
  await restoreFieldOwners(context, change, before, stored)
  // Admission, defaults and pruning can all alter a write that the server accepts.
  const altered = diffFields({ before: editableContent(plan.object), after: editableContent(stored) })
  if (altered.length > 0) {
    const fields = summarizeDifferences(altered, true)
    // A second attempt would take these values for another client's, unless they were only pruned.
    const isFinal = !isRedefined(type, context.transaction.changes)
    return { outcome: 'failed', notes: [`the server stored other values for ${fields}`], isFinal }
  }
  return { outcome: 'restored', notes: plan.notes }
}

/** The update has taken ownership of the restored fields, which would make the next server-side apply conflict. */
async function restoreFieldOwners(
  { session: { api, signal }, transaction }: Context,
  { type, namespace, name }: Change,
  before: ApiObject,
  restored: ApiObject,
): Promise<void> {
  const entriesOf = ({ metadata }: ApiObject) => (metadata.managedFields ?? []) as readonly ManagedFields[]
  const earlier = entriesOf(before)
  if (!transaction.options.serverSide && !earlier.some(({ operation }) => operation === 'Apply')) return
  const known = new Set([fieldManagerOf(transaction.options), ...earlier.map(({ manager }) => manager)])
  const managedFields = [...earlier, ...entriesOf(restored).filter(({ manager }) => !known.has(manager))]
  const body = { metadata: { uid: restored.metadata.uid, managedFields } }
  await patchObject(api, type, name, { namespace, body, signal })
}

interface ManagedFields {
  readonly manager?: string
  readonly operation?: string
}

async function remove(context: Context, change: Change, found: ApiObject): Promise<Outcome> {
  const { session, untilMs } = context
  if (found.metadata.deletionTimestamp) return { outcome: 'deleted', notes: [] }
  if (!change.isUncertain && found.metadata.uid !== change.after.metadata.uid)
    return { outcome: 'kept', notes: ['another client has deleted and recreated it'] }
  // An earlier attempt may have changed the retention policy already.
  const [expected, actual] = [withRetainedClaims(change.after), withRetainedClaims(found)]
  const reason =
    reasonToKeep(expected, actual, await findAutoscaling(context, change, found)) ??
    (await findDependents(session, found)) ??
    (await findUse(context, change))
  if (reason !== undefined) return { outcome: 'kept', notes: [reason] }
  const { object, claims } = await detachClaims(session, change, found, untilMs)
  const { uid, resourceVersion } = object.metadata
  // A deleted workload is recreated only after the pods of its replacement have stopped.
  const isReplacement = isWorkload(change) && context.transaction.deletions.some(isWorkload)
  await deleteObject(session.api, change.type, change.name, {
    namespace: change.namespace,
    propagationPolicy: isReplacement ? 'Foreground' : 'Background',
    preconditions: { uid, resourceVersion },
    signal: session.signal,
  })
  const hidden = isWorkload(change) ? [] : (context.inventories.get(change.namespace)?.hidden ?? [])
  const unchecked = hidden.filter((type) => hasPods(type) || isSameType(type, PODS)).map(({ plural }) => plural)
  const notes = [
    claims.length > 0 && `its claims are kept: ${claims.join(', ')}`,
    unchecked.length > 0 && `you may not list ${unchecked.join(', ')}, which might use it`,
  ]
  return { outcome: 'deleted', notes: notes.filter((note) => note !== false) }
}

/** Why an object that outlasts the revert needs the new object, if one does. */
async function findUse(context: Context, change: Change): Promise<string | undefined> {
  const { session, transaction, unhealthyObjects, open, results, inventories } = context
  if (isWorkload(change) || isDefinition(change) || change.type.kind === 'Namespace') return undefined
  const isKeptAccount = ({ change, outcome }: Reverted) => outcome === 'kept' && change.type.kind === 'ServiceAccount'
  const bound = change.type.kind.endsWith('RoleBinding') ? [...results.values()].filter(isKeptAccount) : []
  const account = bound.find((each) => refersTo(change.after, each.change))
  if (account) return `${formatReference(account.change)} needs it`
  const inventory = inventories.get(change.namespace) ?? (await readInventory(session, change.namespace))
  inventories.set(change.namespace, inventory)
  const applied = [...transaction.applied.values()]
  const isUser = (user: Listed): boolean => {
    const isSame = (other: Reference): boolean => keyOf(other) === keyOf(user)
    // A deleted object may still be in the inventory, and an operator's objects go with their owner.
    const isReverted = (other: Change): boolean => open.has(other) || results.get(other)?.outcome === 'deleted'
    const isOwner = ({ after }: Change): boolean => after.metadata.uid === controllerOf(user.object.metadata)?.uid
    if ([...open, ...results.keys()].some((other) => (isSame(other) || isOwner(other)) && isReverted(other)))
      return false
    const own = applied.find(isSame)
    // These references predate the apply.
    return own ? !(own.before && refersTo(own.before, change)) : !unhealthyObjects.some(isSame)
  }
  const user = inventory.objects.find((each) => refersTo(each.object, change) && isUser(each))
  return user && `${formatReference(user)} uses it`
}

async function findAutoscaling(context: Context, change: Change, current: ApiObject): Promise<Autoscaling> {
  if (specOf(current).replicas === specOf(change.after).replicas) return 'none'
  const scalesIt = ({ spec }: ApiObject): boolean => {
    const target = recordAt(spec, 'scaleTargetRef')
    return target?.kind === change.type.kind && target.name === change.name
  }
  const created = context.transaction.changes
    .filter((each) => isAutoscaler(each) && !each.before && each.namespace === (change.namespace ?? UNITS_NAMESPACE))
    .map(({ after }) => after)
  // An earlier process may already have deleted a new one.
  const autoscaler = [...(await listAutoscalers(context, change.namespace)), ...created].find(scalesIt)
  if (autoscaler === undefined) return 'none'
  return created.some(({ metadata }) => metadata.uid === autoscaler.metadata.uid) ? 'removed' : 'kept'
}

async function listAutoscalers(
  { session, autoscalers }: Context,
  namespace = UNITS_NAMESPACE,
): Promise<readonly ApiObject[]> {
  const known = autoscalers.get(namespace)
  if (known) return known
  const list = await listObjects(session.api, AUTOSCALERS, { namespace, signal: session.signal }).catch(
    warnIfForbidden(session, 'the revert ignores autoscalers'),
  )
  const found = list?.items ?? []
  autoscalers.set(namespace, found)
  return found
}
