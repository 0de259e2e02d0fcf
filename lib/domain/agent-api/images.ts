/** The sessions in which an agent receives and sends image archives. */
import type WebSocket from 'ws'
import { childController } from '../../async/abort.ts'
import { attach, type Streams } from '../../client/exec.ts'
import { scaledTimeout } from '../../time/timeouts.ts'

/** Reads an archive from stdin, and writes the names of its images to stdout, one per line. */
export const IMAGE_LOAD_PATH = '/images'
/** A parameter of a load: the client will write the LoadedImages. */
export const RECORDED_LOAD = 'recorded'
/** A parameter of a load: the namespace for which the server has checked the archive. */
export const LOAD_NAMESPACE = 'namespace'
/** A parameter of a load: the archive omits layers that the machine has reported; see lib/domain/images/layer-offer.ts. */
export const PARTIAL_LOAD = 'partial'
/** A parameter that replaces the archive of a load: the name of a LoadedImage to copy from a machine that reports it. */
export const COPY_IMAGE = 'copy'
/**
 * A parameter that turns a load into an export: the name of a pulled image, which `LOAD_NAMESPACE` must be able to pull.
 * With `format=id` the agent writes its ID, and otherwise its compressed archive.
 */
export const SEND_PULLED = 'sendPulled'
/** The failure of a load that the client should repeat. Clients match this text. */
export const RESEND_ARCHIVE = 'its copy of the image was damaged and has been removed; load the archive again'
/** Writes the archive of the loaded image with the ID in the parameter `id` to stdout. */
export const IMAGE_EXPORT_PATH = '/images/export'

/** The other parameters of an export. An agent or a server of release 0.4.0 ignores them, and sends a plain archive. */
export interface ExportQuery {
  /** `config` selects only the image's configuration, and `gzip` a compressed archive. */
  readonly format?: 'config' | 'gzip'
  /** The number of lowest layers to leave out. */
  readonly omit?: `${number}`
}
export const EXPORT_PARAMETERS: readonly (keyof ExportQuery)[] = ['format', 'omit']

/** An agent sends a ping every 15 s while Docker is working. */
const SILENCE_MS = 60_000

/** Like `attach`, but fails if the agent stops responding. */
export async function attachImageSession(socket: WebSocket, streams: Streams, signal: AbortSignal): Promise<number> {
  const session = childController(signal)
  const silenceMs = scaledTimeout(SILENCE_MS)
  const watchdog = setTimeout(() => session.abort(new Error(`no response for ${silenceMs / 1_000} s`)), silenceMs)
  const onActivity = (): void => void watchdog.refresh()
  socket.on('ping', onActivity).on('message', onActivity)
  try {
    const exitCode = attach(socket, streams, session.signal)
    // After `attach` has begun to read the input, so that this listener does not start its flow.
    streams.stdin?.on('data', onActivity)
    return await exitCode
  } finally {
    socket.off('ping', onActivity).off('message', onActivity)
    streams.stdin?.off('data', onActivity)
    clearTimeout(watchdog)
    session.abort()
  }
}
