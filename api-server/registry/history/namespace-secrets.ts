/** Brings back the Secrets that were deleted with a namespace. Unlike its other objects, no manifest may have them. */
import { Secret } from '../../../crds/index.ts'
import { abbreviateList } from '../../../lib/util/text.ts'
import { storeKey } from '../entry.ts'
import { StatusError } from '../errors.ts'
import type { Registry } from '../registry.ts'

export interface SecretRecovery {
  readonly namespace: string
  /** The UID that the namespace had when it was deleted. */
  readonly formerUid: string
  readonly readsAllSecrets: boolean
  readonly isDryRun: boolean
  /** Undoes the deletion of one Secret, as the caller. */
  undoDeletion(name: string): Promise<void>
}

const MAX_NAMED = 20

/** Resolves with the notes for the user. A Secret that is refused stays in the history, and does not stop the others. */
export async function recoverSecrets(registry: Registry, recovery: SecretRecovery): Promise<string[]> {
  const { namespace, formerUid } = recovery
  const names = listDeletedSecrets(registry, namespace, formerUid)
  if (names.length === 0) return []
  const advice = `flotilla undo secret/NAME -n ${namespace}`
  if (!recovery.readsAllSecrets)
    return [`Its Secrets are not restored. A user who may list the Secrets of all namespaces can run: ${advice}`]
  if (recovery.isDryRun) return [`Its Secrets would be restored: ${abbreviateList(names, MAX_NAMED)}.`]

  const restored: string[] = []
  const failures: string[] = []
  for (const name of names) {
    try {
      await recovery.undoDeletion(name)
      restored.push(name)
    } catch (error) {
      if (!(error instanceof StatusError)) throw error
      failures.push(`The Secret ${name} is not restored: ${error.message}. To try again, run: ${advice}`)
    }
  }
  if (restored.length === 0) return failures
  return [`Its Secrets are restored: ${abbreviateList(restored, MAX_NAMED)}.`, ...failures]
}

function listDeletedSecrets({ feed }: Registry, namespace: string, uid: string): string[] {
  const prefix = storeKey(Secret, namespace, '')
  const logs = [...feed.logs.values()].filter(({ scope, outlivesNamespace }) => outlivesNamespace && scope === uid)
  return logs.map(({ objectKey }) => objectKey.slice(prefix.length)).toSorted()
}
