/**
 * Runs a control loop inside the API server, on the shared controller. Its source is the watch cache instead of an
 * informer, and each pass covers all objects.
 */
import type { Logger } from 'pino'
import { limiter } from '../../lib/async/limiter.ts'
import { type ControllerOptions, createController, type Result } from '../../lib/controller/controller.ts'
import type { Change } from './changes.ts'
import type { KindCache } from './kind-cache.ts'

export interface ReconcilerOptions extends Pick<ControllerOptions, 'name' | 'clock'> {
  readonly log: Logger
  /** Any change in this cache triggers a pass. */
  readonly watch?: KindCache
  /** Limits `watch` to the objects whose `<namespace or ->/<name>` starts with this. */
  readonly keyPrefix?: string
  /** Receives a function that triggers a pass, for other sources of changes. */
  readonly subscribe?: (trigger: () => void) => void
  /** Batches the changes within this time. */
  readonly debounceMs?: number
  /** Runs at the start, after a change, when it requests a requeue, and with backoff after it throws. */
  readonly reconcile: (signal: AbortSignal) => Promise<Result>
}

const KEY = 'all'
/** Short, because most failures are an outage of the store, after which the server should recover at once. */
const BACKOFF = { firstMs: 250, maxMs: 2_000 }
/** A pass may empty a large namespace or restart etcd. */
const TIMEOUT_MS = 600_000

/** Resolves after `signal` has aborted and the last pass has finished. */
export async function runReconciler(options: ReconcilerOptions, signal: AbortSignal): Promise<void> {
  const { watch, keyPrefix = '', subscribe, debounceMs = 0, reconcile, ...shared } = options
  // A write to the registry cannot be canceled, so a pass can outlive its deadline or the shutdown.
  const serialize = limiter(1)
  const controller = createController({
    ...shared,
    backoff: BACKOFF,
    timeoutMs: TIMEOUT_MS,
    reconcile: (_, context) => serialize(() => reconcile(context.signal)),
  })
  const deliver = ({ key }: Change): void => {
    if (key.startsWith(keyPrefix)) controller.enqueueAfter(KEY, debounceMs)
  }
  const unwatch = watch?.watchers.add({ deliver }, undefined)
  subscribe?.(() => signal.aborted || controller.enqueueAfter(KEY, debounceMs))
  controller.enqueue(KEY)
  await controller.start(signal).finally(unwatch)
  await serialize(async () => {}) // waits for the last pass
}

/** Calls `run`, and returns a function that aborts it and waits for its end. */
export function startInBackground(run: (signal: AbortSignal) => Promise<void>): () => Promise<void> {
  const stop = new AbortController()
  const running = run(stop.signal)
  return () => {
    stop.abort()
    return running
  }
}

export function startReconciler(options: ReconcilerOptions): () => Promise<void> {
  return startInBackground((signal) => runReconciler(options, signal))
}
