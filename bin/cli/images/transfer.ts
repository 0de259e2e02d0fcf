/** Packs the layers that a receiver lacks into an archive, and reports the progress of sending it. */
import { randomBytes } from 'node:crypto'
import { Readable } from 'node:stream'
import { ConnectionLostError } from '../../../lib/client/exec.ts'
import { RESEND_ARCHIVE } from '../../../lib/domain/agent-api/images.ts'
import { computeChainIds, MISSING_LAYERS } from '../../../lib/domain/images/layer-offer.ts'
import { END_OF_ARCHIVE, tarHeader, tarPadding } from '../../../lib/domain/images/tar.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { groupBy } from '../../../lib/util/group-by.ts'
import { formatBytes } from '../../../lib/util/quantities.ts'
import type { Session } from '../client/session.ts'
import type { Content } from './content.ts'
import type { ImageSource, SourceBuild } from './source.ts'

export interface UploadPlan {
  readonly builds: readonly SourceBuild[]
  /** The diff IDs of the layers to send. */
  readonly missing: readonly string[]
  /** For each build that omits layers, the chain ID of the highest one. */
  readonly omitted: readonly string[]
  /** Sends the user's archive unchanged, if there is one. */
  readonly prefersOriginal?: boolean
}

export interface Transfer {
  readonly source: ImageSource
  /** Compresses the layers before it calls `upload`, because a receiver disconnects a silent client. */
  send<T>(plan: UploadPlan, upload: (archive: Readable) => Promise<T>): Promise<T>
  describe(): string
}

const FILE_MODE = 0o644
const MAX_FULL_SENDS = 3
const CONNECTION_LOST = 'the connection was lost during the upload; check "flotilla status", and repeat the command'
const TERMINAL_PROGRESS_MS = 200
const LOG_PROGRESS_MS = 10_000

export function listChainIds(builds: readonly SourceBuild[]): string[] {
  return [...new Set(builds.flatMap(({ diffIds }) => computeChainIds(diffIds)))]
}

/** `present` are the chain IDs that the receiver has reported. */
export function planUpload(builds: readonly SourceBuild[], present: readonly string[] = []): UploadPlan {
  const missing = new Set<string>()
  const omitted = new Set<string>()
  for (const { diffIds } of builds) {
    const chainIds = computeChainIds(diffIds)
    const firstMissing = chainIds.findIndex((chainId) => !present.includes(chainId))
    const omittedCount = firstMissing === -1 ? chainIds.length : firstMissing
    const highest = chainIds[omittedCount - 1]
    if (highest !== undefined) omitted.add(highest)
    for (const diffId of diffIds.slice(omittedCount)) missing.add(diffId)
  }
  return { builds, missing: [...missing], omitted: [...omitted] }
}

/**
 * Repeats an upload with all layers if a machine has lost an omitted one, or has removed a damaged one. It reports that
 * as an error, or among the `listProblems` of a result. After the last attempt, such a result is returned.
 */
export async function sendUntilIntact<T>(
  plan: UploadPlan,
  send: (plan: UploadPlan) => Promise<T>,
  listProblems: (result: T) => readonly string[] = () => [],
): Promise<T> {
  const needsResend = (problem: string): boolean => problem.includes(RESEND_ARCHIVE) || problem.includes(MISSING_LAYERS)
  const maxSends = MAX_FULL_SENDS + Number(plan.omitted.length > 0)
  for (let count = 1; count <= maxSends; count++) {
    try {
      const result = await send(count === 1 ? plan : { ...plan, ...planUpload(plan.builds) })
      if (count === maxSends || !listProblems(result).some(needsResend)) return result
    } catch (error) {
      if (error instanceof ConnectionLostError) throw new Error(CONNECTION_LOST, { cause: error })
      if (!needsResend(errorMessage(error))) throw error
    }
  }
  throw new Error(
    'its Docker does not release a damaged layer of the image; check its disk, restart its Docker, and load the image again',
  )
}

export function createTransfer(source: ImageSource): Transfer {
  const allLayers = new Set<string>()
  const sentLayers = new Set<string>()
  let sentBytes = 0
  let unsentBytes = 0
  return {
    source,
    async send(plan, upload) {
      const { builds, missing } = plan
      for (const diffId of builds.flatMap(({ diffIds }) => diffIds)) allLayers.add(diffId)
      for (const diffId of missing) sentLayers.add(diffId)
      const parts = await prepareArchive(source, plan)
      let remainingBytes = parts.reduce((sum, part) => sum + (Buffer.isBuffer(part) ? part.length : part.sizeBytes), 0)
      unsentBytes += remainingBytes
      async function* readCounted(): AsyncGenerator<Buffer> {
        for (const part of parts)
          for await (const chunk of Buffer.isBuffer(part) ? [part] : part.read()) {
            if (archive.destroyed) return
            remainingBytes -= chunk.length
            unsentBytes -= chunk.length
            sentBytes += chunk.length
            yield chunk
          }
      }
      const archive: Readable = Readable.from(readCounted(), { objectMode: false })
      try {
        return await upload(archive)
      } finally {
        archive.destroy()
        unsentBytes -= remainingBytes
      }
    },
    describe() {
      if (sentBytes === 0) return 'preparing the layers'
      const total = unsentBytes > 0 ? ` of ${formatBytes(sentBytes + unsentBytes)}` : ''
      const skippedCount = allLayers.size - sentLayers.size
      const skipped = skippedCount > 0 ? `; the fleet already had ${skippedCount} of ${allLayers.size} layers` : ''
      return `sent ${formatBytes(sentBytes)}${total}${skipped}`
    },
  }
}

async function prepareArchive(source: ImageSource, plan: UploadPlan): Promise<(Buffer | Content)[]> {
  const { builds, missing, prefersOriginal } = plan
  const original = prefersOriginal && (await source.readOriginal?.(builds))
  if (original) return [original]
  const layers = [...(await source.readLayers(missing))].filter(([diffId]) => missing.includes(diffId))
  return packArchive(builds, new Map(layers))
}

/** An archive in Docker's format, whose manifest also names the layers that are not in `layers`. */
function packArchive(builds: readonly SourceBuild[], layers: ReadonlyMap<string, Content>): (Buffer | Content)[] {
  const parts: (Buffer | Content)[] = []
  const addFile = (name: string, content: Buffer | Content): void => {
    const sizeBytes = Buffer.isBuffer(content) ? content.length : content.sizeBytes
    parts.push(tarHeader(name, sizeBytes, FILE_MODE), content, tarPadding(sizeBytes))
  }
  // containerd locks and resumes a partial import by its file name, so no two loads may share one.
  const uniqueName = (): string => randomBytes(32).toString('hex')
  const paths = new Map(builds.flatMap(({ diffIds }) => diffIds).map((id) => [id, `${uniqueName()}/layer.tar`]))
  for (const [diffId, path] of paths) {
    const layer = layers.get(diffId)
    if (layer) addFile(path, layer)
  }
  const manifest: object[] = []
  for (const aliases of groupBy(builds, ({ id }) => id).values()) {
    const { config, diffIds } = aliases[0] as SourceBuild
    const Config = `${uniqueName()}.json`
    addFile(Config, config)
    const RepoTags = aliases.flatMap(({ references }) => references)
    manifest.push({ Config, RepoTags, Layers: diffIds.map((diffId) => paths.get(diffId)) })
  }
  addFile('manifest.json', Buffer.from(JSON.stringify(manifest)))
  return [...parts, END_OF_ARCHIVE]
}

/** Until it is disposed, updates one line on a terminal, and otherwise prints a line now and then. */
export function showProgress({ io: { stderr } }: Session, { describe }: Transfer): Disposable {
  const clear = stderr.isTTY ? '\r\u001b[K' : ''
  const print = (): void => void stderr.write(stderr.isTTY ? clear + describe() : `${describe()}\n`)
  const timer = setInterval(print, stderr.isTTY ? TERMINAL_PROGRESS_MS : LOG_PROGRESS_MS)
  return {
    [Symbol.dispose]() {
      clearInterval(timer)
      if (clear) stderr.write(clear)
    },
  }
}
