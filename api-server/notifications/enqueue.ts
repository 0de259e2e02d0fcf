/** Adds the messages that are due to a receiver's queue. A message that does not fit stays due. */
import type { UpdatePolicy } from '../../crds/index.ts'
import { durationOr } from '../../crds/kind/duration.ts'
import type { NotificationReceiver } from '../../crds/notification/receiver.ts'
import type { Evidence } from '../../lib/domain/diagnosis/evidence.ts'
import type { Cause, Notice } from '../../lib/domain/diagnosis/report.ts'
import type { Finding, Observation } from './findings.ts'
import { describeProblem, describeRepeat, describeResolution, describeUpdate, type Message } from './message.ts'
import { type Incident, planIncidents, planUpdates } from './plan.ts'
import {
  type Baseline,
  createBaseline,
  markReminded,
  planRepeat,
  REMINDER_INTERVAL_MS,
  type Repeat,
} from './repeats.ts'
import type { State } from './state.ts'
import { describeOpenProblems, describeWeek, MAX_SUMMARY_PARTS } from './summary.ts'

export interface EnqueueInput {
  readonly spec: NotificationReceiver['spec']
  readonly observation: Observation
  readonly policies: readonly UpdatePolicy[]
  readonly nowMs: number
  readonly readEvidence: (cause: Cause) => Promise<Evidence>
  readonly readBackupAges: () => Promise<readonly Notice[]>
}

interface OpenProblem {
  readonly incident: Incident
  readonly finding: Finding
  /** The latest message. */
  readonly message: Message
  readonly baseline: Baseline
}

const MAX_QUEUED = 100
/** More open problems share one reminder, so that they do not use up a daily quota such as that of ntfy.sh. */
const MAX_SEPARATE_REMINDERS = 10
const WEEK_MS = 7 * 24 * 3_600_000

export async function enqueueDueMessages(state: State, input: EnqueueInput): Promise<void> {
  enqueueUpdates(state, input)
  await enqueueIncidents(state, input)
  enqueueSharedReminder(state, input)
  await enqueueRepeats(state, input)
  await enqueueWeeklySummary(state, input)
}

function countRoom({ queue }: State): number {
  return Math.max(0, MAX_QUEUED - queue.length)
}

/** Summaries must not pile up while the receiver is down. */
function canQueueSummary(state: State): boolean {
  return countRoom(state) >= MAX_SUMMARY_PARTS && !state.queue.some(({ type }) => type === 'summary')
}

function enqueueUpdates(state: State, { policies }: EnqueueInput): void {
  const { updates, ended } = planUpdates(state.updates, policies)
  if (ended.length > countRoom(state)) return
  state.updates = updates
  state.queue.push(...ended.map(describeUpdate))
}

async function enqueueIncidents(state: State, { spec, observation, nowMs, readEvidence }: EnqueueInput): Promise<void> {
  const options = { nowMs, afterMs: durationOr(spec.after, 0), room: countRoom(state) }
  const { incidents, opened, resolved } = planIncidents(state.incidents, observation, options)
  const problems = opened.map(async ([incident, finding]) => {
    incident.message = describeProblem(finding, await readEvidence(finding.cause), incident.startMs)
    incident.baseline = createBaseline(finding, nowMs)
    return incident.message
  })
  state.queue.push(...resolved.map(describeResolution), ...(await Promise.all(problems)))
  state.incidents = incidents
}

/** The problems that were sent and still exist. */
function listOpenProblems(state: State, { findings }: Observation): OpenProblem[] {
  return [...findings].flatMap(([key, finding]) => {
    const incident = state.incidents[key]
    if (incident?.message === undefined) return []
    const { message, baseline = createBaseline(finding, Date.parse(message.time)) } = incident
    return { incident, finding, message, baseline }
  })
}

function enqueueSharedReminder(state: State, { observation, nowMs }: EnqueueInput): void {
  const open = listOpenProblems(state, observation)
  const isDue = open.some(({ baseline }) => nowMs - baseline.sentMs >= REMINDER_INTERVAL_MS)
  if (!isDue || open.length <= MAX_SEPARATE_REMINDERS || !canQueueSummary(state)) return
  state.queue.push(...describeOpenProblems(open.map(({ finding }) => finding)))
  for (const { incident, baseline } of open) incident.baseline = markReminded(baseline, nowMs)
}

async function enqueueRepeats(state: State, { spec, observation, nowMs, readEvidence }: EnqueueInput): Promise<void> {
  const open = listOpenProblems(state, observation)
  const options = { nowMs, afterMs: durationOr(spec.after, 0) }
  const canRemind = ({ id }: Message): boolean =>
    open.length <= MAX_SEPARATE_REMINDERS && !state.queue.some((queued) => queued.id === id)
  const due: (OpenProblem & { readonly repeat: Repeat })[] = []
  for (const problem of open) {
    const { baseline, repeat } = planRepeat(problem.baseline, problem.finding, options)
    problem.incident.baseline = baseline
    if (repeat && (repeat.reason !== 'reminder' || canRemind(problem.message))) due.push({ ...problem, repeat })
  }
  const messages = due.slice(0, countRoom(state)).map(async ({ incident, finding, message, repeat }) => {
    const current = describeProblem({ ...finding, cause: repeat.cause }, await readEvidence(repeat.cause), nowMs)
    incident.message = describeRepeat(message, current, repeat.reason)
    incident.baseline = repeat.baseline
    return incident.message
  })
  state.queue.push(...(await Promise.all(messages)))
}

async function enqueueWeeklySummary(state: State, input: EnqueueInput): Promise<void> {
  const { spec, observation, nowMs, readBackupAges } = input
  if (!spec.weeklySummary) {
    state.summaryMs = undefined
    return
  }
  // The clock may have been set back.
  const isDue = state.summaryMs === undefined || Math.abs(nowMs - state.summaryMs) >= WEEK_MS
  if (!isDue || observation.isStoreDown || !canQueueSummary(state)) return
  state.queue.push(...describeWeek(observation.report, await readBackupAges()))
  state.summaryMs = nowMs
}
