/** Reads images from an archive in Docker's format or the OCI layout. */
// biome-ignore lint/style/noRestrictedImports: an archive is streamed through its decompressor
import { spawn } from 'node:child_process'
import { pipeline, Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { createGunzip } from 'node:zlib'
import { limiter } from '../../../lib/async/limiter.ts'
import { type LocatedBuild, locateBuilds } from '../../../lib/images/archive.ts'
import { compressBlocks } from '../../../lib/images/compression.ts'
import { NotTarError } from '../../../lib/images/tar.ts'
import { isProgramMissing } from '../../../lib/os/command.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { CHUNK_BYTES, type Content, readCompression, type Spool, SpoolError } from './content.ts'
import { type ImageSource, readDiffIds, type SourceBuild } from './source.ts'

/** The size of Node.js's thread pool. */
const COMPRESSION_THREADS = 4
const SAVE_ADVICE = 'create the archive with "docker save IMAGE -o FILE.tar"'

/** Rejects if the file is damaged or contains no image. */
export async function openArchiveSource(file: Content, spool: Spool, signal: AbortSignal): Promise<ImageSource> {
  if (file.sizeBytes === 0) throw new Error('the archive is empty; check that "docker save" succeeded')
  const { tar, located } = await indexArchive(file, spool, signal)
  if (located.length === 0)
    throw new Error(
      `the archive contains no Linux image; ${SAVE_ADVICE}, after "docker import" if it is a file system from "docker export"`,
    )
  const builds: SourceBuild[] = []
  const layers = new Map<string, Content>()
  for (const { configFile, layerFiles, ...build } of located) {
    const config = await buffer(tar.slice(configFile.offset, configFile.size).read())
    const diffIds = readDiffIds(config)
    builds.push({ ...build, config, diffIds })
    for (const [position, diffId] of diffIds.entries()) {
      const layer = layerFiles[position]
      if (layer) layers.set(diffId, tar.slice(layer.offset, layer.size))
    }
  }
  const readLayers: ImageSource['readLayers'] = async (diffIds) => {
    for (const [diffId, layer] of layers)
      if (diffIds.includes(diffId)) layers.set(diffId, await compressLayer(layer, spool))
    return layers
  }
  const serialize = limiter(1)
  return { builds, readLayers: (diffIds) => serialize(() => readLayers(diffIds)) }
}

/** Returns the layer itself if it is compressed already, or if there is no room for a compressed copy. */
export async function compressLayer(layer: Content, spool: Spool): Promise<Content> {
  if ((await readCompression(layer)) !== undefined) return layer
  try {
    return await spool.add(compressBlocks(layer.read(), COMPRESSION_THREADS))
  } catch (error) {
    if (error instanceof SpoolError) return layer
    throw error
  }
}

async function indexArchive(
  file: Content,
  spool: Spool,
  signal: AbortSignal,
): Promise<{ tar: Content; located: LocatedBuild[] }> {
  const compression = await readCompression(file)
  try {
    const tar = compression === undefined ? file : await spool.add(decompress(file, compression))
    const stream = Readable.from(tar.read(), { signal })
    return { tar, located: await locateBuilds(stream).finally(() => stream.destroy()) }
  } catch (cause) {
    signal.throwIfAborted()
    throw cause instanceof SpoolError ? cause : new Error(explainUnreadable(cause, compression), { cause })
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

function decompress(file: Content, compression: string): AsyncIterable<Buffer> {
  if (compression !== 'gzip') return runDecompressor(compression, file.read())
  return pipeline(file.read(), createGunzip({ chunkSize: CHUNK_BYTES }), () => {})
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
