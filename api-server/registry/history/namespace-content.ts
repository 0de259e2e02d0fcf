/** Brings back the keys, the limits and the access rules that were deleted with a namespace. */
import type { Kind } from '../../../crds/kind/kind.ts'
import type { UndoRequest } from '../../../lib/client/history.ts'
import { abbreviateList } from '../../../lib/util/text.ts'
import { storeKey } from '../entry.ts'
import { StatusError } from '../errors.ts'
import type { Registry } from '../registry.ts'
import type { Log } from './records.ts'
import { isDefaultAccount, NAMESPACE_CONTENT } from './tracking.ts'

export interface NamespaceRecovery {
  readonly namespace: string
  /** The UID that the namespace had when it was deleted. */
  readonly formerUid: string
  readonly isDryRun: boolean
  /** Whether the caller may list the kind in all namespaces. */
  readsAllNamespaces(kind: Kind): boolean
  /** Restores one object, as the caller. */
  undo(kind: Kind, name: string, request: UndoRequest): Promise<unknown>
}

interface DeletedObject {
  readonly name: string
  readonly log: Log
}

interface Outcome {
  readonly notes: readonly string[]
  readonly isComplete: boolean
}

const MAX_NAMED = 20

/** Resolves with the notes for the user. An object that is refused stays in the history. */
export async function recoverContent(registry: Registry, recovery: NamespaceRecovery): Promise<string[]> {
  const notes: string[] = []
  let isProtected = true
  for (const { kind, plural, purpose } of NAMESPACE_CONTENT) {
    const deleted = listDeleted(registry, kind, recovery)
    if (deleted.length === 0) continue
    if (purpose === 'Access' && !isProtected) {
      const advice = recovery.readsAllNamespaces(kind) ? ` (${listNames(deleted)})` : ''
      notes.push(
        `Its ${plural}${advice} are not restored, because its users would have fewer limits than before. Restore the objects above, then run: ${formatUndo(kind, recovery)}`,
      )
      continue
    }
    const outcome = await recoverKind(kind, plural, deleted, recovery)
    notes.push(...outcome.notes)
    if (purpose === 'Protection' && !outcome.isComplete) isProtected = false
  }
  return notes
}

/** How to restore the objects of an earlier namespace of this name. Undefined if the caller may see none. */
export function describeFormerContent(
  registry: Registry,
  scope: Pick<NamespaceRecovery, 'namespace' | 'readsAllNamespaces'>,
): string | undefined {
  const { namespace } = scope
  const isFormer = ({ log }: DeletedObject): boolean => !registry.history.isInScope(log.objectKey, log.scope)
  const lines = NAMESPACE_CONTENT.filter(({ kind }) => scope.readsAllNamespaces(kind)).flatMap(({ kind }) => {
    const former = listKept(registry, kind, namespace).filter(isFormer)
    return former.length > 0 ? `  ${formatUndo(kind, scope)}   # ${listNames(former)}` : []
  })
  if (lines.length === 0) return undefined
  const advice =
    'It was deleted and created again. Set its labels again, and restore its earlier objects in this order:'
  return [advice, ...lines].join('\n')
}

async function recoverKind(
  kind: Kind,
  plural: string,
  deleted: readonly DeletedObject[],
  recovery: NamespaceRecovery,
): Promise<Outcome> {
  if (!recovery.readsAllNamespaces(kind)) {
    const advice = `A user who may list the ${plural} of all namespaces can run: ${formatUndo(kind, recovery)}`
    return { notes: [`Its ${plural} are not restored. ${advice}`], isComplete: false }
  }
  if (recovery.isDryRun) return { notes: [`Its ${plural} would be restored: ${listNames(deleted)}.`], isComplete: true }

  const restored: DeletedObject[] = []
  const failures: string[] = []
  for (const object of deleted) {
    try {
      await recoverObject(kind, object, recovery)
      restored.push(object)
    } catch (error) {
      if (!(error instanceof StatusError)) throw error
      const advice = error.status.code === 410 ? '' : ` To try again, run: ${formatUndo(kind, recovery, object.name)}`
      failures.push(`The ${kind.kind} ${object.name} is not restored: ${error.message}.${advice}`)
    }
  }
  const successes = restored.length > 0 ? [`Its ${plural} are restored: ${listNames(restored)}.`] : []
  return { notes: [...successes, ...failures], isComplete: failures.length === 0 }
}

async function recoverObject(kind: Kind, { name, log }: DeletedObject, recovery: NamespaceRecovery): Promise<unknown> {
  if (!isDefaultAccount(kind, name)) return await recovery.undo(kind, name, {})
  // The server creates this account at the same time, and only a named revision replaces an existing object.
  const to = log.revisions.findLast(({ action }) => action !== 'Deleted')?.revision
  return await recovery.undo(kind, name, { to }).catch((error: unknown) => {
    if (!(error instanceof StatusError) || error.status.code !== 409) throw error
    return recovery.undo(kind, name, { to })
  })
}

function listDeleted(registry: Registry, kind: Kind, { namespace, formerUid }: NamespaceRecovery): DeletedObject[] {
  return listKept(registry, kind, namespace).filter(({ log }) => log.scope === formerUid)
}

/** The objects that were deleted with any namespace of this name. */
function listKept({ feed }: Registry, kind: Kind, namespace: string): DeletedObject[] {
  const prefix = storeKey(kind, namespace, '')
  return [...feed.logs.values()]
    .filter((log) => log.outlivesNamespace && log.objectKey.startsWith(prefix))
    .map((log) => ({ name: log.objectKey.slice(prefix.length), log }))
    .sort((a, b) => a.name.localeCompare(b.name))
}

function listNames(objects: readonly DeletedObject[]): string {
  const names = objects.map(({ name }) => name)
  return abbreviateList(names, MAX_NAMED)
}

function formatUndo(kind: Kind, { namespace }: Pick<NamespaceRecovery, 'namespace'>, name = 'NAME'): string {
  return `flotilla undo ${kind.kind.toLowerCase()}/${name} -n ${namespace}`
}
