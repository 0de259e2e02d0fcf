/** Judges the notifications and `flotilla status` by the outages that clients saw. */
import { type Finding, groupBy, requireSome } from '../../evidence.ts'
import { type ApplicationName, SHOP } from '../applications.ts'
import {
  type Evidence,
  formatTime,
  type HttpResult,
  isDuringStop,
  type Notification,
  overlaps,
  type Span,
} from '../evidence.ts'

type Alerts = Pick<Evidence, 'leaseMs' | 'notifyAfterMs' | 'steps' | 'requests' | 'stops' | 'notifications' | 'reports'>

/** From the end of the first of consecutive failed requests to the start of the last. */
interface Outage extends Span {
  readonly application: ApplicationName
}

/** Until three probes have failed, and the result has reached a server. */
const PROBE_MS = 10_000
/** The manual's longest deadline for these applications: `NotReady` is a problem 30 s after their probes allow it. */
const PROBLEM_DEADLINE_MS = 30_000
/** After the sending server has crashed, "another takes over within a minute". */
const TAKEOVER_MS = 60_000

function findOutages({ requests, stops }: Alerts): Outage[] {
  const isFailure = (result?: HttpResult): boolean => result?.error !== undefined && !isDuringStop(result, stops)
  const outages: Outage[] = []
  for (const results of groupBy(requests, ({ application }) => application).values()) {
    let first: HttpResult | undefined
    for (const [at, result] of results.entries()) {
      first = isFailure(result) ? (first ?? result) : undefined
      const isLast = !isFailure(results[at + 1])
      if (first && isLast) outages.push({ application: result.application, fromMs: first.toMs, toMs: result.fromMs })
    }
  }
  return outages
}

/** A problem of a machine covers its workloads. The shop has a `web` of its own. */
function concerns(text: string, application: ApplicationName): boolean {
  return new RegExp(`^(?:PROBLEM[^:]*:)? *machine/|(?<!${SHOP})[/-]${application}\\b`, 'm').test(text)
}

function isSent({ application, fromMs, toMs }: Outage, notifications: readonly Notification[]): boolean {
  const isResolvedEarlier = ({ id, atMs }: Notification): boolean =>
    notifications.some((one) => one.type === 'resolved' && one.id === id && one.atMs >= atMs && one.atMs < fromMs)
  return notifications
    .filter(({ type, atMs, text }) => type === 'problem' && atMs <= toMs + PROBE_MS && concerns(text, application))
    .some((problem) => !isResolvedEarlier(problem))
}

/** How long an outage may last without a message. */
export function sendingLimitMs(settings: Pick<Evidence, 'leaseMs' | 'notifyAfterMs'>, hasCrash: boolean): number {
  return settings.notifyAfterMs + PROBE_MS + PROBLEM_DEADLINE_MS + (hasCrash ? settings.leaseMs + TAKEOVER_MS : 0)
}

function findUnsent(evidence: Alerts, outages: readonly Outage[]): string[] {
  return outages.flatMap((outage) => {
    const steps = evidence.steps.filter((step) => overlaps(step, outage))
    // The workloads of a machine in a coordinated reboot are progressing for 15 minutes, which no step lasts.
    if (steps.some(({ hasReboot }) => hasReboot) || isSent(outage, evidence.notifications)) return []
    const hasCrash = steps.some((step) => step.hasCrash)
    const durationMs = outage.toMs - outage.fromMs
    if (durationMs <= sendingLimitMs(evidence, hasCrash)) return []
    const seconds = Math.round(durationMs / 1_000)
    return `${outage.application} was down for ${seconds} s from ${formatTime(outage.fromMs)}, which was not sent`
  })
}

/** An application that the report lists as in progress need not answer. `findUnsent` limits how long that may last. */
function findFalseReports({ reports, steps, leaseMs }: Alerts, outages: readonly Outage[]): string[] {
  return reports.flatMap((report) => {
    if (!report.output.includes('no problems found')) return []
    const [, inProgress = ''] = /^In progress\n((?: .*\n)*)/m.exec(report.output) ?? []
    const hasCrash = steps.some((step) => step.hasCrash && overlaps(step, report))
    const noticedByMs = report.fromMs - PROBE_MS - (hasCrash ? leaseMs : 0)
    return outages
      .filter(({ fromMs, toMs }) => fromMs <= noticedByMs && toMs >= report.toMs)
      .filter(({ application }) => !concerns(inProgress, application))
      .map(({ application, fromMs }) => {
        const outage = `${application} had been down since ${formatTime(fromMs)}`
        return `status printed "no problems found" at ${formatTime(report.fromMs)}, but ${outage}`
      })
  })
}

export function judgeAlerts(evidence: Alerts): Finding {
  const { notifications, reports, notifyAfterMs } = evidence
  const outages = findOutages(evidence)
  const long = outages.filter(({ fromMs, toMs }) => toMs - fromMs > notifyAfterMs)
  const sent = long.filter((outage) => isSent(outage, notifications))
  return {
    summary: `${long.length} outages longer than the receiver's delay, of which ${sent.length} were sent; ${reports.length} status reports`,
    problems: [
      ...requireSome(notifications.length, 'notifications'),
      ...requireSome(reports.length, 'status reports'),
      ...findUnsent(evidence, long),
      ...findFalseReports(evidence, outages),
    ],
  }
}
