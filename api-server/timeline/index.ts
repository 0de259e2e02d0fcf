/** The timeline: 30 days of problems, deployments, reboots and failovers. See docs/design/diagnosis.md. */
import { DONE, type Result } from '../../lib/controller/controller.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { findTimelineRecorder } from '../reconcilers/endpoint-reconciler.ts'
import { runReconciler, startInBackground } from '../registry/reconciler.ts'
import { findGap, recordStoreOutages } from './interruptions.ts'
import { DAY_MS, findScope, identify, type StoredEntry, toTime } from './pages.ts'
import { type RecorderDeps, runRecorder } from './recorder.ts'
import { MAX_PAGE_ENTRIES, RETENTION_MS, saveEntries } from './retention.ts'
import type { NewEntry, TimelineSink } from './source.ts'

const BATCH_MS = 1_000
const STOP_TIMEOUT_MS = 1_500
/** The controllers and agents need a moment to connect to a server that has just started. */
const START_DELAY_MS = 10_000

export class Timeline implements TimelineSink {
  readonly #deps: RecorderDeps
  /** The entries that are not stored yet, by scope and identity. */
  readonly #pending = new Map<string, Map<string, StoredEntry>>()
  #requestFlush: (() => void) | undefined
  #address: string | undefined

  /** Create it before the server listens. */
  constructor(deps: RecorderDeps) {
    this.#deps = deps
    const gap = findGap(deps.registry, Date.now())
    if (gap) this.add(gap)
  }

  add({ namespaceUid, ...entry }: NewEntry): void {
    const startMs = Date.parse(entry.start)
    const endMs = Math.max(startMs, Date.parse(entry.end))
    // Times can come from machines. An invalid one fails both comparisons.
    const isInRange = endMs > Date.now() - RETENTION_MS && endMs < Date.now() + DAY_MS
    if (!isInRange) return
    const { namespace } = entry.object
    const scope = namespace && namespaceUid ? `${namespace}/${namespaceUid}` : findScope(this.#deps.registry, namespace)
    const queue = this.#pending.get(scope) ?? new Map<string, StoredEntry>()
    // One more than a page holds, so that the overflow is recorded as a gap.
    if (queue.size > MAX_PAGE_ENTRIES) return
    queue.set(identify(entry), { ...entry, start: toTime(startMs), end: toTime(endMs) })
    this.#pending.set(scope, queue)
    this.#requestFlush?.()
  }

  isRecording(): boolean {
    if (!this.#deps.registry.store.shared) return true
    const recorder = findTimelineRecorder(this.#deps.registry)
    return recorder === undefined || recorder === this.#address
  }

  /** `address` is the one that this server announces. Returns a function that stops the recording. */
  start(address: string, recordsProblems = true): () => Promise<void> {
    this.#address = address
    const stop = startInBackground((signal) => this.#run(recordsProblems, signal))
    // A store without quorum must not block the shutdown.
    return () => withDeadline(undefined, STOP_TIMEOUT_MS, stop).catch(() => undefined)
  }

  async #run(recordsProblems: boolean, signal: AbortSignal): Promise<void> {
    const { registry, log } = this.#deps
    const subscribe = (trigger: () => void): void => {
      this.#requestFlush = trigger
    }
    await Promise.all([
      runReconciler({ name: 'timeline', log, subscribe, debounceMs: BATCH_MS, reconcile: () => this.#flush() }, signal),
      registry.store.shared && recordStoreOutages(registry, this, signal),
      recordsProblems && this.#record(signal),
    ])
    await this.#flush().catch((err: unknown) => log.warn({ err }, 'failed to store the last entries of the timeline'))
  }

  async #record(signal: AbortSignal): Promise<void> {
    if (await sleep(systemClock, START_DELAY_MS, signal))
      await runRecorder(this.#deps, () => this.isRecording(), signal)
  }

  async #flush(): Promise<Result> {
    for (const [scope, queue] of [...this.#pending]) {
      const entries = [...queue.values()]
      await saveEntries(this.#deps.registry.store, scope, entries)
      for (const entry of entries) if (queue.get(identify(entry)) === entry) queue.delete(identify(entry))
      if (queue.size === 0) this.#pending.delete(scope)
    }
    return DONE
  }
}
