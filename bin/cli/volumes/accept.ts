/** `flotilla volume accept`: continues with a current copy whose disk was rolled back. */
import { sourceKey } from '../../../crds/backup/volume-backup.ts'
import { findCopyProblems, findCurrent, isRolledBack } from '../../../lib/domain/data-copies/copies.ts'
import { describeProblem } from '../../../lib/domain/data-copies/messages.ts'
import { printable } from '../../../lib/util/printable.ts'
import type { Session } from '../client/session.ts'
import { parseSource } from './backups.ts'
import { patchCopy, requireCopies } from './copies.ts'

export async function accept(session: Session, word: string, options: { readonly namespace?: string }): Promise<void> {
  const { api, out } = session
  const target = parseSource(word, options.namespace ?? api.namespace)
  const key = sourceKey(target)
  const copies = await requireCopies(session, target)
  const current = findCurrent(copies)
  if (current === undefined) throw new Error(`${key} has no current copy; "flotilla volume list" shows the volumes`)
  if (isRolledBack(current)) {
    await patchCopy(session, current, { acceptedRollback: current.status?.report?.rollback?.detectionTime })
    return await out.line(printable(`${key}: accepted the rolled-back data on ${current.spec.machineName}`))
  }
  const [problem] = findCopyProblems(copies)
  if (problem) throw new Error(printable(`${key} has no rollback to accept, but ${describeProblem(problem)}`))
  await out.line(`${key} unchanged: it has no rollback to accept`)
}
