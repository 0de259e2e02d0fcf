/** Reads images from an archive in Docker's format or the OCI layout. */
import { detectCompression } from '../../../lib/archive/compression.ts'
import { limiter } from '../../../lib/async/limiter.ts'
import { type ArchivedFile, type LocatedBuild, locateBuilds } from '../../../lib/domain/images/archive.ts'
import { compressBlocks } from '../../../lib/domain/images/compression.ts'
import { readDiffIds } from '../../../lib/domain/images/layer-offer.ts'
import { NotTarError, peek, readTar } from '../../../lib/domain/images/tar.ts'
import { isProgramMissing } from '../../../lib/os/command.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { type Content, readCompression, type Spool, SpoolError } from './content.ts'
import { decompress, describeDamage, sliceUnpacked, type Unpack } from './decompress.ts'
import type { ImageSource, SourceBuild } from './source.ts'

/** The size of Node.js's thread pool. */
const COMPRESSION_THREADS = 4
const SAVE_ADVICE = 'create the archive with "docker save IMAGE -o FILE.tar"'

/** Rejects if the file is damaged or contains no image. */
export async function openArchiveSource(file: Content, spool: Spool, signal: AbortSignal): Promise<ImageSource> {
  if (file.sizeBytes === 0) throw new Error('the archive is empty; check that "docker save" succeeded')
  const compression = await readCompression(file)
  const unpack: Unpack = () => decompress(file, compression, signal)
  const located = await indexArchive(unpack).catch((cause: unknown) => {
    signal.throwIfAborted()
    throw new Error(explainUnreadable(cause, compression), { cause })
  })
  if (located.length === 0)
    throw new Error(
      `the archive contains no Linux image; ${SAVE_ADVICE}, after "docker import" if it is a file system from "docker export"`,
    )
  const builds: SourceBuild[] = []
  const files = new Map<string, ArchivedFile>()
  for (const { layerFiles, ...build } of located) {
    const diffIds = readDiffIds(build.config)
    builds.push({ ...build, diffIds })
    for (const [position, diffId] of diffIds.entries()) {
      const layerFile = layerFiles[position]
      if (layerFile) files.set(diffId, layerFile)
    }
  }
  const layers = new Map<string, Content>()
  const readLayers: ImageSource['readLayers'] = async (diffIds) => {
    const wanted = [...files].filter(([diffId]) => diffIds.includes(diffId) && !layers.has(diffId))
    if (compression === undefined) {
      for (const [diffId, { offset, size }] of wanted)
        layers.set(diffId, await compressLayer(file.slice(offset, size), spool))
    } else if (wanted.length > 0) {
      const extracted = await extractLayers(unpack, new Set(wanted.map(([, { offset }]) => offset)), spool)
      for (const [diffId, { offset, size }] of wanted)
        layers.set(diffId, extracted.get(offset) ?? sliceUnpacked(unpack, offset, size))
    }
    return layers
  }
  const serialize = limiter(1)
  let original: Promise<Content> | undefined
  const readOriginal: ImageSource['readOriginal'] = (wanted) => {
    if (located.some(({ id, isListed }) => !isListed && wanted.some((build) => build.id === id))) return undefined
    original ??= compressLayer(file, spool)
    return original
  }
  return { builds, readOriginal, readLayers: (diffIds) => serialize(() => readLayers(diffIds)) }
}

/** Returns the layer itself if it is compressed already, or if there is no room for a compressed copy. */
export async function compressLayer(layer: Content, spool: Spool): Promise<Content> {
  if ((await readCompression(layer)) !== undefined) return layer
  try {
    return await spool.add(compressBlocks(layer.read(), { threads: COMPRESSION_THREADS }))
  } catch (error) {
    if (error instanceof SpoolError) return layer
    throw error
  }
}

/** Stores compressed copies of the layers at these offsets, in one pass and for as long as there is room. */
async function extractLayers(
  unpack: Unpack,
  offsets: ReadonlySet<number>,
  spool: Spool,
): Promise<Map<number, Content>> {
  const extracted = new Map<number, Content>()
  const tar = unpack()
  try {
    for await (const entry of readTar(tar)) {
      if (!offsets.has(entry.offset)) continue
      const { head, content } = await peek(entry.content)
      const compressed = detectCompression(head) ? content : compressBlocks(content, { threads: COMPRESSION_THREADS })
      extracted.set(entry.offset, await spool.add(compressed))
      if (extracted.size === offsets.size) break
    }
  } catch (error) {
    if (!(error instanceof SpoolError)) throw error
  } finally {
    await tar.return(undefined)
  }
  return extracted
}

async function indexArchive(unpack: Unpack): Promise<LocatedBuild[]> {
  const tar = unpack()
  try {
    const located = await locateBuilds(tar)
    for await (const _padding of tar) {
      // The decompressor verifies its checksum at the end.
    }
    return located
  } finally {
    await tar.return(undefined)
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
