/** Polls the usage history and the timeline. */
import { TIMELINE_PATH, type TimelineReport } from '../../../../lib/domain/timeline/api.ts'
import { USAGE_PATH, type UsageQuery, type UsageReport } from '../../../../lib/domain/usage/api.ts'
import { call } from '../data/api.ts'
import { type Loaded, usePolled } from '../data/loaded.ts'
import { historyUrl, type Period } from './period.ts'
import { firstMeasuredStep, stepTimes } from './usage-figures.ts'

/** Selects one object, a kind, a namespace, or everything. */
export type HistoryQuery = Pick<UsageQuery, 'kind' | 'namespace' | 'name'>

export interface HistoryProps {
  readonly query: HistoryQuery
  readonly period: Period
}

const POLL_MS = 20_000
const POINTS = 360
const MAX_ENTRIES = 500
/** The empty steps that are kept before the first measurement, to show the deployment that preceded it. */
const LEAD_STEPS = 1

export function useTimeline(query: HistoryQuery, period: Period): Loaded<TimelineReport> {
  const read = async (): Promise<TimelineReport> => {
    const url = historyUrl(TIMELINE_PATH, { ...query, limit: MAX_ENTRIES }, period)
    return (await call<TimelineReport>('GET', url)).value
  }
  return usePolled(read, [JSON.stringify([query, period])], POLL_MS)
}

/** Skips the time before the first measurement if that is most of an open period, so that new workloads are legible. */
export function useUsage(query: HistoryQuery, period: Period): Loaded<UsageReport> {
  const readSince = async (since: string): Promise<UsageReport> => {
    const url = historyUrl(USAGE_PATH, { ...query, points: POINTS }, { ...period, since })
    return (await call<UsageReport>('GET', url)).value
  }
  const read = async (): Promise<UsageReport> => {
    const report = await readSince(period.since)
    if (period.until !== undefined) return report
    const times = stepTimes(report)
    const firstStep = firstMeasuredStep(report) - LEAD_STEPS
    const firstSeconds = times[firstStep]
    if (firstSeconds === undefined || firstStep < times.length / 2) return report
    return readSince(new Date(1_000 * firstSeconds).toISOString())
  }
  return usePolled(read, [JSON.stringify([query, period])], POLL_MS)
}
