/** The usage history API: seven days of CPU, memory, disk and request figures. Runs in browsers too. */
import type { ObjectRef } from '../diagnosis/report.ts'

/** GET takes a `UsageQuery` as URL parameters, and returns a `UsageReport`. */
export const USAGE_PATH = '/flotilla.dev/usage'

export interface UsageQuery {
  /**
   * `Machine`, `Unit`, `Ingress`, `PersistentVolumeClaim`, or the kind of a pod's top-level owner, such as `Deployment`
   * or `CronJob`; `Pod` for a pod without an owner. If absent, every subject in the namespace.
   */
  readonly kind?: string | undefined
  readonly namespace?: string | undefined
  readonly name?: string | undefined
  /** In RFC 3339 format. */
  readonly since: string
  readonly until?: string | undefined
  /** The server widens the step until a series has at most this many points. */
  readonly points?: number | undefined
}

/**
 * `cpu` is the mean in cores. `memory`, `diskUsed` and `diskCapacity` are peaks in bytes. `requests` and `errors` (5xx
 * responses) are counts per step. The latencies are in seconds.
 */
export type UsageField =
  | 'cpu'
  | 'memory'
  | 'diskUsed'
  | 'diskCapacity'
  | 'requests'
  | 'errors'
  | 'latencyP50'
  | 'latencyP95'

export interface SubjectUsage {
  readonly object: ObjectRef
  /** Summed over pods and machines. Oldest first; null where nothing was measured. */
  readonly series: Readonly<Partial<Record<UsageField, readonly (number | null)[]>>>
  /** For the whole period, because the percentiles of several steps cannot be combined. Absent without requests. */
  readonly overall?: { readonly latencyP50: number; readonly latencyP95: number } | undefined
}

export interface UsageReport {
  /** When the first step begins, in RFC 3339 format. */
  readonly start: string
  readonly stepSeconds: number
  /** Only the subjects that the caller may read. */
  readonly subjects: readonly SubjectUsage[]
  /** Set if more subjects match than were returned. */
  readonly isTruncated?: true | undefined
  /** The machines whose figures are missing. With `since`, only the later ones are. */
  readonly unanswered: readonly { readonly machine: string; readonly since?: string | undefined }[]
}
