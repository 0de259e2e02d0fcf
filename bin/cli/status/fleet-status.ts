/** `flotilla status` without arguments: the size of the fleet and its problems. */

import { CONTROLLERS_LEASE } from '../../../crds/group.ts'
import { type Availability, listNames, rankByUrgency } from '../../../lib/domain/diagnosis/availability.ts'
import type { Evidence } from '../../../lib/domain/diagnosis/evidence.ts'
import {
  CONTROL_PLANE,
  concernsOnlyData,
  formatOperation,
  formatRef,
  isStoreOutage,
  type Notice,
  type Problem,
} from '../../../lib/domain/diagnosis/report.ts'
import { formatCause, formatEvidence, readEvidence } from '../../../lib/domain/operations/client/diagnosis.ts'
import { hasPermission } from '../../../lib/domain/operations/client/permissions.ts'
import { printable } from '../../../lib/util/printable.ts'
import { abbreviateList } from '../../../lib/util/text.ts'
import type { Session } from '../client/session.ts'
import type { Paint } from '../terminal/output.ts'
import type { InactivePolicy } from './inactive-policies.ts'
import { readFleet, type ScopedReport } from './read-fleet.ts'

interface FleetOptions {
  readonly isJson: boolean
  readonly isAll: boolean
  readonly lines: number
  /** Limits the problems and notices to this namespace. */
  readonly namespace: string | undefined
}

/** The short form of a problem. Scripts read these fields. */
interface ProblemSummary {
  /** `unit/web.service` */
  readonly object: string
  readonly text: string
  /** The command that shows details. */
  readonly command: string
}

interface FleetSummary extends ScopedReport {
  readonly server: string
  readonly version: string
  readonly problems: readonly (Problem & Partial<Evidence>)[]
  /** `look` is the original name of `command`. */
  readonly trouble: readonly (ProblemSummary & { readonly look: string })[]
  /** Absent if there are none. */
  readonly inactive?: readonly InactivePolicy[]
}

/** Also the number of causes whose logs and changes are read. */
const MAX_SHOWN = 20
const MAX_UNCHECKED_KINDS = 5
const MAX_NAMED = 5

/** Distinguishes a user whose namespace is still empty from one without a role. */
function mayListPods(session: Session, namespace: string): Promise<boolean> {
  return hasPermission(session, { verb: 'list', resource: 'pods', namespace })
}

/** Returns whether there is a problem. */
export async function printFleetStatus(session: Session, options: FleetOptions): Promise<boolean> {
  const { isJson, isAll, lines, namespace } = options
  const { api, out, signal } = session
  const { version, report, inactive } = await readFleet(session, namespace)
  // An empty report would pass for a healthy fleet.
  const { notChecked, counts, problemCount } = report
  const isBlind = ['Machine', 'Unit', ...Object.keys(counts)].every(
    (kind) => notChecked.includes(kind) && !counts[kind],
  )
  if (isBlind && problemCount === 0 && !(await mayListPods(session, namespace ?? api.namespace)))
    throw new Error(
      'nothing was checked, because you may not list any machine, unit or workload; ask for the role "view"',
    )
  const roots = report.problems.some(isStoreOutage) ? [] : groupByCause(report.problems).slice(0, MAX_SHOWN)
  const evidence = new Map(
    await Promise.all(roots.map(async ([root]) => [root, await readEvidence(session, root.cause, lines)] as const)),
  )
  signal.throwIfAborted()
  const approvals = report.notices.filter(({ object }) => object.kind === 'UpdatePolicy')
  const summary: FleetSummary = {
    server: api.server,
    version,
    ...report,
    problems: report.problems.map((problem) => ({ ...problem, ...evidence.get(problem) })),
    trouble: [
      ...report.problems.map(summarizeProblem),
      ...approvals.map(({ object, message }) => ({
        object: formatRef(object),
        text: message,
        command: detailsCommand(object),
      })),
    ].map((one) => ({ ...one, look: one.command })),
    ...(inactive.length > 0 && { inactive }),
  }
  if (isJson) await out.json(summary)
  else await out.write(`${summaryLines(summary, isAll, out.paint).join('\n')}\n`)
  return report.problemCount > 0 || findUnlistedFailure(report) !== undefined
}

/** A report may count a failed unit without a problem: a rollout is replacing it, or the server is older. */
function findUnlistedFailure({ problemCount, units, notices, scope }: ScopedReport): string | undefined {
  if (problemCount > 0 || scope) return undefined
  if (units.byState.failed) return 'a unit has failed: run "flotilla get units" to find it'
  const isElecting = notices.some(({ object }) => object.kind === CONTROL_PLANE && object.name === 'leader')
  return isElecting ? 'no controllers are running until a leader is elected; check again in a few seconds' : undefined
}

/** Problems with the same root cause, the most urgent group first. The first of a group is nearest to the cause. */
function groupByCause<T extends Problem>(problems: readonly T[]): [T, ...T[]][] {
  const groups = new Map<string, [T, ...T[]]>()
  for (const problem of problems) {
    const key = toGroupKey(problem)
    const group = groups.get(key)
    if (group) group.push(problem)
    else groups.set(key, [problem])
  }
  return [...groups.values()].sort((a, b) => rankByUrgency(a) - rankByUrgency(b))
}

function toGroupKey(problem: Problem): string {
  const { object, reason, related = [] } = problem.cause
  // Each copy and backup has its own remedy, which another problem of the same object must not hide.
  if (concernsOnlyData(problem)) return [formatRef(object), reason, ...related.map(formatRef)].join(' ')
  const isListedByReason = problem.isAdvanceWarning || ['Machine', CONTROL_PLANE].includes(object.kind)
  return isListedByReason ? `${formatRef(object)} ${reason}` : formatRef(object)
}

const isOwnCause = ({ object, cause }: Problem): boolean => formatRef(object) === formatRef(cause.object)

function detailsCommand(object: Problem['object']): string {
  return object.kind === 'UpdatePolicy' ? `flotilla update status ${object.name}` : `flotilla why ${formatRef(object)}`
}

function summarizeProblem(problem: Problem): ProblemSummary {
  const { object, summary, cause } = problem
  if (cause.reason === 'NoLeader') {
    const command = 'on a server: systemctl status flotilla-controllers'
    return { object: `lease/${CONTROLLERS_LEASE}`, text: cause.message, command }
  }
  const text = isOwnCause(problem) ? cause.message : `${summary}: ${formatCause(cause)}`
  const command = cause.reason === 'RebootLockOverdue' ? `flotilla why ${formatRef(object)}` : detailsCommand(object)
  return { object: formatRef(object), text, command }
}

function summaryLines(summary: FleetSummary, isAll: boolean, paint: Paint): string[] {
  const {
    server,
    version,
    machines,
    units,
    counts,
    problems,
    progressing,
    notices,
    notChecked,
    inactive = [],
    scope,
  } = summary
  const states = { ready: machines.ready, 'not ready': machines.total - machines.ready, cordoned: machines.cordoned }
  const objects = Object.entries(counts).flatMap(([kind, count]) =>
    count === 0 || kind === 'ReplicaSet' ? [] : `${count} ${kind}${count === 1 ? '' : kind.endsWith('s') ? 'es' : 's'}`,
  )
  const lines = [
    `Server    ${server} (${version})`,
    ...(notChecked.includes('Machine') ? [] : [`Machines  ${machines.total}${formatCounts(states)}`]),
    ...(notChecked.includes('Unit') ? [] : [`Units     ${units.total}${formatCounts(units.byState)}`]),
    ...(objects.length > 0 ? [`Objects   ${objects.join(', ')}`] : []),
  ]
  if (scope) lines.push('', `Showing only the namespace ${printable(scope.namespace)}`)
  if (scope?.problemsElsewhere) lines.push(`problems outside it: ${scope.problemsElsewhere}; run "flotilla status"`)
  const impact = [
    ...nameLine('Down     ', problems, 'down', isAll).map((line) => paint('bad', line)),
    ...nameLine('Degraded ', problems, 'degraded', isAll).map((line) => paint('warn', line)),
  ]
  if (impact.length > 0) lines.push('', ...impact)
  const groups = groupByCause(problems)
  const shown = isAll ? groups : groups.slice(0, MAX_SHOWN)
  for (const group of shown) lines.push('', ...problemLines(group, isAll, paint))
  if (groups.length > shown.length) lines.push('', `and ${groups.length - shown.length} more: flotilla status --all`)
  lines.push(...noticeLines('In progress', progressing, isAll, paint), ...noticeLines('Notices', notices, isAll, paint))
  for (const { object, text, activate } of inactive) lines.push('', `${object}: ${text}`, `  ${activate}`)
  if (notChecked.length > 0) {
    const kinds = abbreviateList(notChecked, isAll ? notChecked.length : MAX_UNCHECKED_KINDS)
    lines.push('', `checked only where you may list them: ${kinds}`)
  }
  const unlisted = findUnlistedFailure(summary)
  if (unlisted) lines.push('', paint('bad', unlisted))
  else if (machines.total === 0 && !notChecked.includes('Machine'))
    lines.push('', 'no machine has joined: run "flotilla token create" to add one')
  else if (problems.length + inactive.length === 0) lines.push('', describeAbsenceOfProblems(summary, paint))
  return lines
}

function describeAbsenceOfProblems({ progressing, scope }: ScopedReport, paint: Paint): string {
  const down = progressing.filter(({ isDown }) => isDown).map(({ object }) => printable(formatRef(object)))
  if (down.length === 0) return paint('good', scope ? 'no problems found in this namespace' : 'no problems found')
  return paint('warn', `unavailable, but not yet overdue: ${abbreviateList(down, MAX_NAMED)}; check again shortly`)
}

function problemLines(
  [root, ...others]: [FleetSummary['problems'][0], ...Problem[]],
  isAll: boolean,
  paint: Paint,
): string[] {
  const { object, summary, cause, log = [], change } = root
  const details = [
    ...(isOwnCause(root) ? [] : [formatCause(cause)]),
    ...formatEvidence({ log, change }),
    ...nameLine('down:', others, 'down', isAll),
    ...nameLine('degraded:', others, 'degraded', isAll),
    ...nameLine('also affects', others, undefined, isAll),
    summarizeProblem(root).command,
    ...formatOperation(root.operation).map((line) => printable(line)),
  ]
  const headline = `${formatRef(object)}${isOwnCause(root) ? `: ${cause.message}` : ` ${summary}`}`
  return [paint(root.isDegraded ? 'warn' : 'bad', printable(headline)), ...details.map((line) => `  ${line}`)]
}

/** One line with the objects that are in this state, if there are any. */
function nameLine(
  label: string,
  problems: readonly Problem[],
  state: Availability | undefined,
  isAll: boolean,
): string[] {
  const names = listNames(problems, state)
  const limit = state === 'down' ? MAX_SHOWN : MAX_NAMED
  return names.length === 0 ? [] : [printable(`${label} ${abbreviateList(names, isAll ? names.length : limit)}`)]
}

function noticeLines(title: string, notices: readonly Notice[], isAll: boolean, paint: Paint): string[] {
  if (notices.length === 0) return []
  const shown = isAll ? notices : notices.slice(0, MAX_NAMED)
  const lines = shown.flatMap(({ object, message, operation }) => [
    printable(`  ${formatRef(object)}: ${message}`),
    ...formatOperation(operation).map((line) => printable(`    ${line}`)),
  ])
  return [
    '',
    paint('bold', title),
    ...lines,
    ...(notices.length > shown.length ? ['  and more: flotilla status --all'] : []),
  ]
}

function formatCounts(of: Readonly<Record<string, number>>): string {
  const present = Object.entries(of).filter(([, count]) => count > 0)
  const parts = present.map(([what, count]) => (what === 'parents' && count === 1 ? '1 parent' : `${count} ${what}`))
  return parts.length > 0 ? `: ${parts.join(', ')}` : ''
}
