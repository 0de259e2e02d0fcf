/** Follows a collection across closed watches, server restarts and expired resource versions. */

import { createBackoff } from '../../../async/backoff.ts'
import { isApiError } from '../../../client/api-error.ts'
import { collectionPath, type ResourceType } from '../../../client/resources.ts'
import { parseWatchEvent, readWatchLines, type WatchEvent, watchQuery } from '../../../client/watch.ts'
import { parseJson } from '../../../encoding/json.ts'
import { sleep, systemClock } from '../../../time/clock.ts'
import { UnreachableError } from './failure.ts'
import type { Selection } from './objects.ts'
import type { UserApi } from './session.ts'

export type ChangeType = 'ADDED' | 'MODIFIED' | 'DELETED'
export interface Change {
  readonly type: ChangeType
  /** The object, or a Table with one row, depending on `accept`. */
  readonly object: Readonly<Record<string, unknown>>
}

export interface ChangeOptions extends Omit<Selection, 'signal'> {
  readonly accept: string
  readonly resourceVersion: string
  readonly signal: AbortSignal
  /** Called when the resource version has expired: lists again and returns the new version. */
  readonly relist: () => Promise<string>
  /** Called when the connection is lost (false) or restored (true). */
  readonly onConnection: (isUp: boolean) => void
}

/** Bookmarks come every 10 s from our server, once a minute from others. */
const SILENCE_MS = 90_000

/** Runs until the signal aborts. Rejects with `ApiError` on a permanent error. */
export async function* followChanges(api: UserApi, type: ResourceType, options: ChangeOptions): AsyncGenerator<Change> {
  const { signal, onConnection, relist } = options
  const backoff = createBackoff({ firstMs: 100, maxMs: 3_000 })
  let version = options.resourceVersion
  let isUnavailable = false
  const onOpen = (): void => {
    if (isUnavailable) onConnection(true)
    isUnavailable = false
  }
  while (!signal.aborted) {
    try {
      for await (const line of openWatch(api, type, options, version, onOpen)) {
        backoff.reset()
        version = versionOf(line.object) ?? version
        if (line.type !== 'BOOKMARK') yield { type: line.type, object: line.object }
      }
    } catch (error) {
      if (signal.aborted) return
      if (isApiError(error, 410)) version = await relist()
      else isUnavailable = handleDisconnect(error, isUnavailable, onConnection)
    }
    await sleep(systemClock, backoff.nextMs(), signal)
  }
}

/** Reports a transient failure once; rethrows any other error. */
function handleDisconnect(error: unknown, wasUnavailable: boolean, onConnectionChange: (isUp: boolean) => void): true {
  if (!isTransientError(error)) throw error
  if (!wasUnavailable) onConnectionChange(false)
  return true
}

/** Whether a retry may succeed: the server is unreachable or temporarily unavailable. */
export function isTransientError(error: unknown): boolean {
  return error instanceof UnreachableError || isApiError(error, 429, 500, 503, 504)
}

async function* openWatch(
  api: UserApi,
  type: ResourceType,
  { accept, namespace, labelSelector, fieldSelector, signal }: ChangeOptions,
  resourceVersion: string,
  onOpen: () => void,
): AsyncGenerator<WatchEvent> {
  const query = { ...watchQuery(resourceVersion), labelSelector, fieldSelector }
  const body = await api.stream(collectionPath(type, namespace), { query, accept, signal, silenceMs: SILENCE_MS })
  onOpen()
  for await (const lines of readWatchLines(body))
    for (const line of lines) if (line !== '') yield parseWatchEvent(line, parseJson)
}

interface Versioned {
  readonly metadata?: { readonly resourceVersion?: string }
  readonly rows?: readonly { readonly object?: Versioned }[]
}

function versionOf(object: Versioned): string | undefined {
  return object.rows?.[0]?.object?.metadata?.resourceVersion ?? object.metadata?.resourceVersion
}
