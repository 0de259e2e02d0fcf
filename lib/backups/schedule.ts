import { parseSchedule } from '../../crds/kubernetes/cron-schedule.ts'

/** In Unix milliseconds; infinity if the schedule is invalid or never runs again. */
export function nextRunMs(schedule: string, afterMs: number, timeZone?: string): number {
  const parsed = parseSchedule(schedule, timeZone)
  return (typeof parsed === 'string' ? undefined : parsed.next(afterMs)) ?? Number.POSITIVE_INFINITY
}
