/** The Docker operations that transfer images, and respond with a stream of progress lines. */
import type { Readable } from 'node:stream'
import type Dockerode from 'dockerode'
import type { RegistryLogin } from '../../lib/images/registry-logins.ts'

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

export async function load(docker: Dockerode, archive: Readable, signal: AbortSignal): Promise<readonly string[]> {
  const stop = () => archive.destroy(signal.reason)
  signal.addEventListener('abort', stop, { once: true })
  try {
    // Docker keeps a partial archive for as long as the request is open.
    const options = { quiet: true, abortSignal: signal }
    const progressEvents = await awaitProgress(docker, await docker.loadImage(archive, options))
    // The containerd store reports a layer that it cannot unpack only as progress.
    const failure = progressEvents.find(({ stream }) => stream?.startsWith('Error unpacking image'))?.stream
    if (failure) throw new Error(failure.trim())
    return progressEvents.flatMap(({ stream = '' }) => /^Loaded image(?: ID)?: (.+)$/m.exec(stream)?.[1] ?? [])
  } finally {
    signal.removeEventListener('abort', stop)
  }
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
