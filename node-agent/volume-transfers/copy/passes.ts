/** The passes that copy one directory from another machine. Each can be repeated after a failure. */
import { randomBytes } from 'node:crypto'
import { constants, createReadStream } from 'node:fs'
import { lutimes, stat, unlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Duplex } from 'node:stream'
import { TerminalError } from '../../../lib/controller/controller.ts'
import type { SourceContent } from '../../../lib/domain/agent-api/move-source.ts'
import { buildManifest } from './build-manifest.ts'
import { DIFFERENT_CONTENT, type Difference, findDifferences } from './compare.ts'
import { absolutePath, findLargeFiles, type LargeFile, type TreePath } from './file-queries.ts'
import { type Batches, decodeListing, encodeListing, flatten, receiveListing } from './listing.ts'
import type { ManifestEntry } from './manifest.ts'
import { type PullOptions, pullInPlace, pullTree } from './rsync.ts'

export interface Copy extends PullOptions {
  readonly connect: (read: SourceContent) => Promise<Duplex>
  /** Holds the manifests. It must be on the file system of `directory`, and outside it. */
  readonly scratch: string
}

const SOURCE_MANIFEST = 'source.manifest'
const COPY_MANIFEST = 'copy.manifest'
const RSYNC = { content: 'rsync' } as const

/** Copies while the application runs, so the result may be inconsistent. */
export async function runLivePass(copy: Copy): Promise<void> {
  const updated = await updateLargeFiles(copy)
  await pullTree(await copy.connect(RSYNC), { ...copy, isLive: true, excluded: updated })
}

/**
 * Resolves only if the copy is identical to its source, which must not change. rsync skips a file whose size and time
 * are unchanged, so the entries that the comparison finds are copied once more, and only those are read again.
 */
export async function runFinalPass(copy: Copy): Promise<void> {
  const { directory, scratch, signal } = copy
  await updateLargeFiles(copy)
  await pullTree(await copy.connect(RSYNC), copy)

  const hashKey = randomBytes(16).toString('hex')
  await saveManifests(copy, hashKey)
  const load = (name: string): AsyncGenerator<ManifestEntry> => loadManifest(join(scratch, name), signal)
  let isIdentical = true
  for await (const difference of findDifferences(load(SOURCE_MANIFEST), load(COPY_MANIFEST))) {
    isIdentical = false
    await invalidate(directory, difference)
  }
  if (isIdentical) return

  await updateLargeFiles(copy)
  await pullTree(await copy.connect(RSYNC), copy)
  const { ctimeNs } = await stat(join(scratch, COPY_MANIFEST), { bigint: true })
  const repaired = flatten(buildManifest(directory, { hashKey, changedSinceNs: String(ctimeNs) }, signal))
  for await (const difference of findDifferences(load(SOURCE_MANIFEST), repaired)) throw mismatchError(difference)
}

/**
 * Writes only the changed blocks of large files, which saves time and the room for a second copy. Sparse files are left
 * out, because their new holes would be filled. Resolves with the files that it has covered.
 */
async function updateLargeFiles(copy: Copy): Promise<TreePath[]> {
  const { connect, directory, signal } = copy
  const present = new Set((await findLargeFiles(directory, signal)).map(({ path }) => path))
  if (present.size === 0) return []
  const paths: TreePath[] = []
  const originals = receiveListing<LargeFile>(await connect({ content: 'large-files' }), signal)
  for await (const { path, isSparse } of flatten(originals)) if (!isSparse && present.has(path)) paths.push(path)
  if (paths.length > 0) await pullInPlace(await connect(RSYNC), paths, copy)
  return paths
}

/** Both machines read their trees at the same time. */
async function saveManifests({ connect, directory, scratch, signal }: Copy, hashKey: string): Promise<void> {
  const save = (name: string, entries: Batches<ManifestEntry>): Promise<void> =>
    writeFile(join(scratch, name), encodeListing(entries))
  const connection = await connect({ content: 'manifest', hashKey })
  connection.on('error', () => {}) // reading reports it
  const results = await Promise.allSettled([
    save(SOURCE_MANIFEST, receiveListing(connection, signal)),
    save(COPY_MANIFEST, buildManifest(directory, { hashKey }, signal)),
  ])
  connection.destroy()
  for (const result of results) if (result.status === 'rejected') throw result.reason
}

async function* loadManifest(file: string, signal: AbortSignal): AsyncGenerator<ManifestEntry> {
  yield* flatten(decodeListing<ManifestEntry>(createReadStream(file, { signal })))
}

/** Makes rsync transfer the entry again. It updates directories in any case. */
async function invalidate(directory: string, { problem, copied }: Difference): Promise<void> {
  if (copied === undefined || (copied.mode & constants.S_IFMT) === constants.S_IFDIR) return
  const path = absolutePath(directory, copied.path)
  const now = new Date()
  // A file that stays is the basis of a delta transfer.
  if (problem === DIFFERENT_CONTENT) await lutimes(path, now, now)
  else await unlink(path)
}

function mismatchError({ path, problem }: Difference): TerminalError {
  const name = JSON.stringify(Buffer.from(path, 'latin1').toString())
  return new TerminalError(
    `the copy differs from the source: ${name} ${problem}; ` +
      'check that no other process writes to the source, and check rsync and the disks of both machines',
  )
}
