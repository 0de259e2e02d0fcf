/** Fills a staging directory from the archive that a client uploads. */
import { chmod, chown, mkdir, opendir, rename, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Readable } from 'node:stream'
import type { ImportSettings, TransferProgress } from '../../../crds/machine/volume-transfer.ts'
import { childController } from '../../../lib/async/abort.ts'
import { runOrThrow } from '../../../lib/os/command.ts'
import { syncFileSystem } from '../../../lib/os/durable-file.ts'
import { readTextOrEmpty } from '../../../lib/os/files.ts'
import { formatBytes } from '../../../lib/util/quantities.ts'
import { checkRoom, watchSpace } from '../../backups/staging/scratch.ts'
import { WALK_TIMEOUT_MS } from '../../backups/walk.ts'
import { directoryBytes } from '../../pods/pressure/usage.ts'
import { statIfExists } from '../../pods/volumes/host-path.ts'
import type { Work } from '../work.ts'
import type { Contents } from './listing.ts'
import { unpackArchive } from './unpack.ts'

/** As for a new volume. */
const DEFAULT_ROOT_MODE = 0o777

/** Creates `data`, unless an earlier call has. It appears only after the whole archive was checked and is on disk. */
export async function receiveImport(staging: string, data: string, work: Work): Promise<TransferProgress> {
  const resultFile = join(staging, 'result.json')
  if (await statIfExists(data)) return JSON.parse(readTextOrEmpty(resultFile))
  const directory = join(staging, 'upload')
  if (await statIfExists(directory))
    throw new Error('the agent restarted during the upload; run "flotilla volume import" again')
  await mkdir(directory)

  const { transfer, uploads, signal } = work
  const settings = transfer.spec.import ?? {}
  const contents = await uploads.receive(work, (archive, uploading) => unpack(archive, directory, settings, uploading))
  if (settings.entries !== undefined && settings.entries !== contents.entries)
    throw new Error(`the source has ${settings.entries} entries, but its archive has ${contents.entries}`)
  const warnings = await completeRoot(directory, contents)
  const longCommand = { timeoutMs: WALK_TIMEOUT_MS, signal }
  if (settings.owner) {
    const numericOwner = `+${settings.owner.replace(':', ':+')}`
    await runOrThrow('chown', ['--recursive', '--no-dereference', numericOwner, directory], longCommand)
  }
  const bytes = await directoryBytes(directory, signal, WALK_TIMEOUT_MS)
  const summary = `${describeSize(contents, bytes)}, ${await describeRoot(directory)}`
  const result = { bytes, note: [summary, ...warnings, ...contents.warnings].join('; ') }
  await writeFile(resultFile, JSON.stringify(result))
  await syncFileSystem(staging, signal)
  await rename(directory, data)
  return result
}

/** Stops before the disk is full, because running applications share it. */
async function unpack(
  archive: Readable,
  directory: string,
  settings: ImportSettings,
  signal: AbortSignal,
): Promise<Contents> {
  const { sizeBytes = 0, entries = 0, compression, allowLive = false } = settings
  const { dev } = await stat(directory)
  await checkRoom([{ scratch: { path: directory, device: dev }, bytes: sizeBytes, inodes: entries }])
  const stop = childController(signal)
  const watch = await watchSpace(directory, (error) => stop.abort(error))
  try {
    const isGzipped = compression === 'Gzip'
    return await unpackArchive(archive, directory, { isGzipped, allowLive, signal: stop.signal })
  } finally {
    clearInterval(watch)
    stop.abort()
  }
}

/** Sets the root's owner and mode if the archive lacks them. Returns warnings about layouts that are often a mistake. */
async function completeRoot(directory: string, { hasRoot, entries, firstOwner }: Contents): Promise<string[]> {
  if (hasRoot) return entries === 1 ? ['warning: the source is empty'] : []
  await chown(directory, firstOwner.uid, firstOwner.gid)
  await chmod(directory, DEFAULT_ROOT_MODE)
  const listing = await opendir(directory)
  const first = await listing.read()
  const second = await listing.read()
  await listing.close()
  const isWrapped = second === null && first?.isDirectory()
  const problem = isWrapped
    ? `all files are in the subdirectory "${first?.name}"`
    : 'the archive lacks its root directory'
  return [`warning: ${problem}, unlike with "tar -C DIRECTORY -c ."`]
}

function describeSize({ entries, hasRoot }: Contents, bytes: number): string {
  const count = hasRoot ? entries - 1 : entries
  return `${count} ${count === 1 ? 'entry' : 'entries'}, ${formatBytes(bytes)}`
}

async function describeRoot(directory: string): Promise<string> {
  const { uid, gid, mode } = await stat(directory)
  return `root directory with owner ${uid}:${gid} and mode ${(mode & 0o7777).toString(8)}`
}
