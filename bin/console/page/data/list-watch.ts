/**
 * The list-and-watch loop: relists when a watch expires and backs off while the server is unreachable. Existing data
 * stays visible until a relist completes.
 */

import { retry } from '../../../../lib/async/retry.ts'
import { sleep, systemClock } from '../../../../lib/time/clock.ts'
import { RequestError } from './api.ts'
import { markConnected, markDisconnected, retryDelayMs, watch } from './watches.ts'

export interface ListWatchOptions {
  readonly path: string
  readonly accept: string
  /** Lists all objects and returns the resourceVersion. */
  readAll(signal: AbortSignal): Promise<string>
  /** Receives a batch of events, one per line. Returns the latest resourceVersion, if any. */
  onEvents(lines: readonly string[]): string | undefined
  /** Called on a permanent error, such as missing permissions or an unknown kind. There is no retry. */
  onError(refusal: RequestError): void
}

const GONE = 410
const PERMANENT_ERRORS: ReadonlySet<number> = new Set([400, 401, 403, 404, 405, 406])

/** Runs until `signal` is aborted. */
export async function follow(followed: ListWatchOptions, signal: AbortSignal): Promise<void> {
  let version: string | undefined
  while (!signal.aborted) {
    try {
      if (version === undefined) {
        version = await followed.readAll(signal)
        markConnected()
      }
      await watchFrom(followed, version, signal, (newer) => {
        version = newer
      })
    } catch (error) {
      if (signal.aborted) return
      if (!(error instanceof RequestError)) throw error
      if (PERMANENT_ERRORS.has(error.code)) return followed.onError(error)
      if (error.code === GONE) version = undefined
      else await backOff(signal)
    }
  }
}

/** Retries one page after transient errors, so that earlier pages need not be fetched again. */
export async function retryListPage<T>(read: () => Promise<T>, signal: AbortSignal): Promise<T> {
  const page = await retry(read, {
    isRetryable: (error) => error instanceof RequestError && !PERMANENT_ERRORS.has(error.code) && error.code !== GONE,
    onRetry: markDisconnected,
    delayMs: retryDelayMs,
    signal,
  })
  markConnected()
  return page
}

/** Reports each resourceVersion from which to resume. Resolves when the server closes the watch normally. */
function watchFrom(
  { path, accept, onEvents }: ListWatchOptions,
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
        else reject(new RequestError(code, { message }))
      },
    })
    const onAbort = (): void => {
      stop()
      reject(signal.reason)
    }
    signal.addEventListener('abort', onAbort, { once: true })
  })
}

async function backOff(signal: AbortSignal): Promise<void> {
  markDisconnected()
  await sleep(systemClock, retryDelayMs(), signal)
}
