/** The Docker operations that transfer images, and respond with a stream of progress lines. */
import { finished, PassThrough, type Readable } from 'node:stream'
import type Dockerode from 'dockerode'
import type { RegistryLogin } from '../../lib/domain/images/registry-logins.ts'

/** The time that Docker has to finish a load that was canceled. */
const LOAD_GRACE_MS = 60_000

export async function pull(
  docker: Dockerode,
  reference: string,
  login: RegistryLogin | undefined,
  signal: AbortSignal,
  onProgress?: (downloadedBytes: number) => void,
): Promise<void> {
  const tagged = /[:@][^/:@]*$/.test(reference) ? reference : `${reference}:latest`
  const options = { abortSignal: signal, ...(login && { authconfig: login as Dockerode.AuthConfig }) }
  const bytesByLayer = new Map<string | undefined, number>()
  await awaitProgress(docker, await docker.pull(tagged, options), ({ id, status, progressDetail }) => {
    if (status !== 'Downloading') return
    bytesByLayer.set(id, progressDetail?.current ?? 0)
    onProgress?.([...bytesByLayer.values()].reduce((sum, bytes) => sum + bytes))
  })
}

/**
 * If the archive fails or `signal` aborts, Docker gets a truncated archive, and rejects it. After an aborted request,
 * containerd would keep a lease on the layers, which prevents the removal of a damaged one.
 */
export async function load(docker: Dockerode, archive: Readable, signal: AbortSignal): Promise<readonly string[]> {
  signal.throwIfAborted()
  const request = new AbortController()
  const body = archive.pipe(new PassThrough())
  let interruption: unknown
  let grace: NodeJS.Timeout | undefined
  const interrupt = (reason: unknown): void => {
    grace ??= setTimeout(() => request.abort(), LOAD_GRACE_MS).unref()
    // Docker will load a complete archive, so the caller must learn about its images.
    if (body.writableEnded) return
    interruption = reason
    archive.unpipe(body)
    body.end()
  }
  const cancel = (): void => interrupt(signal.reason)
  signal.addEventListener('abort', cancel)
  const stopWatching = finished(archive, (error) => error && interrupt(error))
  try {
    const response = await docker.loadImage(body, { quiet: true, abortSignal: request.signal })
    const progress = await awaitProgress(docker, response)
    if (interruption) throw interruption
    return readLoadedNames(progress)
  } catch (error) {
    throw interruption ?? error
  } finally {
    signal.removeEventListener('abort', cancel)
    stopWatching()
    clearTimeout(grace)
  }
}

function readLoadedNames(progress: readonly ProgressLine[]): string[] {
  // The containerd store reports a layer that it cannot unpack only as progress.
  const failure = progress.find(({ stream }) => stream?.startsWith('Error unpacking image'))?.stream
  if (failure) throw new Error(failure.trim())
  return progress.flatMap(({ stream = '' }) => /^Loaded image(?: ID)?: (.+)$/m.exec(stream)?.[1] ?? [])
}

interface ProgressLine {
  readonly id?: string
  readonly status?: string
  readonly progressDetail?: { readonly current?: number }
  readonly stream?: string
  /** Deprecated in favor of `errorDetail`. */
  readonly error?: string
  readonly errorDetail?: { readonly message?: string }
}

/** Docker responds with 200 and reports a failure in the last line of the stream. */
export function awaitProgress(
  docker: Dockerode,
  stream: NodeJS.ReadableStream,
  onLine?: (line: ProgressLine) => void,
): Promise<readonly ProgressLine[]> {
  return new Promise((resolve, reject) => {
    const onFinished = (error: Error | null, lines: ProgressLine[]): void => {
      const failed = lines?.find((line) => line.error || line.errorDetail)
      const failure = error?.message ?? (failed && (failed.errorDetail?.message || failed.error || 'unknown error'))
      if (failure === undefined) resolve(lines)
      else reject(new Error(failure, { cause: error ?? undefined }))
    }
    docker.modem.followProgress(stream, onFinished, onLine)
  })
}
