/**
 * Acquires and releases a lock key. The first client to create it wins; the others watch it and retry. There is no
 * queue, so any etcd v2 client can take part with one request.
 */

import { type BackoffOptions, createBackoff } from '../../../../lib/async/backoff.ts'
import { type Clock, sleep, systemClock } from '../../../../lib/time/clock.ts'
import { DeadlineError, withDeadline } from '../../../../lib/time/deadline.ts'
import {
  ETCD_ERROR_CODES,
  isKeysError,
  type KeyNode,
  type KeysClient,
  type KeysResponse,
  UnavailableError,
} from '../keys-client.ts'
import { computeLockTiming, type HeldKey } from './renewer.ts'

export interface Candidate {
  readonly keys: KeysClient
  readonly key: string
  readonly value: string
  /** No other process writes this value, so a key that holds it is ours even if the response was lost. */
  readonly isValueUnique: boolean
  readonly ttlSeconds: number
  /** Called each time another holder is observed. */
  readonly onHeldByOther: (node: KeyNode) => void
  /** Called when the server is unavailable. */
  readonly onUnavailable: (error: Error) => void
  readonly clock?: Clock
}

const REQUEST_TIMEOUT_MS = 5_000
/** A watch on a dead connection looks like an idle one, so poll at least this often. */
const MAX_WATCH_MS = 15_000
/** etcd removes expired keys every half second. */
const EXPIRY_SLACK_MS = 700
const BACKOFF: BackoffOptions = { firstMs: 100, maxMs: 2_000, jitter: 0.5 }

/** Resolves once the key is acquired. Rejects on abort or a permanent error, such as permission denied. */
export async function acquire(candidate: Candidate, signal: AbortSignal): Promise<HeldKey> {
  const { clock = systemClock, onUnavailable } = candidate
  const backoff = createBackoff(BACKOFF)
  for (;;) {
    try {
      const found = await attempt(candidate, clock, signal)
      if ('sentMs' in found) return found
      candidate.onHeldByOther(found.node)
      if (await waitForRelease(candidate, found, signal)) backoff.reset()
      // biome-ignore lint/plugin: backs off between attempts at the legacy API
      else await sleep(clock, backoff.nextMs(), signal)
    } catch (error) {
      signal.throwIfAborted()
      if (!(error instanceof UnavailableError)) throw error
      onUnavailable(error)
      // biome-ignore lint/plugin: backs off between attempts at the legacy API
      await sleep(clock, backoff.nextMs(), signal)
    }
    signal.throwIfAborted()
  }
}

/** Tries once, and returns the acquired key or the current holder's. Rejects with `UnavailableError`. */
export async function attempt(
  candidate: Candidate,
  clock: Clock,
  signal: AbortSignal,
): Promise<HeldKey | KeysResponse> {
  const { keys, key, value, ttlSeconds, isValueUnique } = candidate
  const how = { signal, timeoutMs: REQUEST_TIMEOUT_MS }
  for (;;) {
    const sentMs = clock.monotonicMs()
    const created = await tryCreate(keys, key, value, { ...how, ttlSeconds })
    const found = created ?? (await getIfExists(keys, key, how))
    if (found?.node.dir) throw new Error(`${key} is a directory, not a key`)
    // An earlier request may have succeeded although its response was lost.
    const isOwnNode = created !== undefined || (isValueUnique && found?.node.value === value)
    const held =
      found && isOwnNode && (await renewIfStale(candidate, found.node, created ? sentMs : undefined, clock, signal))
    if (held) return held
    if (found && !isOwnNode) return found
  }
}

/** Undefined if the key exists. */
async function tryCreate(
  keys: KeysClient,
  key: string,
  value: string,
  how: Parameters<KeysClient['create']>[2],
): Promise<KeysResponse | undefined> {
  try {
    return await keys.create(key, value, how)
  } catch (error) {
    if (isKeysError(error, ETCD_ERROR_CODES.alreadyExists)) return undefined
    throw error
  }
}

async function getIfExists(
  keys: KeysClient,
  key: string,
  how: { readonly signal: AbortSignal; readonly timeoutMs: number },
): Promise<KeysResponse | undefined> {
  try {
    return await keys.get(key, how)
  } catch (error) {
    if (isKeysError(error, ETCD_ERROR_CODES.keyNotFound)) return undefined
    throw error
  }
}

/** Renews the key if a slow response used up much of its TTL. Undefined if the key was lost. */
async function renewIfStale(
  { keys, key, value, ttlSeconds }: Candidate,
  { createdIndex }: KeyNode,
  createdMs: number | undefined,
  clock: Clock,
  signal: AbortSignal,
): Promise<HeldKey | undefined> {
  const { renewEveryMs } = computeLockTiming(ttlSeconds * 1_000)
  for (let sentMs = createdMs; ; ) {
    if (sentMs !== undefined && clock.monotonicMs() - sentMs < renewEveryMs)
      return { key, value, ttlSeconds, createdIndex, sentMs }
    sentMs = clock.monotonicMs()
    try {
      const { node } = await keys.refresh(key, value, { ttlSeconds, signal, timeoutMs: REQUEST_TIMEOUT_MS })
      if (node.createdIndex !== createdIndex) return undefined
    } catch (error) {
      if (isKeysError(error, ETCD_ERROR_CODES.keyNotFound, ETCD_ERROR_CODES.compareFailed)) return undefined
      throw error
    }
  }
}

/** Waits for the key to change. True means retry immediately; false means back off. */
async function waitForRelease(
  { keys, key }: Candidate,
  { node, etcdIndex }: KeysResponse,
  signal: AbortSignal,
): Promise<boolean> {
  const leftMs = node.ttl === undefined ? MAX_WATCH_MS : node.ttl * 1_000 + EXPIRY_SLACK_MS
  const timeoutMs = Math.min(MAX_WATCH_MS, leftMs)
  try {
    return (await keys.nextEvent(key, etcdIndex + 1, { signal, timeoutMs })) !== undefined
  } catch (error) {
    // The index was compacted, so read the key again.
    if (isKeysError(error, ETCD_ERROR_CODES.eventIndexCleared, ETCD_ERROR_CODES.watcherCleared)) return true
    // The watch timed out without an event.
    if (error instanceof UnavailableError && error.cause instanceof DeadlineError) return true
    throw error
  }
}

interface ReleaseTarget {
  readonly key: string
  /** Whether the node is the one that this process created. */
  readonly isOwnNode: (node: KeyNode) => boolean
  /** Timeout for the whole release. */
  readonly timeoutMs: number
}

/** An in-flight renewal can land between the read and the delete. */
const TRIES = 3

/** Deletes the key if it is still ours, so that the next holder need not wait for the TTL. Rejects on timeout. */
export function releaseKey(keys: KeysClient, mine: ReleaseTarget): Promise<void> {
  return withDeadline(undefined, mine.timeoutMs, async (signal) => {
    for (let tries = 1; tries <= TRIES; tries++) if (await tryRelease(keys, mine, signal)) return
  })
}

/** False if the key changed concurrently. */
async function tryRelease(
  keys: KeysClient,
  { key, isOwnNode, timeoutMs }: ReleaseTarget,
  signal: AbortSignal,
): Promise<boolean> {
  const how = { signal, timeoutMs }
  try {
    const { node } = await keys.get(key, how)
    if (!node.dir && isOwnNode(node)) await keys.deleteAt(key, node.modifiedIndex, how)
    return true
  } catch (error) {
    if (isKeysError(error, ETCD_ERROR_CODES.keyNotFound)) return true
    if (isKeysError(error, ETCD_ERROR_CODES.compareFailed)) return false
    throw error
  }
}
