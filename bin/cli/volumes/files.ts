/** `flotilla volume files` and `delete-files`. */
import { type BackupSource, sourceKey } from '../../../crds/backup/volume-backup.ts'
import { attach } from '../../../lib/client/exec.ts'
import { CLAIMS, objectPath } from '../../../lib/client/resources.ts'
import { checkClaimPath, FILES_SUBRESOURCE, type FileReport } from '../../../lib/domain/agent-api/volume-files.ts'
import { requireFeature } from '../../../lib/domain/operations/client/fleet-info.ts'
import { readObject } from '../../../lib/domain/operations/client/objects.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { printable } from '../../../lib/util/printable.ts'
import { formatBytes } from '../../../lib/util/quantities.ts'
import type { Session } from '../client/session.ts'
import { tablePrinter } from '../terminal/table.ts'
import { type ListOptions, parseClaim } from './backups.ts'

const COLUMNS = ['Size', 'Files', 'Modified', 'Path'].map((name) => ({ name }))

export async function listFiles(session: Session, word: string, path: string, options: ListOptions): Promise<void> {
  const { out } = session
  const claim = await resolveClaim(session, word, options.namespace, 'listed')
  const { entries, count, bytes } = await requestFiles(session, claim, path, 'list')
  const rows = entries.map((entry) => {
    const name = printable(`${entry.path}${entry.isDirectory ? '/' : ''}`)
    return { cells: [formatBytes(entry.bytes), entry.files, entry.modified?.replace(/\.\d+Z$/, 'Z'), name] }
  })
  if (options.output) await out.json(entries)
  else if (count === 0) out.note('there are no files')
  else await out.write(tablePrinter(COLUMNS).print(rows))
  if (count > entries.length)
    out.note(`these are the largest ${entries.length} of ${count} entries, which together use ${formatBytes(bytes)}`)
}

/** Like `rm`, continues after a path that fails. */
export async function deleteFiles(
  session: Session,
  word: string,
  paths: readonly string[],
  { namespace }: Pick<ListOptions, 'namespace'>,
): Promise<number> {
  const { out, signal } = session
  if (paths.length === 0) throw new Error('name the files to delete; "flotilla volume files" lists them')
  const problem = paths.map((path) => checkClaimPath(path, true)).find(Boolean)
  if (problem) throw new Error(problem)
  const claim = await resolveClaim(session, word, namespace, 'deleted')
  let exitCode = 0
  for (const path of paths) {
    try {
      const { files, bytes } = await requestFiles(session, claim, path, 'delete')
      const amount = `${files} ${files === 1 ? 'file' : 'files'}, ${formatBytes(bytes)}`
      await out.line(printable(`${sourceKey(claim)}: deleted ${path} (${amount})`))
    } catch (error) {
      if (signal.aborted) throw error
      out.note(printable(`error: ${errorMessage(error)}`))
      exitCode = 1
    }
  }
  return exitCode
}

async function resolveClaim(
  session: Session,
  word: string,
  namespace: string | undefined,
  participle: string,
): Promise<BackupSource> {
  const { api, signal } = session
  const claim = parseClaim(word, namespace ?? api.namespace, participle)
  await requireFeature(session, 'ClaimFiles')
  await readObject(api, CLAIMS, claim.name, { namespace: claim.namespace, signal })
  return claim
}

async function requestFiles(
  { api, out, signal }: Session,
  { name, namespace }: BackupSource,
  path: string,
  action: 'list' | 'delete',
): Promise<FileReport> {
  const query = new URLSearchParams({ do: action, path })
  const socket = await api.openSocket(`${objectPath(CLAIMS, name, namespace)}/${FILES_SUBRESOURCE}?${query}`, signal)
  const chunks: Buffer[] = []
  await attach(socket, { stdout: async (chunk) => void chunks.push(chunk), stderr: out.errorBytes }, signal)
  return JSON.parse(Buffer.concat(chunks).toString())
}
