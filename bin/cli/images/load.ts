/** `flotilla image load` */

import { stat } from 'node:fs/promises'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { nameUsers } from '../../../lib/domain/images/usage.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { printable } from '../../../lib/util/printable.ts'
import type { Session } from '../client/session.ts'
import { openArchiveSource } from './archive-source.ts'
import { createSpool } from './content.ts'
import { findNamedImage } from './docker.ts'
import { withDockerSource } from './docker-source.ts'
import { listImageUsers } from './fleet.ts'
import { requireNamespaceLoad, sendToNamespace } from './namespace.ts'
import { requireFleetLoad, sendToFleet } from './send.ts'
import type { ImageSource } from './source.ts'
import { createTransfer } from './transfer.ts'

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
  const { loaded, skipped, failed, replaced, warnings } = await withSource(session, path, async (source) => {
    const transfer = createTransfer(source)
    const result = namespace
      ? await sendToNamespace(session, transfer, namespace)
      : await sendToFleet(session, transfer, machines)
    if (io.stderr.isTTY && result.loaded.length > 0) out.note(transfer.describe())
    return result
  })
  for (const { machine, names } of loaded) await out.line(printable(`${machine}: loaded ${names.join(', ')}`))
  for (const { machine, reason } of skipped) out.note(printable(`${machine}: skipped: ${reason}`))
  for (const { machine, reason } of failed) out.note(printable(`${machine}: ${reason}`))
  for (const warning of warnings) out.note(`warning: ${warning}`)
  if (replaced.length > 0) await noteRollouts(session, replaced, namespace)
  if (loaded.length === 0 && failed.length === 0) throw new Error('no machine received the archive')
  return failed.length > 0 ? 1 : 0
}

/** An image is often named after a directory, so only a file takes precedence over it. */
async function withSource<T>(session: Session, path: string, work: (source: ImageSource) => Promise<T>): Promise<T> {
  const { io, signal } = session
  const isArchive =
    path === '-' || !/^\w/.test(path) || (await stat(path).catch(() => undefined))?.isDirectory() === false
  if (!isArchive) {
    const image = await findNamedImage(path, signal).catch((cause: unknown) => {
      signal.throwIfAborted()
      throw new Error(`${path} is neither a file nor an image on your Docker: ${errorMessage(cause)}`)
    })
    return withDockerSource(session, [image], undefined, work)
  }
  await using spool = createSpool(io.env, signal)
  const file = path === '-' ? await spool.add(io.stdin) : await spool.open(path)
  return await work(await openArchiveSource(file, spool, signal))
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
