/** The timeline API: 30 days of problems, between the deployments, reboots and failovers. Runs in browsers too. */
import type { ObjectRef } from '../diagnosis/report.ts'

/** GET takes a `TimelineQuery` as URL parameters, and returns a `TimelineReport`. */
export const TIMELINE_PATH = '/flotilla.dev/timeline'
export const MAX_LIMIT = 5_000

export interface TimelineQuery {
  /** In RFC 3339 format. Entries that began earlier and lasted into the period are included. */
  readonly since: string
  readonly until?: string | undefined
  readonly namespace?: string | undefined
  readonly kind?: string | undefined
  readonly name?: string | undefined
  /** The newest entries are returned. */
  readonly limit?: number | undefined
}

export interface Pause {
  readonly start: string
  readonly end: string
}

export interface TimelineEntry {
  /** `Gap`: the record of this time is incomplete. */
  readonly type: 'Problem' | 'Deployment' | 'Reboot' | 'Failover' | 'Gap'
  /** A top-level object. */
  readonly object: ObjectRef
  /** In RFC 3339 format. */
  readonly start: string
  /** Absent while a problem lasts. Equal to `start` for an entry without a duration. */
  readonly end?: string | undefined
  /** The times between `start` and `end` during which the problem was absent or, in an outage, the object served. */
  readonly pauses?: readonly Pause[] | undefined
  /** Machine-readable, such as `OOMKilled`, `MachineNotReady` or `RolledBack`. */
  readonly reason: string
  /** Completes a sentence that starts with the object's name. */
  readonly summary: string
  readonly cause?: string | undefined
  readonly machine?: string | undefined
  readonly user?: string | undefined
  /** The number of repetitions that were merged into this entry. */
  readonly count?: number | undefined
  /** Set if the object served nothing. */
  readonly isDown?: true | undefined
  /** The Services and Ingresses that failed at the same time and for the same cause. */
  readonly alsoAffected?: readonly ObjectRef[] | undefined
}

export interface TimelineReport {
  /** Oldest first, and only those that the caller may read. */
  readonly entries: readonly TimelineEntry[]
  /** The number of older entries that the limit left out. */
  readonly omitted: number
  /** The record is complete only from this time on. */
  readonly recordedSince: string
}
