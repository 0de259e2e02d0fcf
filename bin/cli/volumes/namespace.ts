/** Provides the namespace that receives a volume's data. A deleted one returns as with `flotilla undo`. */

import { ignoreApiError, isApiError } from '../../../lib/client/api-error.ts'
import type { UndoRequest } from '../../../lib/client/history.ts'
import { NAMESPACES, TRANSFERS } from '../../../lib/client/resources.ts'
import { callRoute, createObject, readObject } from '../../../lib/domain/operations/client/objects.ts'
import { requirePermissions } from '../../../lib/domain/operations/client/permissions.ts'
import { historyRoute, undoRoute } from '../../../lib/domain/operations/client/routes.ts'
import { printable } from '../../../lib/util/printable.ts'
import type { Session } from '../client/session.ts'

/** Resolves with the namespace's age in milliseconds, which is infinite if the caller may not read it. */
export async function ensureNamespace(session: Session, name: string): Promise<number> {
  const { api, out, signal } = session
  try {
    const { metadata } = await readObject(api, NAMESPACES, name, { signal })
    if (metadata.deletionTimestamp) throw new Error(`namespace ${name} is being deleted; try again when it is gone`)
    return Math.max(0, Date.now() - Date.parse(metadata.creationTimestamp ?? ''))
  } catch (error) {
    if (isApiError(error, 403)) {
      out.warn(`cannot check whether the namespace ${name} exists: ${error.message}`)
      return Number.POSITIVE_INFINITY
    }
    if (!isApiError(error, 404)) throw error
  }
  const createTransfers = { verb: 'create', group: TRANSFERS.group, resource: TRANSFERS.plural, namespace: name }
  await requirePermissions({ api, signal }, [createTransfers])
  const notes = await undoDeletion(session, name)
  if (notes === undefined)
    await createObject(api, NAMESPACES, { metadata: { name } }, { signal }).catch(ignoreApiError(409))
  await out.line(`namespace/${name} created`)
  for (const note of notes ?? []) out.note(printable(note))
  return 0
}

/** Resolves with the notes for the user, or with undefined if the caller cannot bring the namespace back. */
async function undoDeletion({ api, out, signal }: Session, name: string): Promise<string[] | undefined> {
  try {
    const { state, revisions } = await callRoute(api, historyRoute(NAMESPACES, name), { query: { limit: '1' }, signal })
    if (state !== 'Deleted') return undefined
    // With `from`, the undo cannot change a namespace that another client creates meanwhile.
    const body: UndoRequest = { from: revisions[0]?.revision }
    const { to, notes } = await callRoute(api, undoRoute(NAMESPACES, name), { body, signal })
    return [`the deleted namespace was recreated from revision ${to} of its history`, ...notes]
  } catch (error) {
    if (isApiError(error, 404, 409)) return undefined
    if (!isApiError(error, 400, 403, 410, 422)) throw error
    out.warn(printable(`cannot recreate the namespace ${name} from its history: ${error.message}`))
    return undefined
  }
}
