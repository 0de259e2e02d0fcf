/** The sessions that carry image archives to and from this machine, and that make it pull an image. */

import type { IncomingHttpHeaders } from 'node:http'
import { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { keyedLimiter, type QueueBound } from '../../lib/async/limiter.ts'
import { IMAGE_PULL_PATH, LOGINS_HEADER, PULL_PARAMETER, PullRequest } from '../../lib/domain/agent-api/image-pulls.ts'
import {
  COPY_IMAGE,
  IMAGE_EXPORT_PATH,
  IMAGE_LOAD_PATH,
  LOAD_NAMESPACE,
  PARTIAL_LOAD,
  RECORDED_LOAD,
  SEND_PULLED,
} from '../../lib/domain/agent-api/images.ts'
import { compressBlocks } from '../../lib/domain/images/compression.ts'
import { LAYER_OFFER, MachineLayerOffer, readLayerOffer } from '../../lib/domain/images/layer-offer.ts'
import { splitUrl } from '../../lib/http/query.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import type { RestartGuard } from '../network/docker/restart-guard.ts'
import { paced } from '../pacing.ts'
import { exitStatus, failureStatus } from '../server/channels.ts'
import { acceptClient, type CommandClient, type RequestedStreams } from '../server/pods/client.ts'
import type { UpgradeHandler } from '../server/server.ts'
import type { LoadedImages } from './index.ts'
import { createLoadSlots } from './load-slots.ts'
import { exportPartial } from './partial-export.ts'

type Session = (client: CommandClient, query: URLSearchParams, headers: IncomingHttpHeaders) => Promise<void>

const PULLS_PER_NAMESPACE = 4
const PULL_QUEUE: QueueBound = {
  maxWaiting: 256,
  overflowError: () => new Error('too many pulls of this namespace are waiting; try again later'),
}

/** For whole images, and again for partial ones, which are usually small and must not wait for those. */
const CONCURRENT_EXPORTS = 2
const EXPORT_QUEUE: QueueBound = {
  maxWaiting: 256,
  overflowError: () => new Error('too many exports of images are waiting; try again later'),
}

interface Export {
  readonly extent: 'whole' | 'partial'
  readonly isCompressed: boolean
  readonly open: () => Promise<Readable>
}

/** The handlers by path. */
export function createImageSessions(images: LoadedImages, guard: RestartGuard): ReadonlyMap<string, UpgradeHandler> {
  const limitPulls = keyedLimiter(PULLS_PER_NAMESPACE, PULL_QUEUE)
  const sendArchive = createArchiveSender()
  const withLoadSlot = createLoadSlots()
  const load: Session = async (client, query) => {
    const { stdin, stdout, disconnected } = client
    if (stdin === undefined || stdout === undefined) return
    if (query.has(LAYER_OFFER)) {
      const report = await images.reportLayers(await readLayerOffer(stdin, MachineLayerOffer))
      return pipeline([JSON.stringify(report)], stdout)
    }
    const pulledName = query.get(SEND_PULLED)
    if (pulledName !== null) {
      const pulled = await images.openPulled(query.get(LOAD_NAMESPACE) ?? '', pulledName)
      if (query.get('format') === 'id') return pipeline([await pulled.readId(disconnected)], stdout)
      return sendArchive(client, { extent: 'whole', isCompressed: true, open: pulled.save })
    }
    const options = {
      isRecorded: query.has(RECORDED_LOAD),
      isPartial: query.has(PARTIAL_LOAD),
      namespace: query.get(LOAD_NAMESPACE) ?? undefined,
    }
    const recordName = query.get(COPY_IMAGE)
    const loadArchive = (archive: Readable) => images.receive(archive, options, disconnected)
    // A drain's copy is not recorded. Its source limits it, and would disconnect it if it waited here.
    const receive = () =>
      options.isRecorded
        ? withLoadSlot({ ...options, archive: stdin, signal: disconnected }, loadArchive)
        : loadArchive(stdin)
    const names = recordName ? [await images.copy(recordName, disconnected)] : await receive()
    stdout.write(names.map((name) => `${name}\n`).join(''))
  }
  const send: Session = async (client, query) => {
    const { stdout, disconnected: signal } = client
    if (stdout === undefined) return
    const id = query.get('id') ?? ''
    const format = query.get('format')
    if (format === 'config') return pipeline([(await images.read(id)).config], stdout, { signal })
    const omittedCount = Number(query.get('omit'))
    const isPartial = omittedCount > 0
    const open = async () =>
      isPartial ? Readable.from(exportPartial(await images.read(id), omittedCount, signal)) : images.export(id)
    await sendArchive(client, { extent: isPartial ? 'partial' : 'whole', isCompressed: format === 'gzip', open })
  }
  const pull: Session = async ({ stdout, stderr, disconnected }, query, headers) => {
    const options = {
      ...PullRequest.parse(JSON.parse(query.get(PULL_PARAMETER) ?? '')),
      namespace: query.get(LOAD_NAMESPACE) ?? '',
      logins: JSON.parse(Buffer.from(String(headers[LOGINS_HEADER]), 'base64').toString()),
      isDryRun: query.has('dryRun'),
      onProgress: (downloadedBytes: number) => stderr?.write(`${downloadedBytes}\n`),
    }
    // A write fails if the client has been interrupted.
    stderr?.on('error', () => {})
    // Resolving a tag is quick, and must not wait for downloads.
    const queue = `${options.namespace}/${options.isDryRun ? 'resolve' : 'pull'}`
    const result = await limitPulls(queue, () => images.pull(options, disconnected), disconnected)
    if (stdout) await pipeline([JSON.stringify(result)], stdout)
  }
  return new Map([
    [IMAGE_PULL_PATH, toHandler(pull, guard, { stderr: true })],
    [IMAGE_LOAD_PATH, toHandler(load, guard, { stdin: true })],
    [IMAGE_EXPORT_PATH, toHandler(send, guard, {})],
  ])
}

/** A client that waits for its turn gets pings. One that stops reading answers none, and is disconnected. */
function createArchiveSender(): (client: CommandClient, request: Export) => Promise<void> {
  const limit = keyedLimiter(CONCURRENT_EXPORTS, EXPORT_QUEUE)
  return async ({ stdout, disconnected: signal }, { extent, isCompressed, open }) => {
    if (stdout === undefined) return
    const send = async (): Promise<void> => {
      const archive = await open()
      const encode = (chunks: AsyncIterable<Buffer>) => paced(isCompressed ? compressBlocks(chunks) : chunks)
      await pipeline(archive, encode, stdout, { signal })
    }
    await limit(extent, send, signal)
  }
}

function toHandler(
  session: Session,
  guard: RestartGuard,
  { stdin = false, stderr = false }: Partial<RequestedStreams>,
): UpgradeHandler {
  return async (request, socket, head) => {
    const { query } = splitUrl(request.url ?? '/')
    const client = await acceptClient(request, socket, head, { stdin, stdout: true, stderr, tty: false })
    if (client === undefined) return
    const outcome = guard.use(() => session(client, query, request.headers))
    const status = await outcome.then(
      () => exitStatus(0),
      (error: unknown) => failureStatus(errorMessage(error)),
    )
    await client.finish(status)
  }
}
