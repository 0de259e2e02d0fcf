/** Messages that list many objects: the weekly summary, and the daily reminder of many problems. */
import { availabilityOf, sortByUrgency } from '../../lib/domain/diagnosis/availability.ts'
import { type FleetReport, formatRef, type Notice, type Problem } from '../../lib/domain/diagnosis/report.ts'
import { createMessage, type Message, toLine } from './message.ts'

export const MAX_SUMMARY_PARTS = 20
/** Leaves room for the heading within Discord's 2,000 characters. */
const MAX_PART_BYTES = 1_500
/** These were sent already, and must not displace the backups and notices. */
const MAX_WEEKLY_PROBLEMS = 10

export function describeWeek({ machines, problems, notices }: FleetReport, backups: readonly Notice[]): Message[] {
  const counts = `problems: ${problems.length}, notices: ${notices.length}`
  return splitIntoParts('WeeklySummary', `has ${machines.ready} of ${machines.total} machines ready; ${counts}`, [
    ...sortByUrgency(problems).slice(0, MAX_WEEKLY_PROBLEMS).map(formatProblem),
    ...backups.map(({ object, message }) => `backup: ${formatRef(object)} ${message}`),
    ...notices.map(({ object, message }) => `notice: ${formatRef(object)}: ${message}`),
  ])
}

export function describeOpenProblems(problems: readonly Problem[]): Message[] {
  return splitIntoParts('OpenProblems', `still has ${problems.length} problems`, problems.map(formatProblem))
}

function formatProblem(problem: Problem): string {
  const availability = availabilityOf(problem)
  return `problem: ${formatRef(problem.object)}${availability ? ` is ${availability}` : ''} (${problem.cause.reason})`
}

function splitIntoParts(reason: string, heading: string, lines: readonly string[]): Message[] {
  let current: string[] = []
  const parts = [current]
  for (const [index, line] of lines.map(toLine).entries()) {
    const isFull = Buffer.byteLength([...current, line].join('\n')) > MAX_PART_BYTES
    if (isFull && parts.length === MAX_SUMMARY_PARTS) {
      current.push(`and ${lines.length - index} more; run "flotilla status"`)
      break
    }
    if (isFull) {
      current = []
      parts.push(current)
    }
    current.push(line)
  }
  return parts.map((items, index) => {
    const part = String(index + 1)
    const summary = parts.length > 1 ? `${heading} (part ${part} of ${parts.length})` : heading
    const message = createMessage('summary', { object: 'fleet', summary, reason })
    return { ...message, items, alerts: [{ alertname: reason, part }] }
  })
}
