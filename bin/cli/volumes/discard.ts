/** `flotilla volume discard`: requests the deletion of kept copies, and reports what the server has decided. */
import { sourceKey } from '../../../crds/backup/volume-backup.ts'
import { parseTimeoutMs } from '../../../crds/kind/duration.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import {
  type Copy,
  copiesOf,
  expiryTime,
  formatDiscardCommand,
  isDeletedUnused,
  isKept,
  ownerKey,
} from '../../../lib/domain/data-copies/copies.ts'
import { mayDelete } from '../../../lib/domain/data-copies/deletion.ts'
import { follow } from '../../../lib/domain/operations/client/follow.ts'
import { printable } from '../../../lib/util/printable.ts'
import type { Session } from '../client/session.ts'
import { parseSource } from './backups.ts'
import { getNamedCopy, listRecords, patchCopy, readCopies, requireCopies } from './copies.ts'
import { discardByTransfer } from './without-records.ts'

interface Options {
  readonly namespace?: string
  readonly copy?: readonly string[]
  readonly timeout: string
}

type Request = NonNullable<Copy['spec']['discard']>

export async function discard(session: Session, word: string, options: Options): Promise<number> {
  const { api, out } = session
  const timeoutMs = parseTimeoutMs(options.timeout)
  const target = parseSource(word, options.namespace ?? api.namespace)
  const read = options.copy ? requireCopies : readCopies
  const copies = await read(session, target).catch((error: unknown) => {
    if (!isApiError(error, 403)) throw error
    const permission = `list and patch datacopies.flotilla.dev in the namespace ${target.namespace}`
    throw new Error(`nothing was deleted; ask an administrator for permission to ${permission}`)
  })
  if (copies === undefined) {
    await discardByTransfer(session, target)
    return 0
  }

  const named = options.copy?.map((name) => getNamedCopy(copies, target, name))
  const deleted = copies.filter(isDeletedUnused)
  const replaced = copies.filter((copy) => (isKept(copy) || isDiscarded(copy)) && !deleted.includes(copy))
  // Oldest first, because a later copy can be the reason why an earlier one is safe to delete.
  const chosen = named ?? replaced.toReversed()
  if (chosen.length === 0) await out.line(`${sourceKey(target)} has no replaced data`)
  for (const copy of named ? [] : deleted)
    out.note(
      printable(
        `the data of a deleted claim stays until ${expiryTime(copy)}; to erase it now: ${formatDiscardCommand(copy)}`,
      ),
    )
  const request = named ? 'Force' : 'IfSafe'
  let exitCode = 0
  for (const copy of new Set(chosen)) {
    const isRequested = await requestDeletion(session, copy, request)
    const hasSucceeded = isRequested && (await awaitDeletion(session, copy, request, timeoutMs))
    if (!hasSucceeded) exitCode = 1
  }
  return exitCode
}

/** Resolves with false after it has printed a refusal. */
async function requestDeletion(session: Session, copy: Copy, request: Request): Promise<boolean> {
  if (isDiscarded(copy) || copy.spec.discard === 'Force') return true
  try {
    await patchCopy(session, copy, { discard: request })
    return true
  } catch (error) {
    if (isApiError(error, 404)) return true
    if (!isApiError(error, 403)) throw error
    await printRefusal(session, copy, request, error.message)
    return false
  }
}

/** Prints the outcome. Resolves with true if the data is gone, or will be deleted when its machine returns. */
async function awaitDeletion(session: Session, copy: Copy, request: Request, timeoutMs: number): Promise<boolean> {
  const { out } = session
  const isDone = (copies: readonly Copy[]): boolean => {
    const latest = findLatest(copy, copies)
    return latest === undefined || isWithdrawn(latest) || isAwaitingMachine(latest)
  }
  const copies = await follow(session, {
    subject: `the deletion of the copy ${copy.metadata.name}`,
    read: () => listRecords(session, copy.spec.owner.namespace),
    check: (records) => (isDone(records) ? records : undefined),
    timeoutMs,
    onTimeout: (records) => records,
    continuation: { follow: `flotilla volume list ${ownerKey(copy)}` },
  })
  const latest = findLatest(copy, copies)
  const unconfirmedPaths = copy.status?.report?.unconfirmedPaths
  if (unconfirmedPaths && (latest === undefined || isAwaitingMachine(latest))) {
    const outcome = latest ? 'will be forgotten when its machine returns' : 'is no longer recorded'
    await out.line(`${describe(copy)} ${outcome}`)
    for (const path of unconfirmedPaths)
      await out.line(
        printable(`${path} is kept, because it may belong to a service of the host; if not, delete it there`),
      )
    return true
  }
  if (latest === undefined) {
    const isOutOfReach = copy.status?.state === 'MachineRemoved'
    const outcome = isOutOfReach ? 'is no longer recorded; any files remain on the removed machine' : 'was deleted'
    await out.line(`${describe(copy)} ${outcome}`)
    return true
  }
  if (isAwaitingMachine(latest)) {
    await out.line(`${describe(copy)} is marked for deletion; the machine is not ready, and deletes it when it returns`)
    return true
  }
  if (isWithdrawn(latest)) {
    await printRefusal(session, latest, request, 'the controller could not confirm that this is safe; try again')
    return false
  }
  const cause = latest.status?.report?.message ?? 'the request remains in effect; check "flotilla status"'
  out.note(printable(`error: ${describe(copy)} has not been deleted yet: ${cause}`))
  return false
}

/** `fallback` is printed if the records show no reason, as when the user lacks the permission. */
async function printRefusal(session: Session, copy: Copy, request: Request, fallback: string): Promise<void> {
  const { out } = session
  const copies = await requireCopies(session, copy.spec.owner)
  const verdict = mayDelete(findLatest(copy, copies) ?? copy, copies, request)
  out.note(printable(`error: ${describe(copy)} was not deleted: ${verdict.isAllowed ? fallback : verdict.refusal}`))
  if (!verdict.isAllowed && verdict.canForce) out.note(`to delete it anyway: ${formatDiscardCommand(copy)}`)
}

function findLatest(copy: Copy, copies: readonly Copy[]): Copy | undefined {
  return copiesOf(copies, copy.spec.owner).find(({ metadata }) => metadata.name === copy.metadata.name)
}

function isDiscarded({ status }: Copy): boolean {
  return status?.role === 'Discarded'
}

function isWithdrawn(copy: Copy): boolean {
  return !isDiscarded(copy) && copy.spec.discard === undefined
}

function isAwaitingMachine(copy: Copy): boolean {
  return isDiscarded(copy) && copy.status?.state === 'Unreachable'
}

function describe(copy: Copy): string {
  return printable(`${ownerKey(copy)}: the copy ${copy.metadata.name} on ${copy.spec.machineName}`)
}
