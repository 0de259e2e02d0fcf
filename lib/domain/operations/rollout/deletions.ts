/** Deletes objects as part of a transaction, and recreates them when it is reverted. */
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { ignoreApiError } from '../../../client/api-error.ts'
import { specOf } from '../../history/content.ts'
import { restoredObject } from '../../history/restore.ts'
import { fieldManagerOf } from '../../manifests/apply-object.ts'
import { printOutcome } from '../apply/apply.ts'
import { describeFailure } from '../client/failure.ts'
import { follow } from '../client/follow.ts'
import { createObject, deleteObject, readObjectIfExists } from '../client/objects.ts'
import { formatReference, formatSubject, type Reference } from '../client/reference.ts'
import { retryTransient } from '../client/retry.ts'
import type { ApiSession } from '../client/session.ts'
import { type Change, isWorkload } from './change.ts'
import type { Listed } from './references.ts'
import { describeResult } from './revert.ts'
import { resultOf } from './targets.ts'
import type { Reverted, Transaction } from './transaction.ts'

export function toDeletion({ type, namespace, name, object }: Listed): Change {
  return { type, namespace, name, before: object, after: object }
}

/**
 * Returns when the object is gone, and for a workload also its pods. Rejects on an interruption, and at `untilMs` on the
 * monotonic clock.
 */
export async function deleteAndWait(transaction: Transaction, target: Listed, untilMs: number): Promise<void> {
  const { session, writeSession, options, deletions } = transaction
  const { type, namespace, name, object } = target
  const deletion = toDeletion(target)
  session.signal.throwIfAborted()
  if (!object.metadata.deletionTimestamp) {
    const isRepeated = deletions.some(({ after }) => after.metadata.uid === object.metadata.uid)
    // Recorded first, because the response may be lost.
    if (!isRepeated) deletions.push(deletion)
    await transaction.checkpoint()
    // A previous process may already have created the replacement, which is a conflict.
    const expectedCodes = isRepeated ? [404, 409] : [404]
    await deleteObject(session.api, type, name, {
      namespace,
      propagationPolicy: isWorkload(deletion) ? 'Foreground' : 'Background',
      preconditions: { uid: object.metadata.uid },
      signal: writeSession.signal,
    }).catch(ignoreApiError(...expectedCodes))
    const outcome = { result: { type, name, outcome: 'deleted' }, notes: [], isFailed: false }
    if (!isRepeated) await printOutcome(session, outcome, options)
  }
  if (!(await waitUntilGone(session, target, untilMs)))
    throw new Error(
      `timed out waiting until ${formatSubject(session, target)} is gone; "flotilla status" shows what holds it`,
    )
}

/** Waits while the object is being deleted. Returns false at the deadline. */
export async function waitUntilGone(session: ApiSession, target: Reference, untilMs: number): Promise<boolean> {
  const { api, signal } = session
  const subject = formatSubject(session, target)
  return await follow<ApiObject, boolean>(session, {
    subject,
    read: () => readObjectIfExists(api, target.type, target.name, { namespace: target.namespace, signal }),
    check: ({ metadata }) => !metadata.deletionTimestamp || undefined,
    describe: () => `  waiting until ${subject} is gone`,
    onDeleted: () => true,
    timeoutMs: untilMs - performance.now(),
    onTimeout: () => false,
  })
}

/** The last step of a revert. `reverted` are the outcomes of the other writes. Prints its own. */
export async function recreateDeleted(
  transaction: Transaction,
  reverted: readonly Reverted[],
  untilMs: number,
): Promise<Reverted[]> {
  if (transaction.deletions.length === 0) return []
  const isRepeated = transaction.progress.reverted !== undefined
  // A repeated revert would take a recreated object for its replacement, which has the same name.
  transaction.progress.reverted = reverted
  await transaction.checkpoint().catch(ignoreApiError(413))
  const results: Reverted[] = []
  for (const change of transaction.deletions.toReversed()) {
    const outcome = await recreate(transaction, change, { reverted, untilMs, isRepeated }).catch(
      (error: unknown) => ({ outcome: 'failed', notes: [describeFailure(error)] }) as const,
    )
    const result = { change, ...outcome }
    results.push(result)
    if (result.outcome !== 'unchanged') transaction.session.out.note(describeResult(transaction.session, result))
  }
  return results
}

interface Recreation {
  readonly reverted: readonly Reverted[]
  readonly untilMs: number
  /** A previous process may have recreated the object. */
  readonly isRepeated: boolean
}

async function recreate(
  { writeSession: session, options }: Transaction,
  deletion: Change,
  { reverted, untilMs, isRepeated }: Recreation,
): Promise<Omit<Reverted, 'change'>> {
  const { api, signal } = session
  const { type, namespace, name, after: deleted } = deletion
  const result = type.kind === 'Job' ? resultOf(deleted) : undefined
  if (result?.isComplete === false)
    return { outcome: 'deleted', notes: ['its previous version had failed, and is not run again'] }
  if (isWorkload(deletion)) await waitForReplacements(session, reverted, untilMs)
  if (!(await waitUntilGone(session, deletion, untilMs))) throw new Error('it is still being deleted')
  const create = async (): Promise<Omit<Reverted, 'change'>> => {
    const current = await readObjectIfExists(api, type, name, { namespace, signal })
    if (current && (isRepeated || current.metadata.uid === deleted.metadata.uid))
      return { outcome: 'unchanged', notes: [] }
    if (current !== undefined) return { outcome: 'kept', notes: ['it has already been recreated'] }
    const query = { fieldManager: fieldManagerOf(options) }
    const restored = restoredObject(deleted, undefined)
    // A Job that needs no completions is complete without a pod, so neither this nor the next apply repeats it.
    const body = result ? { ...restored, spec: { ...specOf(restored), completions: 0 } } : restored
    await createObject(api, type, body, { namespace, query, signal })
    return { outcome: 'restored', notes: result ? ['it had completed, and is not run again'] : [] }
  }
  return await retryTransient(signal, create, { untilMs })
}

/** A new workload may write to the volumes of the deleted one, so the two must never run together. */
async function waitForReplacements(session: ApiSession, reverted: readonly Reverted[], untilMs: number): Promise<void> {
  for (const { change, outcome } of reverted) {
    if (change.before !== undefined || !isWorkload(change) || outcome === 'unchanged') continue
    const isGone = outcome === 'deleted' && (await waitUntilGone(session, change, untilMs))
    if (!isGone) throw new Error(`${formatReference(change)} still exists, and may use the same volumes`)
  }
}
