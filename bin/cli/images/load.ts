/** `flotilla image load` */
import { nameUsers } from '../../../lib/images/usage.ts'
import type { Session } from '../client/session.ts'
import { printable } from '../terminal/output.ts'
import { openArchiveFile, spoolArchive } from './archive-file.ts'
import { listImageUsers } from './fleet.ts'
import { sendArchiveFile } from './send.ts'

const RESTARTABLE_KINDS = ['deployment', 'statefulset', 'daemonset', 'unit']

/** Returns 1 if any machine failed; the others still load the archive. */
export async function loadImages(session: Session, path: string, machines: readonly string[] = []): Promise<number> {
  const { io, out } = session
  if (path === '-' && io.stdin.isTTY)
    throw new Error('standard input is a terminal; run "docker save IMAGE | flotilla image load -"')
  await using file = path === '-' ? await spoolArchive(session, io.stdin) : await openArchiveFile(session, path)
  const { loaded, skipped, failed, replaced, warnings } = await sendArchiveFile(session, file, { machines })
  for (const { machine, names } of loaded) await out.line(printable(`${machine}: loaded ${names.join(', ')}`))
  for (const { machine, reason } of skipped) out.note(printable(`${machine}: skipped: ${reason}`))
  for (const { machine, reason } of failed) out.note(printable(`${machine}: ${reason}`))
  for (const warning of warnings) out.note(`warning: ${warning}`)
  if (replaced.length > 0) await noteRollouts(session, replaced)
  if (loaded.length === 0 && failed.length === 0) throw new Error('no machine received the archive')
  return failed.length > 0 ? 1 : 0
}

async function noteRollouts(session: Session, replaced: readonly string[]): Promise<void> {
  const users = (await listImageUsers(session)).filter(
    ({ references, isRevision }) => !isRevision && replaced.some((reference) => references.has(reference)),
  )
  const restartable = nameUsers(users).filter((name) => RESTARTABLE_KINDS.some((kind) => name.startsWith(`${kind}/`)))
  if (users.length === 0) return
  session.out.note(`running containers keep the previous build of ${replaced.join(', ')} until they restart`)
  if (restartable.length > 0) session.out.note(`to roll out the new one: flotilla restart ${restartable.join(' ')}`)
}
