/** The week of usage that servers copy from each agent, one hour at a time. */

/** GET with `?hour=N`, in hours since the epoch, returns the `UsageExport` from `UsageStore.export`. */
export const STATS_USAGE = '/stats/usage'

export interface UsageExport {
  /** Every hour that the agent has. A server requests those of which it has another revision, or none. */
  readonly revisions: readonly (readonly [hour: number, revision: number])[]
  /** The requested hour in base64; see lib/domain/usage/block.ts. Absent if the agent has no data for it. */
  readonly block?: string | undefined
}
