/**
 * Watches individual objects by name, as the kubelet does, so that a machine needs no permission for any other object.
 * Each version is persisted before it is published.
 */
import type { Logger } from 'pino'
import type { Kind, ObjectOf } from '../crds/kind/kind.ts'
import type { ApiReader } from '../lib/client/client.ts'
import { createInformer } from '../lib/client/informer.ts'
import { DONE, type Result } from '../lib/controller/controller.ts'
import { AGAIN, createLoop } from '../lib/controller/loop.ts'
import { fieldEquals } from '../lib/http/query.ts'
import { sleep, systemClock } from '../lib/time/clock.ts'

/** `isSynced`: the state is known, although the object may not exist. Otherwise `error` may hold the error. */
export type WatchedState<T> =
  | { readonly isSynced: true; readonly object: Readonly<T> | undefined }
  | { readonly isSynced: false; readonly error?: string }

export interface ObjectWatcher<T> {
  /** Watches exactly these names from now on. */
  retainOnly(names: ReadonlySet<string>): void
  get(name: string): WatchedState<T>
  /** Runs `onReceive` for the object again. */
  reprocess(name: string): void
}

export interface ObjectWatcherOptions<K extends Kind> {
  readonly client: ApiReader
  readonly kind: K
  /** Required for namespaced kinds. */
  readonly namespace?: string
  /** Runs before the object is published. If it rejects, the error is published and the call is retried. */
  readonly onReceive: (name: string, object: Readonly<ObjectOf<K>> | undefined) => Promise<void>
  readonly onChange: () => void
  readonly log: Logger
  /** Stops all watches. */
  readonly signal: AbortSignal
}

interface WatchEntry<T> {
  state: WatchedState<T>
  readonly stopping: AbortController
  readonly wake: () => void
}

/** A sync normally takes milliseconds; only after this delay is the cause investigated. */
const PROBE_MS = 1_000
const RETRY_MS = 10_000

export function watchObjectsByName<K extends Kind>(options: ObjectWatcherOptions<K>): ObjectWatcher<ObjectOf<K>> {
  const followed = new Map<string, WatchEntry<ObjectOf<K>>>()
  const stop = (name: string): void => {
    followed.get(name)?.stopping.abort()
    followed.delete(name)
  }
  options.signal.addEventListener('abort', () => [...followed.keys()].forEach(stop), { once: true })
  return {
    retainOnly(names) {
      for (const name of followed.keys()) if (!names.has(name)) stop(name)
      if (options.signal.aborted) return
      for (const name of names) if (!followed.has(name)) followed.set(name, startWatch(name, options))
    },
    get: (name) => followed.get(name)?.state ?? { isSynced: false },
    reprocess: (name) => followed.get(name)?.wake(),
  }
}

function startWatch<K extends Kind>(name: string, options: ObjectWatcherOptions<K>): WatchEntry<ObjectOf<K>> {
  const { client, kind, namespace, log, onChange } = options
  const stopping = new AbortController()
  const loop = createLoop()
  const where = namespace === undefined ? {} : { namespace }
  const informer = createInformer({
    client,
    kind,
    log,
    ...where,
    fieldSelector: fieldEquals('metadata.name', name),
    onChange: loop.wake,
  })
  const notify = (known: WatchedState<ObjectOf<K>>): void => {
    if (stopping.signal.aborted) return
    entry.state = known
    onChange()
  }
  let isReady = false
  const sync = async (): Promise<Result> => {
    if (!isReady) return DONE
    const object = informer.get(namespace === undefined ? name : `${namespace}/${name}`)
    try {
      await options.onReceive(name, object)
      notify({ isSynced: true, object })
      return DONE
    } catch (error) {
      log.warn({ kind: kind.kind, name, err: error }, 'failed to store a referenced object')
      notify({ isSynced: false, error: (error as Error).message })
      // `reprocess` would cut a requeue delay short.
      await sleep(systemClock, RETRY_MS, stopping.signal)
      return AGAIN
    }
  }
  const entry: WatchEntry<ObjectOf<K>> = { state: { isSynced: false }, stopping, wake: loop.wake }
  void informer.ready.then(() => {
    isReady = true
    loop.wake()
  })
  void loop.run({ sync }, stopping.signal)
  void informer.start(stopping.signal)
  void probe(name, options, stopping.signal, () => isReady, notify)
  return entry
}

/** An informer retries silently, so a direct GET obtains the error to show to the user. */
async function probe<K extends Kind>(
  name: string,
  { client, kind, namespace }: ObjectWatcherOptions<K>,
  signal: AbortSignal,
  isReady: () => boolean,
  notify: (known: WatchedState<ObjectOf<K>>) => void,
): Promise<void> {
  for (let waitMs = PROBE_MS; (await sleep(systemClock, waitMs, signal)) && !isReady(); waitMs = RETRY_MS) {
    try {
      await client.get(kind, name, { ...(namespace !== undefined && { namespace }), signal })
    } catch (error) {
      if (!isReady()) notify({ isSynced: false, error: (error as Error).message })
    }
  }
}

/** Reads own keys only, so that `constructor` is not found on every object. */
export function valueAt(data: Readonly<Record<string, string>> | undefined, key: string): string | undefined {
  return data !== undefined && Object.hasOwn(data, key) ? data[key] : undefined
}
