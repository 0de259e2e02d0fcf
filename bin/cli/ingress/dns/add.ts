/**
 * `flotilla ingress dns add`: stores each DNSName, waits for the controller's result, and undoes the changes on failure.
 * Only the controller contacts the provider, which the user's workstation may be unable to reach.
 */
import { randomUUID } from 'node:crypto'
import type { DNSName, DNSNameReason } from '../../../../crds/dns/dns-name.ts'
import { parseTimeoutMs } from '../../../../crds/kind/duration.ts'
import { retryOnConflict } from '../../../../lib/client/conflicts.ts'
import { DNS_NAMES } from '../../../../lib/client/resources.ts'
import { findCondition } from '../../../../lib/controller/conditions.ts'
import { CommandFailure } from '../../../../lib/domain/operations/client/command-failure.ts'
import { requireFeature } from '../../../../lib/domain/operations/client/fleet-info.ts'
import { follow } from '../../../../lib/domain/operations/client/follow.ts'
import {
  createObject,
  readObject,
  readObjectIfExists,
  updateObject,
} from '../../../../lib/domain/operations/client/objects.ts'
import { permissionFor, requirePermissions } from '../../../../lib/domain/operations/client/permissions.ts'
import { sameJson } from '../../../../lib/encoding/same-json.ts'
import { withDeadline } from '../../../../lib/time/deadline.ts'
import { errorMessage } from '../../../../lib/util/errors.ts'
import { printable } from '../../../../lib/util/printable.ts'
import type { Session } from '../../client/session.ts'
import { type Change, type NameOptions, prepareChanges, type Spec } from './changes.ts'
import { deleteKey, deleteOwnedKey, listKeyPermissions, setKeyOwner, storeKey } from './keys.ts'
import { findName, parseHostName } from './names.ts'
import { deleteName } from './remove.ts'

export interface AddOptions extends NameOptions {
  readonly takeOver?: boolean
  readonly timeout: string
}

interface Attempt {
  /** Makes the controller read the records back even if nothing has changed, and identifies this run's writes. */
  readonly syncRequest: string
  readonly takeOver: boolean
  readonly timeoutMs: number
}

const CONFLICT_ATTEMPTS = 10
const UNDO_TIMEOUT_MS = 120_000

/** No name is claimed until all of them have passed the controller's checks. */
export async function addNames(session: Session, written: readonly string[], options: AddOptions): Promise<void> {
  const hosts = [...new Set(written.map(parseHostName))]
  const { takeOver = false, timeout, keyFile } = options
  const attempt: Attempt = { syncRequest: randomUUID(), takeOver, timeoutMs: parseTimeoutMs(timeout) }
  await requireFeature(session, 'DNSNames')
  await requirePermissions(session, [
    ...['get', 'create', 'update', 'delete'].map((verb) => permissionFor(verb, DNS_NAMES)),
    ...(keyFile === undefined ? [] : listKeyPermissions(['get', 'create', 'patch', 'delete'])),
  ])
  const changes = await prepareChanges(session, hosts, options)
  const unfinished = new Set(changes)
  const fail = async ({ host }: Change, error: unknown): Promise<never> => {
    const outcomes = await Promise.all([...unfinished].map((change) => undoAndDescribe(session, change, attempt)))
    throw new CommandFailure([printable(`error: ${host}: ${errorMessage(error)}`), ...outcomes])
  }
  const unclaimed = changes.filter((change) => !isClaimed(change))
  for (const change of [...unclaimed, ...changes.filter(isClaimed)])
    await check(session, change, attempt).catch((error: unknown) => fail(change, error))
  for (const change of changes) {
    const result = await publish(session, change, attempt).catch((error: unknown) => fail(change, error))
    unfinished.delete(change)
    await session.out.line(printable(`dnsname/${change.host} ${describeChange(change)}; ${result}`))
  }
  for (const { previous, newKey } of changes)
    if (previous && newKey !== undefined) await deleteOwnedKey(session, previous)
}

function isClaimed({ previous }: Change): boolean {
  return (previous?.status?.addresses ?? []).length > 0
}

function describeChange({ previous, spec }: Change): string {
  if (previous === undefined) return 'created'
  if (previous.status?.otherOwnerID !== undefined) return 'taken over'
  return !previous.spec.dryRun && sameJson(previous.spec, spec) ? 'unchanged' : 'configured'
}

/** A claimed name gets its new settings at once, because a dry run would suspend its failover. */
async function check(session: Session, change: Change, attempt: Attempt): Promise<void> {
  const { api, signal } = session
  const { host, previous, newKey } = change
  const spec = { ...change.spec, syncRequest: attempt.syncRequest, dryRun: isClaimed(change) ? undefined : true }
  if (newKey !== undefined) await storeKey(session, spec.secretRef, newKey)
  const stored = previous
    ? await updateSpec(session, host, () => spec)
    : await createObject(api, DNS_NAMES, { metadata: { name: host }, spec }, { signal })
  if (newKey !== undefined) await setKeyOwner(session, stored)
  const { otherOwnerID } = await awaitStatus(session, host, attempt)
  if (attempt.takeOver && otherOwnerID !== undefined)
    await updateSpec(session, host, (current) => ({ ...current, takeOverFrom: otherOwnerID }))
  await awaitSuccess(session, change, attempt, spec.dryRun ? 'DryRun' : 'Published')
}

/** Resolves with the description of the records that were read back. */
async function publish(session: Session, change: Change, attempt: Attempt): Promise<string> {
  if (!isClaimed(change)) await updateSpec(session, change.host, (current) => ({ ...current, dryRun: undefined }))
  return await awaitSuccess(session, change, attempt, 'Published')
}

async function awaitSuccess(
  session: Session,
  { host, previous }: Change,
  attempt: Attempt,
  expected: DNSNameReason,
): Promise<string> {
  const { conditions } = await awaitStatus(session, host, attempt)
  const ready = findCondition(conditions, 'Ready')
  if (ready?.reason === expected) return ready.message
  // The controller's message suggests a command without the provider, which a new name needs.
  if (ready?.reason === 'OwnedByAnotherFleet' && !previous)
    throw new Error('the name belongs to another fleet; if that fleet no longer runs, repeat this with --take-over')
  throw new Error(ready?.message)
}

function updateSpec({ api, signal }: Session, host: string, edit: (current: Spec) => Spec): Promise<DNSName> {
  return retryOnConflict(CONFLICT_ATTEMPTS, async () => {
    const current = await readObject(api, DNS_NAMES, host, { signal })
    return await updateObject(api, DNS_NAMES, { ...current, spec: edit(current.spec) }, { signal })
  })
}

function awaitStatus(session: Session, host: string, attempt: Attempt): Promise<NonNullable<DNSName['status']>> {
  const { api, signal } = session
  const { syncRequest, timeoutMs } = attempt
  return follow(session, {
    subject: `dnsname/${host}`,
    read: async () => {
      const name = await readObjectIfExists(api, DNS_NAMES, host, { signal })
      if (name?.spec.syncRequest !== syncRequest) throw new Error('another client has changed or removed the name')
      return name
    },
    check: ({ metadata, status }) => (status?.observedGeneration === metadata.generation ? status : undefined),
    timeoutMs,
    onTimeout: () => {
      const state = 'the controllers have not checked the records (see "flotilla status")'
      throw new Error(`${state}: timed out after ${timeoutMs} ms`)
    },
  })
}

/** Has its own signal, so that it also runs after Ctrl-C. */
async function undoAndDescribe(session: Session, change: Change, attempt: Attempt): Promise<string> {
  try {
    await withDeadline(undefined, UNDO_TIMEOUT_MS, (signal) => undo({ ...session, signal }, change, attempt))
    return change.previous ? `The settings of ${change.host} were not changed.` : `${change.host} was not added.`
  } catch (error) {
    return `The change could not be undone: ${errorMessage(error)}; run "flotilla ingress dns status"`
  }
}

async function undo(session: Session, { host, previous, spec, newKey }: Change, attempt: Attempt): Promise<void> {
  const current = await findName(session, host)
  const isOwnWrite = current?.spec.syncRequest === attempt.syncRequest
  if (isOwnWrite && previous) await updateSpec(session, host, () => previous.spec)
  else if (isOwnWrite) await deleteName(session, current)
  const isKeyInUse = !isOwnWrite && current?.spec.secretRef.name === spec.secretRef.name
  if (newKey !== undefined && !isKeyInUse) await deleteKey(session, spec.secretRef)
}
