/**
 * The list-and-watch loop: relists when a watch expires and backs off while the server is unreachable. Existing data
 * stays visible until a relist completes.
 */
import { Refusal } from './api.ts'
import { heard, lost, retryDelayMs, watch } from './watches.ts'

export interface Followed {
  readonly path: string
  readonly accept: string
  /** Lists all objects and returns the resourceVersion. */
  readAll(signal: AbortSignal): Promise<string>
  /** Receives a batch of events, one per line. Returns the latest resourceVersion, if any. */
  onEvents(lines: readonly string[]): string | undefined
  /** Called on a permanent error, such as missing permissions or an unknown kind. There is no retry. */
  onRefused(refusal: Refusal): void
}

const GONE = 410
const REFUSED: ReadonlySet<number> = new Set([400, 401, 403, 404, 405, 406])

/** Runs until `signal` is aborted. */
export async function follow(followed: Followed, signal: AbortSignal): Promise<void> {
  let version: string | undefined
  while (!signal.aborted) {
    try {
      if (version === undefined) {
        version = await followed.readAll(signal)
        heard()
      }
      await watchFrom(followed, version, signal, (newer) => {
        version = newer
      })
    } catch (error) {
      if (signal.aborted) return
      if (!(error instanceof Refusal)) throw error
      if (REFUSED.has(error.code)) return followed.onRefused(error)
      if (error.code === GONE) version = undefined
      else await nothingAnswers(signal)
    }
  }
}

/** Retries one page after transient errors, so that earlier pages need not be fetched again. */
export async function patiently<T>(read: () => Promise<T>, signal: AbortSignal): Promise<T> {
  for (;;) {
    try {
      const answer = await read()
      heard()
      return answer
    } catch (error) {
      if (signal.aborted || !(error instanceof Refusal) || REFUSED.has(error.code) || error.code === GONE) throw error
      await nothingAnswers(signal)
    }
  }
}

/** Reports each resourceVersion from which to resume. Resolves when the server closes the watch normally. */
function watchFrom(
  { path, accept, onEvents }: Followed,
  begin: string,
  signal: AbortSignal,
  onVersion: (version: string) => void,
): Promise<void> {
  return new Promise((resolve, reject) => {
    const query = `watch=1&allowWatchBookmarks=true&resourceVersion=${begin}`
    const stop = watch(`${path}${path.includes('?') ? '&' : '?'}${query}`, accept, {
      onLines: (lines) => {
        const version = onEvents(lines)
        if (version !== undefined) onVersion(version)
      },
      onEnd: (code, message) => {
        signal.removeEventListener('abort', onAbort)
        if (code === 200) resolve()
        else reject(new Refusal(code, { message }))
      },
    })
    const onAbort = (): void => {
      stop()
      reject(signal.reason)
    }
    signal.addEventListener('abort', onAbort, { once: true })
  })
}

async function nothingAnswers(signal: AbortSignal): Promise<void> {
  lost()
  await new Promise<void>((resolve) => {
    const timer = setTimeout(resolve, retryDelayMs())
    const onAbort = (): void => {
      clearTimeout(timer)
      resolve()
    }
    signal.addEventListener('abort', onAbort, { once: true })
  })
}
