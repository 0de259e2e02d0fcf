/** Decides which problems, resolutions and update results a receiver is due. Pure. */
import type { UpdatePolicy } from '../../crds/index.ts'
import { formatRef } from '../../lib/domain/diagnosis/report.ts'
import { type Finding, isInfrastructure, type Observation } from './findings.ts'
import { type Message, UPDATE_RESULTS } from './message.ts'
import type { Baseline } from './repeats.ts'

/** One root cause over time. Times are Unix milliseconds, because another server may continue from them. */
export interface Incident {
  readonly object: string
  /** When it began, moved forward by the times in which it was absent. */
  readonly startMs: number
  readonly absentSinceMs?: number | undefined
  /** The number of times that it was resolved recently. */
  readonly resolutions: number
  /** Set from the problem message until the resolved message. */
  message?: Message
  /** Set together with `message`, except by 0.3.0. */
  baseline?: Baseline
}

const MAX_INCIDENTS = 500
/** How long a problem must be absent to be resolved. Each return within `recurrenceMs` multiplies that. */
const QUIET = { minMs: 1_000, firstMaxMs: 30_000, factor: 4, maxMs: 15 * 60_000, recurrenceMs: 30 * 60_000 }
const ACTIVE_PHASES = ['RollingOut', 'RollingBack', 'Halted', 'AwaitingApproval', 'WindowClosed']

/** `room` is the free space in the queue. A message that does not fit stays due. */
export function planIncidents(
  before: Readonly<Record<string, Incident>>,
  { findings, isUnsettled }: Observation,
  { nowMs, afterMs, room }: Readonly<Record<'nowMs' | 'afterMs' | 'room', number>>,
) {
  const incidents = new Map<string, Incident>()
  const resolved: Message[] = []
  const firstQuietMs = Math.max(QUIET.minMs, Math.min(afterMs, QUIET.firstMaxMs))
  for (const [key, incident] of Object.entries(before)) {
    const { object, message, resolutions } = incident
    const absentSinceMs = Math.min(incident.absentSinceMs ?? nowMs, nowMs)
    const absentMs = nowMs - absentSinceMs
    const quietMs = Math.min(firstQuietMs * QUIET.factor ** resolutions, QUIET.maxMs)
    if (findings.has(key) || (message && isUnsettled(object))) {
      const startMs = absentMs > afterMs ? nowMs : Math.min(incident.startMs + absentMs, nowMs)
      incidents.set(key, { ...incident, startMs, absentSinceMs: undefined })
    } else if (message && absentMs >= quietMs && resolved.length < room) {
      resolved.push(message)
      incidents.set(key, { object, startMs: nowMs, absentSinceMs: nowMs, resolutions: resolutions + 1 })
    } else if (message || absentMs <= (resolutions > 0 ? QUIET.recurrenceMs : afterMs))
      incidents.set(key, { ...incident, absentSinceMs })
  }
  addIncidents(incidents, findings, nowMs)
  const opened = [...findings].flatMap(([key, finding]): [Incident, Finding][] => {
    const incident = incidents.get(key)
    return incident && !incident.message && nowMs - incident.startMs >= afterMs ? [[incident, finding]] : []
  })
  return { incidents: Object.fromEntries(incidents), opened: opened.slice(0, room - resolved.length), resolved }
}

function addIncidents(incidents: Map<string, Incident>, findings: Observation['findings'], nowMs: number): void {
  for (const [key, finding] of findings)
    if (!incidents.has(key) && (incidents.size < MAX_INCIDENTS || isInfrastructure(finding)))
      incidents.set(key, { object: formatRef(finding.object), startMs: nowMs, resolutions: 0 })
}

/** Follows a step of the wall clock, which would otherwise count as time in which each problem lasted or was absent. */
export function shiftIncidents(incidents: Readonly<Record<string, Incident>>, byMs: number): Record<string, Incident> {
  const shift = ({ startMs, absentSinceMs, ...rest }: Incident): Incident => ({
    ...rest,
    startMs: startMs + byMs,
    absentSinceMs: absentSinceMs === undefined ? undefined : absentSinceMs + byMs,
  })
  return Object.fromEntries(Object.entries(incidents).map(([key, incident]) => [key, shift(incident)]))
}

/** `before` has the last known result of each policy by UID. One that has ended when first seen is not reported. */
export function planUpdates(before: Readonly<Record<string, string>>, policies: readonly UpdatePolicy[]) {
  const updates: Record<string, string> = {}
  const ended: UpdatePolicy[] = []
  for (const policy of policies) {
    const { uid = '' } = policy.metadata
    const { phase = '', version = '', turnSeconds = [] } = policy.status ?? {}
    const previous = before[uid] ?? ''
    const result = UPDATE_RESULTS.has(phase) ? `${phase} ${version}` : undefined
    // Each reboot adds its duration. Without one, the policy is complete because the request was canceled.
    const active = `active ${turnSeconds.join()}`
    const isCanceled = version === '' && previous === active
    // A machine that joins, fails or returns changes the result without a rollout.
    const isSameRollout = [...UPDATE_RESULTS.keys()].some((earlier) => previous === `${earlier} ${version}`)
    if (result && previous && !isSameRollout && !isCanceled) ended.push(policy)
    const hasBegun = ACTIVE_PHASES.includes(phase) && !previous.startsWith('active')
    updates[uid] = hasBegun ? active : (result ?? previous)
  }
  return { updates, ended }
}
