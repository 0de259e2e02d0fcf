/**
 * Manual and automatic compaction, with the same policy as the embedded store. Samples come from the watched head key,
 * so they need no writes. Several servers may compact concurrently. When etcd runs low on space, only the last seconds
 * of history are kept.
 */
import type { Logger } from 'pino'
import {
  compactionTarget,
  compactRegularly,
  type HistoryPolicy,
  revisionBefore,
  type Sample,
} from '../history-policy.ts'
import type { CallOptions, Revision } from '../store.ts'
import type { Endpoints } from './endpoints.ts'
import { isCompacted } from './errors.ts'
import type { Head } from './layout.ts'
import type { StatusResponse } from './messages.ts'
import type { StoreMetadata } from './meta.ts'

export interface CompactionDeps {
  readonly endpoints: Endpoints
  readonly metadata: StoreMetadata
  readonly policy: HistoryPolicy
  /** Wraps each compaction request. */
  readonly around: (compact: () => Promise<void>) => Promise<void>
  /** etcd's space quota. */
  readonly quotaBytes: number
  readonly log: Pick<Logger, 'info' | 'warn'> | undefined
  readonly now: () => number
  /** Newest revision that this server knows. */
  readonly revision: () => Revision
}

const ROUND_MS = 10_000
const SAMPLE_MS = 10_000
/** History that is kept for reconnecting clients even when etcd is low on space. */
const SHORT_OF_SPACE_AGE_MS = 10_000
/** A compaction rewrites pages on every member, so one that would drop little of the history is postponed. */
const SMALL_COMPACTION = { historyShare: 0.1, intervalMs: 300_000 }

export class Compaction {
  readonly #deps: CompactionDeps
  /** Stops automatic compaction. */
  readonly stop: () => void
  #compacted: Revision
  #compactedAtMs = Number.NEGATIVE_INFINITY
  #samples: Sample[] = []

  constructor(deps: CompactionDeps) {
    const { revisions, head, firstRevision } = deps.metadata
    const newest = revisions.toStore(head.revision)
    this.#deps = deps
    this.#compacted = firstRevision
    this.noteHead(head, firstRevision > newest ? firstRevision : newest)
    this.stop = compactRegularly(() => this.compactByPolicy(), ROUND_MS, deps.log)
  }

  /** The oldest readable revision known to this server. */
  get compacted(): Revision {
    return this.#compacted
  }

  /** A server whose clock is behind must not make newer revisions look older. */
  noteHead({ timeMs }: Pick<Head, 'timeMs'>, revision: Revision): void {
    const last = this.#samples.at(-1)
    if (last !== undefined && timeMs - last.timeMs < SAMPLE_MS) return
    this.#samples.push({ revision, timeMs })
  }

  async compact(before: Revision, { signal }: CallOptions = {}): Promise<void> {
    const { endpoints, metadata, revision, around } = this.#deps
    signal?.throwIfAborted()
    const newest = revision()
    const target = before < newest ? before : newest
    if (target <= this.#compacted) return
    const request = { revision: String(metadata.revisions.toEtcd(target)) }
    await around(async () => {
      await endpoints.call('KV.Compact', request, { isIdempotent: true, signal }).catch((error: unknown) => {
        // Another server has already compacted at least this far.
        if (!isCompacted(error)) throw error
      })
    })
    if (target > this.#compacted) this.#compacted = target
  }

  async compactByPolicy(): Promise<void> {
    const { policy, log, now, revision } = this.#deps
    const policyTarget = compactionTarget(policy, this.#samples, { revision: revision(), nowMs: now() })
    const urgent = (await this.#isHalfFull()) ? revisionBefore(this.#samples, now() - SHORT_OF_SPACE_AGE_MS) : 0n
    const target = urgent > policyTarget ? urgent : policyTarget
    const before = this.#compacted
    if (target <= before) return
    const isSmall = target - before < policy.historyMaxChanges * SMALL_COMPACTION.historyShare
    const isRecent = Math.abs(now() - this.#compactedAtMs) < SMALL_COMPACTION.intervalMs
    if (urgent === 0n && isSmall && isRecent) return
    await this.compact(target)
    this.#compactedAtMs = now()
    this.#samples = this.#samples.filter((sample) => sample.revision >= target)
    log?.info({ before, target }, 'history compacted')
  }

  /** A revision for which this is true is compacted by one of the next rounds. */
  async isNeededFor(revision: Revision): Promise<boolean> {
    return revision > this.#compacted && (await this.#isHalfFull())
  }

  /** Returns false if etcd is unreachable; the next round checks again. */
  async #isHalfFull(): Promise<boolean> {
    const { endpoints, quotaBytes } = this.#deps
    return endpoints.call<StatusResponse>('Maintenance.Status', {}, { isIdempotent: true }).then(
      ({ dbSizeInUse }) => Number(dbSizeInUse) > quotaBytes / 2,
      () => false,
    )
  }
}
