/**
 * Applies the removal of a user to the RoleBindings of deleted namespaces. An undo could not tell afterward whether a
 * subject was removed, was replaced by another user of that name, or never had a token.
 */
import { RoleBinding } from '../../../crds/index.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import type { BindingObject, Subject } from '../../../lib/domain/rbac/policy.ts'
import { commitTransaction } from '../commit.ts'
import { kindPrefix } from '../entry.ts'
import { StatusError } from '../errors.ts'
import type { Registry } from '../registry.ts'
import { planUserRemoval } from './archive.ts'

/** Rejects if a log has changed meanwhile, so that the caller repeats the pass. */
export async function recordUserRemoval({ store, feed }: Registry, user: string): Promise<void> {
  const prefix = kindPrefix(RoleBinding)
  const logs = [...feed.logs.values()].filter((log) => log.outlivesNamespace && log.objectKey.startsWith(prefix))
  for (const log of logs) {
    if (log.removedUsers?.includes(user)) continue
    const revision = await commitTransaction(store, feed, planUserRemoval(log, user))
    if (revision === null) throw new Error(`the history of ${log.objectKey} has changed`)
  }
}

/** Adds a note for the subjects that it drops. Throws 410 if none remains. */
export function withoutRemovedUsers(object: ApiObject, removedUsers: readonly string[], notes: string[]): ApiObject {
  const { subjects = [] } = object as Partial<BindingObject>
  const isRemoved = ({ kind, name }: Subject): boolean => kind === 'User' && removedUsers.includes(name)
  const removed = subjects.filter(isRemoved)
  if (removed.length === 0) return object
  const names = removed.map(({ name }) => name).join(', ')
  const remaining = subjects.filter((subject) => !isRemoved(subject))
  if (remaining.length === 0) {
    const message = `all of its users were removed (${names}); to grant access again, run "flotilla user create"`
    throw new StatusError(410, 'Gone', message, {})
  }
  notes.push(`Users that were removed in the meantime are left out: ${names}.`)
  return { ...object, subjects: remaining }
}
