/** `flotilla image load` */

import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { nameUsers } from '../../../lib/images/usage.ts'
import type { Session } from '../client/session.ts'
import { printable } from '../terminal/output.ts'
import { openArchiveFile, spoolArchive } from './archive-file.ts'
import { listImageUsers } from './fleet.ts'
import { requireNamespaceLoad, sendToNamespace } from './namespace.ts'
import { requireFleetLoad, sendArchiveFile } from './send.ts'

interface LoadOptions {
  readonly machine?: readonly string[]
  readonly namespace?: string
}

const RESTARTABLE_KINDS = ['deployment', 'statefulset', 'daemonset', 'unit']

/** Returns 1 if any machine failed; the others still load the archive. */
export async function loadImages(session: Session, path: string, options: LoadOptions): Promise<number> {
  const { io, out } = session
  const { machine: machines, namespace } = options
  if (namespace && machines)
    throw new Error('the server chooses the machines for the images of a namespace; omit --machine')
  if (path === '-' && io.stdin.isTTY)
    throw new Error('standard input is a terminal; run "docker save IMAGE | flotilla image load -"')
  await (namespace ? requireNamespaceLoad(session, namespace) : requireFleetLoad(session, machines))
  await using file = path === '-' ? await spoolArchive(session, io.stdin) : await openArchiveFile(session, path)
  const { loaded, skipped, failed, replaced, warnings } = namespace
    ? await sendToNamespace(session, file, namespace)
    : await sendArchiveFile(session, file, machines)
  for (const { machine, names } of loaded) await out.line(printable(`${machine}: loaded ${names.join(', ')}`))
  for (const { machine, reason } of skipped) out.note(printable(`${machine}: skipped: ${reason}`))
  for (const { machine, reason } of failed) out.note(printable(`${machine}: ${reason}`))
  for (const warning of warnings) out.note(`warning: ${warning}`)
  if (replaced.length > 0) await noteRollouts(session, replaced, namespace)
  if (loaded.length === 0 && failed.length === 0) throw new Error('no machine received the archive')
  return failed.length > 0 ? 1 : 0
}

async function noteRollouts(
  session: Session,
  replaced: readonly string[],
  namespace: string | undefined,
): Promise<void> {
  const note = `running containers keep the previous build of ${replaced.join(', ')} until they restart`
  const allUsers = await listImageUsers(session, namespace).catch(ignoreApiError(403))
  if (allUsers === undefined) return session.out.note(`${note}; you may not list the workloads that use it`)
  const users = allUsers.filter(
    ({ references, isRevision }) => !isRevision && replaced.some((reference) => references.has(reference)),
  )
  const restartable = nameUsers(users).filter((name) => RESTARTABLE_KINDS.some((kind) => name.startsWith(`${kind}/`)))
  if (users.length === 0) return
  session.out.note(note)
  if (restartable.length > 0) session.out.note(`to roll out the new one: flotilla restart ${restartable.join(' ')}`)
}
