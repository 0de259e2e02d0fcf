/** The usage history that agents serve at `/stats/history`, optionally for `?unit=NAME` or `?pod=UID`. */

export const STATS_HISTORY = '/stats/history'

export interface LoadSeries {
  readonly stepSeconds: number
  /** When the last point was measured. RFC 3339. */
  readonly end: string
  /** In cores and bytes; only for the machine itself. */
  readonly capacity?: { readonly cpu: number; readonly memory: number; readonly disk?: number }
  /** Oldest first; null for missing samples. In cores, bytes and bytes per second. */
  readonly series: Readonly<Record<string, readonly (number | null)[]>>
}
