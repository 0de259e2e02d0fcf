/** `flotilla delete`: deletes objects and waits until they are gone. */

import { parseDurationMs } from '../../../crds/kind/duration.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { recordAt } from '../../../crds/kind/record.ts'
import { mapConcurrentlyInOrder } from '../../../lib/async/concurrently.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import {
  discover,
  parseTargets,
  qualifiedName,
  type ResourceType,
  typeOfObject,
} from '../../../lib/client/resources.ts'
import type { Manifest, ManifestError } from '../../../lib/domain/manifests/manifest-text.ts'
import { findRestricted } from '../../../lib/domain/operations/apply/permissions.ts'
import { CommandFailure } from '../../../lib/domain/operations/client/command-failure.ts'
import { describeFailure } from '../../../lib/domain/operations/client/failure.ts'
import { deadlineAfter, follow, noteChanges, readerOf } from '../../../lib/domain/operations/client/follow.ts'
import { deleteObject, listObjects } from '../../../lib/domain/operations/client/objects.ts'
import { permissionFor, requirePermissions } from '../../../lib/domain/operations/client/permissions.ts'
import type { Reference } from '../../../lib/domain/operations/client/reference.ts'
import type { Session } from '../client/session.ts'

export interface DeleteOptions {
  readonly filename?: readonly string[]
  readonly recursive?: boolean
  readonly selector?: string
  readonly all?: boolean
  readonly namespace?: string
  readonly wait?: string | boolean
  readonly timeout?: string | undefined
  readonly ignoreNotFound?: boolean
}

interface Deleting {
  readonly target: Reference
  readonly uid: string | undefined
}

type Item = Manifest | ManifestError
type PropagationPolicy = 'Background' | 'Foreground'
type Outcome = Deleting | { readonly failure: unknown }

export const DEFAULT_DELETE_SECONDS = 60
const CONCURRENCY = 16

/** `items` are the contents of `-f`, if it was given. */
export async function deleteObjects(
  session: Session,
  words: readonly string[],
  items: readonly Item[] | undefined,
  options: DeleteOptions,
): Promise<void> {
  const types = await discover(session.api, { signal: session.signal })
  const targets = items
    ? fromFiles(session, types, items, options)
    : await selectTargets(session, types, words, options)
  if (targets.length === 0) session.out.note('No resources found')
  if (targets.length > 1) await requireDeletable(session, targets)
  await deleteTargets(session, targets, options)
}

async function requireDeletable(session: Session, targets: readonly Reference[]): Promise<void> {
  const restricted = await findRestricted(session, ['delete'], targets)
  const permissions = restricted.map(({ type, name, namespace }) => {
    // A RoleBinding can grant access to its own Namespace.
    const isNamespace = type.group === '' && type.plural === 'namespaces'
    return permissionFor('delete', type, { name, namespace: isNamespace ? name : namespace })
  })
  await requirePermissions(session, permissions)
}

/** Tries every target before it rejects. With `Foreground`, the wait also covers the pods of a workload. */
export async function deleteTargets(
  session: Session,
  targets: readonly Reference[],
  options: DeleteOptions,
  propagationPolicy: PropagationPolicy = 'Background',
): Promise<void> {
  const { out, signal, wording } = session
  const timeoutMs = parseDurationMs(options.timeout ?? `${DEFAULT_DELETE_SECONDS}s`)
  const failures: string[] = []
  const deleting: Deleting[] = []
  await mapConcurrentlyInOrder(
    targets,
    CONCURRENCY,
    (each) => deleteOne(session, each, propagationPolicy),
    async (outcome) => {
      if ('target' in outcome) {
        deleting.push(outcome)
        if (wording) wording.printOutcome({ ...outcome.target, outcome: 'deleted' })
        else await out.line(`${qualifiedName(outcome.target.type, '').slice(0, -1)} "${outcome.target.name}" deleted`)
      } else if (!(options.ignoreNotFound && isApiError(outcome.failure, 404))) {
        signal.throwIfAborted()
        failures.push(describeFailure(outcome.failure))
      }
    },
  )
  if (shouldWait(options)) failures.push(...(await waitForAll(session, deleting, timeoutMs)))
  if (failures.length > 0) throw new CommandFailure(failures)
}

export function shouldWait({ wait }: DeleteOptions): boolean {
  return wait !== false && wait !== 'false'
}

async function selectTargets(
  { api, signal }: Session,
  types: readonly ResourceType[],
  words: readonly string[],
  options: DeleteOptions,
): Promise<Reference[]> {
  const namespace = options.namespace ?? api.namespace
  const within = (type: ResourceType): string | undefined => (type.namespaced ? namespace : undefined)
  if (words.length === 0)
    throw new Error('specify what to delete: KIND NAME, KIND/NAME, -f FILE, or KIND with -l or --all')
  const targets = parseTargets(types, words)
  const isWhole = targets.every(({ name }) => name === undefined)
  if (isWhole && !options.selector && !options.all)
    throw new Error('specify names, a selector with -l, or --all to delete every object of the kind')
  if (!isWhole && (options.selector || options.all)) throw new Error('specify only one of names, -l and --all')
  const found = await Promise.all(
    targets.map(async ({ type, name }): Promise<Reference[]> => {
      if (name !== undefined) return [{ type, name, namespace: within(type) }]
      const selection = { labelSelector: options.selector, namespace: within(type), signal }
      const { items } = await listObjects(api, type, selection)
      return items.map(({ metadata }) => ({ type, name: metadata.name, namespace: metadata.namespace }))
    }),
  )
  return found.flat()
}

/** Returns the objects in reverse order, because later ones often depend on earlier ones. */
function fromFiles(
  { api }: Session,
  types: readonly ResourceType[],
  items: readonly Item[],
  options: DeleteOptions,
): Reference[] {
  return items
    .map((item): Reference => {
      if (!('object' in item)) throw new Error(`${item.source}: ${item.error.message}`)
      const { apiVersion, kind, metadata } = item.object
      const type = typeOfObject(types, apiVersion, kind)
      const namespace = type.namespaced ? metadata.namespace || options.namespace || api.namespace : undefined
      return { type, name: metadata.name, namespace }
    })
    .toReversed()
}

async function deleteOne(
  { api, signal }: Session,
  target: Reference,
  propagationPolicy: PropagationPolicy,
): Promise<Outcome> {
  const { type, name, namespace } = target
  try {
    const response = await deleteObject(api, type, name, { namespace, propagationPolicy, signal })
    // The response is a Status or the object.
    const uid = recordAt(response, 'details')?.uid ?? recordAt(response, 'metadata')?.uid
    return { target, uid: typeof uid === 'string' ? uid : undefined }
  } catch (failure) {
    return { failure }
  }
}

/** Describes the objects that are left at the timeout, with their finalizers. */
async function waitForAll(session: Session, deleting: readonly Deleting[], timeoutMs: number): Promise<string[]> {
  const endMs = deadlineAfter(timeoutMs)
  // The concurrent waits announce an outage or an interruption once.
  const waiting = { ...session, out: { ...session.out, note: noteChanges(session) } }
  const remaining: string[] = []
  await mapConcurrentlyInOrder(
    deleting,
    CONCURRENCY,
    (each) => waitUntilGone(waiting, each, endMs).catch(describeFailure),
    async (problem) => {
      session.signal.throwIfAborted()
      if (problem !== undefined) remaining.push(problem)
    },
  )
  return remaining
}

/** Returns a message if the object still exists at `endMs`. */
async function waitUntilGone(session: Session, { target, uid }: Deleting, endMs: number): Promise<string | undefined> {
  const { type, name, namespace } = target
  const metadata = { name, ...(namespace && { namespace }), ...(uid && { uid }) }
  return await follow<ApiObject, string | undefined>(session, {
    subject: 'the deletion',
    read: readerOf(session, type, { metadata }),
    check: () => undefined,
    onDeleted: () => undefined,
    timeoutMs: endMs - performance.now(),
    onTimeout: (object) => describePendingDeletion(type, object),
    continuation: { follow: 'flotilla status' },
  })
}

function describePendingDeletion(type: ResourceType, { metadata }: ApiObject): string {
  const { finalizers = [], name } = metadata
  const why = finalizers.length > 0 ? `; it is held by ${finalizers.join(', ')}` : ''
  return `error: ${qualifiedName(type, name)} is marked for deletion but still exists${why}`
}
