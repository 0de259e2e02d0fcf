/** After a restore of the server, the machines get time to report newer data before a claim's first container starts. */

/** Covers the election of the controllers, and the reports of the machines that are running. */
const REPORTS_MS = 20_000
/** After that, every machine that runs has reported. */
const RECENT_RESTORE_MS = 86_400_000

/** Takes the time of a restore, and returns the rest of its wait in milliseconds. The first call begins that wait. */
export type ReportWait = (restoreTime: string) => number

/** The server may start long after its restore, so the wait counts from when this process learns of it. */
export function createReportWait(): ReportWait {
  const firstSeenMs = new Map<string, number>()
  return (restoreTime) => {
    const isRecent = Date.now() - Date.parse(restoreTime) < RECENT_RESTORE_MS
    if (!isRecent) return 0
    const startMs = firstSeenMs.get(restoreTime) ?? performance.now()
    firstSeenMs.set(restoreTime, startMs)
    return Math.max(0, startMs + REPORTS_MS - performance.now())
  }
}
