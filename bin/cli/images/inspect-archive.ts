/** Checks an image archive, and converts it for each machine into a form that every version of Docker loads. */
// biome-ignore lint/style/noRestrictedImports: an archive is streamed through its decompressor
import { spawn } from 'node:child_process'
import { pipeline, Readable } from 'node:stream'
import { createGunzip } from 'node:zlib'
import { detectCompression } from '../../../lib/archive/compression.ts'
import { type ArchiveContents, type ArchivedImage, extractBuilds, readContents } from '../../../lib/images/archive.ts'
import { selectBuilds } from '../../../lib/images/oci-layout.ts'
import { NotTarError } from '../../../lib/images/tar.ts'
import { isProgramMissing } from '../../../lib/os/command.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import type { ArchiveFile } from './archive-file.ts'

export interface InspectedArchive {
  /** Of an image for several platforms, the builds that the machines need. */
  readonly images: readonly ArchivedImage[]
  /** Turns the file's bytes into a plain archive with all builds. */
  decompress(chunks: AsyncIterable<Buffer>): Readable
  /** Turns the file's bytes into a plain or gzipped archive whose manifest.json lists the builds for a machine. */
  convert(chunks: AsyncIterable<Buffer>, architecture: string | undefined): AsyncIterable<Buffer>
}

const SAVE_ADVICE = 'create the archive with "docker save IMAGE -o FILE.tar"'

/** `architectures` are those of the machines. Throws if the file is damaged or contains no image. */
export async function inspectArchive(
  file: ArchiveFile,
  architectures: readonly (string | undefined)[],
  signal: AbortSignal,
): Promise<InspectedArchive> {
  if (file.sizeBytes === 0) throw new Error('the archive is empty; check that "docker save" succeeded')
  const { value: head } = await file.read().next()
  const compression = detectCompression(head)
  const decompress = (chunks: AsyncIterable<Buffer>): Readable => openDecompressed(chunks, compression, signal)
  const tar = decompress(file.read())
  let contents: ArchiveContents
  try {
    contents = await readContents(tar)
  } catch (cause) {
    signal.throwIfAborted()
    throw new Error(explainUnreadable(cause, compression), { cause })
  } finally {
    tar.destroy()
  }

  const { listed, builds, describe } = contents
  const hasUnlistedBuild = builds.some((build) => !listed.some(({ id }) => id === build.id))
  const isMultiPlatform = new Set(builds.map(({ image }) => image)).size < builds.length
  if (!hasUnlistedBuild && !isMultiPlatform) {
    if (listed.length === 0)
      throw new Error(
        `the archive contains no Linux image; ${SAVE_ADVICE}, after "docker import" if it is a file system from "docker export"`,
      )
    return { images: listed, decompress, convert: (chunks) => (compression === 'gzip' ? chunks : decompress(chunks)) }
  }
  const needed = [...new Set(architectures.flatMap((architecture) => selectBuilds(builds, architecture)))]
  // The caller refuses an image that no machine can run.
  const unusable = builds.filter((build) => !needed.some(({ image }) => image === build.image))
  return {
    images: [...needed, ...unusable].map(describe),
    decompress,
    async *convert(chunks, architecture) {
      const source = decompress(chunks)
      try {
        yield* extractBuilds(source, selectBuilds(builds, architecture))
      } finally {
        source.destroy()
      }
    },
  }
}

function explainUnreadable(error: unknown, compression: string | undefined): string {
  if (isProgramMissing(error))
    return `the archive is compressed with ${compression}, which is not installed; install it, or ${SAVE_ADVICE}`
  if (error instanceof NotTarError) return `the file is not a tar archive; ${SAVE_ADVICE}`
  const isZlibError = String((error as NodeJS.ErrnoException).code).startsWith('Z_')
  const problem = isZlibError ? describeDamage('gzip') : errorMessage(error)
  return `${problem}; create the archive again with "docker save"`
}

function describeDamage(compression: string): string {
  return `the archive's ${compression} data is damaged or truncated`
}

function openDecompressed(
  chunks: AsyncIterable<Buffer>,
  compression: string | undefined,
  signal: AbortSignal,
): Readable {
  const options = { objectMode: false, signal }
  if (compression === undefined) return Readable.from(chunks, options)
  if (compression === 'gzip') return pipeline(Readable.from(chunks, options), createGunzip(), () => {})
  return Readable.from(runDecompressor(compression, chunks), options)
}

async function* runDecompressor(program: string, chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  const child = spawn(program, ['-dc'], { stdio: ['pipe', 'pipe', 'ignore'] })
  const outcome = new Promise<Error | number | null>((resolve) => child.on('error', resolve).on('close', resolve))
  // If the input breaks off, the program fails.
  pipeline(chunks, child.stdin, () => {})
  try {
    yield* child.stdout
    const result = await outcome
    if (result instanceof Error) throw new Error(`cannot run ${program}: ${result.message}`, { cause: result })
    if (result !== 0) throw new Error(describeDamage(program))
  } finally {
    child.kill()
  }
}
