/** The archive that `flotilla volume import` uploads: that of a directory, a file, or standard input. */
import { createReadStream } from 'node:fs'
import { stat } from 'node:fs/promises'
import { addAbortSignal, type Readable } from 'node:stream'
import type { ImportSettings } from '../../../../crds/machine/volume-transfer.ts'
import { describeTarFailure, startTar } from '../../../../lib/archive/tar-process.ts'
import type { Session } from '../../client/session.ts'
import { step } from '../../terminal/progress.ts'
import { detectFormat, HEAD_BYTES } from './detect-format.ts'
import { findLocalTar } from './local-tar.ts'
import { describeChange, describeUnreadable, scanDirectory } from './scan-directory.ts'

export interface ArchiveSource {
  readonly settings: Pick<ImportSettings, 'compression' | 'sizeBytes' | 'entries' | 'allowLive'>
  /** Call it once. It throws instead of ending if the archive may lack something. */
  read(): AsyncIterable<Buffer>
}

/** Rejects if the input cannot be imported. The source is closed when the session's signal aborts. */
export async function openSource(session: Session, from: string, allowLive: boolean): Promise<ArchiveSource> {
  const { io, signal } = session
  if (from === '-') {
    if (io.stdin.isTTY) throw new Error('standard input is a terminal; pipe a tar archive into the command')
    return await openStream(addAbortSignal(signal, io.stdin), 'standard input', allowLive)
  }
  try {
    const stats = await stat(from)
    if (stats.isDirectory()) return await openDirectory(session, from, allowLive)
    const { settings, read } = await openStream(createReadStream(from, { signal }), JSON.stringify(from), allowLive)
    const hasKnownSize = stats.isFile() && settings.compression === undefined
    return { settings: { ...settings, ...(hasKnownSize && { sizeBytes: stats.size }) }, read }
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException
    if (code === 'ENOENT') throw new Error(`${JSON.stringify(from)} does not exist; name a directory, an archive or -`)
    throw code === 'EACCES' ? new Error(describeUnreadable(from)) : error
  }
}

async function openStream(stream: Readable, label: string, allowLive: boolean): Promise<ArchiveSource> {
  const chunks: AsyncIterableIterator<Buffer> = stream[Symbol.asyncIterator]()
  let head = Buffer.alloc(0)
  while (head.length < HEAD_BYTES) {
    const { done, value } = await chunks.next()
    if (done) break
    head = Buffer.concat([head, value])
  }
  const { isGzipped, isConsistentExport } = detectFormat(head, label)
  return {
    // A database recovers from a consistent export as from a power cut.
    settings: { ...(isGzipped && { compression: 'Gzip' }), allowLive: allowLive || isConsistentExport },
    read: async function* () {
      yield head
      yield* chunks
    },
  }
}

async function openDirectory(session: Session, directory: string, allowLive: boolean): Promise<ArchiveSource> {
  const { out, signal } = session
  const { create, env } = await findLocalTar(session)
  const before = await step(out, `checking ${directory}`, () => scanDirectory(directory, allowLive, signal))
  if (before.sockets > 0) out.note(`warning: sockets are left out; ${directory} has ${before.sockets}`)
  return {
    settings: { sizeBytes: before.bytes, entries: before.entries, allowLive },
    read: async function* () {
      const tar = startTar(create, { cwd: directory, env, signal })
      tar.stdin.end()
      yield* tar.stdout
      const result = await tar.ended
      // tar misses the changes to files that it has read already.
      const after = await scanDirectory(directory, allowLive, signal)
      if (after.fingerprint !== before.fingerprint) throw new Error(describeChange(after.lastChangedPath))
      if (result.code !== 0) throw new Error(`cannot read ${directory}: ${describeTarFailure(result)}`)
      if (result.diagnostic) out.note(`warning: ${result.diagnostic}`)
    },
  }
}
