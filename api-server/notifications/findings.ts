/** Reduces a report to one finding per root cause. Pure. */

import { listNames, rankByUrgency } from '../../lib/domain/diagnosis/availability.ts'
import {
  type Cause,
  CONTROL_PLANE,
  concernsOnlyData,
  type FleetReport,
  formatRef,
  type ObjectRef,
  type Problem,
} from '../../lib/domain/diagnosis/report.ts'

/** `others` are the top-level objects that fail for the same cause. */
export type Finding = Problem & { readonly others: Problem[] }
export type Observation = ReturnType<typeof observe>

/** While an object has one of these, the report hides its other problems. */
const OUTAGES = ['MachineNotReady', 'DiskFailure', 'CertificateExpired', 'UpdateHalted']
/** These replace the warning that announced them, which is then not resolved. */
const ESCALATIONS = ['DiskPressure', 'StoreFull', 'KeyringExpired', 'KubeconfigExpired', 'CertificateUnusable']
const IMPAIRMENTS = ['NoLeader', 'DiskPressure', 'MemoryPressure', 'DockerNotReady', 'NetworkNotReady']
const UPDATE_FAILURES = ['UpdateFailed', 'UpdateFellBack']
const START_FAILURES = ['CreatePodSandboxError', 'Evicted', 'FailedToStart', 'NotStarted']
/** Covers the eviction of pods that tolerate a lost machine for five minutes. */
const DISPLACEMENT_MS = 10 * 60_000

export const isInfrastructure = ({ object }: Problem): boolean =>
  ['Machine', 'UpdatePolicy', CONTROL_PLANE].includes(object.kind)

export function observe(report: FleetReport, creationTimeOf: (object: ObjectRef) => string) {
  const withReason = (...reasons: string[]) =>
    report.problems.filter((problem) => isInfrastructure(problem) && reasons.includes(problem.cause.reason))
  const [storeOutage] = withReason('StoreUnavailable', 'QuorumLost')
  const suspects = [...withReason(...OUTAGES), ...withReason(...IMPAIRMENTS)]
  const isOwnCause = (problem: Problem, cause: Cause): boolean =>
    cause.object.kind !== 'Machine' &&
    !suspects.some((suspect) => explains(suspect, { ...problem, cause }, () => creationTimeOf(problem.object)))
  // Without the store, the rest of the report is outdated.
  const problems = storeOutage ? [storeOutage] : report.problems.map((problem) => preferOwnCauses(problem, isOwnCause))
  const failures = problems.filter((problem) => !concernsOnlyData(problem))
  const owners = new Map(failures.toReversed().map((problem) => [formatRef(problem.object), problem]))
  const findings = new Map<string, Finding>()
  const escalations = report.problems.filter(({ cause }) => ESCALATIONS.includes(cause.reason))
  const unsettled = new Set(
    [...report.progressing, ...withReason(...OUTAGES), ...escalations].map(({ object }) => formatRef(object)),
  )
  for (const problem of problems) {
    const { object, cause } = problem
    // The first input of a pod or unit is its top-level owner, which stays the same while they are replaced.
    const source = formatRef(cause.inputs?.[0] ?? cause.object)
    const owner = isIndependent(problem) ? problem : (owners.get(source) ?? problem)
    if (!isIndependent(problem)) owners.set(source, owner)
    const root = suspects.find((suspect) => explains(suspect, problem, () => creationTimeOf(owner.object))) ?? owner
    const key = toFindingKey(root)
    const finding: Finding = findings.get(key) ?? { ...root, others: [] }
    findings.set(key, finding)
    if (formatRef(root.object) === formatRef(object)) {
      const otherCauses = [...(finding.otherCauses ?? []), cause]
      if (cause !== finding.cause && !isInfrastructure(root)) findings.set(key, { ...finding, otherCauses })
      continue
    }
    finding.others.push(problem)
    unsettled.add(formatRef(object))
  }
  return {
    report,
    /** The most urgent first, because the queue is limited. */
    findings: new Map([...findings].sort(([, a], [, b]) => rankFinding(a) - rankFinding(b))),
    /** Whether an object without a finding of its own cannot be called healthy yet. */
    isUnsettled: (object: string): boolean => storeOutage !== undefined || unsettled.has(object),
    isStoreDown: storeOutage !== undefined,
    isControlPlaneWorking: !storeOutage && withReason('NoLeader', 'StoreFull').length === 0,
  }
}

function rankFinding(finding: Finding): number {
  return rankByUrgency([finding, ...finding.others])
}

/** The objects that are down for this cause. */
export function listDown(finding: Finding): string[] {
  return listNames([finding, ...finding.others], 'down')
}

/** Whether the problem is a finding of its own, even if its object has another. */
function isIndependent(problem: Problem): boolean {
  const isOwnFailure = isInfrastructure(problem) && formatRef(problem.cause.object) === formatRef(problem.object)
  return isOwnFailure || concernsOnlyData(problem) || problem.isAdvanceWarning === true
}

/** The reason of a workload alternates during one failure, but a new reason of a machine or a backup is a new failure. */
function toFindingKey(root: Problem): string {
  const isKeyedByReason = isInfrastructure(root) || concernsOnlyData(root) || root.isAdvanceWarning
  return isKeyedByReason ? `${formatRef(root.object)} ${root.cause.reason}` : formatRef(root.object)
}

/** A replica on a failed machine must not hide the replicas that fail by themselves. */
function preferOwnCauses(problem: Problem, isOwnCause: (problem: Problem, cause: Cause) => boolean): Problem {
  if (problem.otherCauses === undefined) return problem
  const ownCauses = [problem.cause, ...problem.otherCauses].filter((cause) => isOwnCause(problem, cause))
  const [cause = problem.cause, ...otherCauses] = ownCauses
  return { ...problem, cause, otherCauses }
}

function involvesMachine({ related = [] }: Cause, machineName: string): boolean {
  return related.some(({ kind, name }) => kind === 'Machine' && name === machineName)
}

/** Whether the second problem follows from the first, although the diagnosis lists it with a cause of its own. */
function explains({ object: { kind, name }, cause: root }: Problem, { cause }: Problem, creationTime: () => string) {
  if (root.reason === 'UpdateHalted')
    return UPDATE_FAILURES.includes(cause.reason) && involvesMachine(root, cause.object.name)
  if (kind === CONTROL_PLANE) return root.reason === 'NoLeader' && cause.reason === 'NotScheduled'
  if (cause.reason === 'MemberUnreachable' && OUTAGES.includes(root.reason)) return involvesMachine(cause, name)
  if (cause.reason !== 'Unschedulable') return START_FAILURES.includes(cause.reason) && cause.machine === name
  // A displaced workload existed before the machine failed, and became unschedulable soon afterward.
  const failedMs = Date.parse(root.since ?? '')
  const delayMs = Date.parse(cause.since ?? '') - failedMs
  return delayMs >= 0 && delayMs <= DISPLACEMENT_MS && Date.parse(creationTime()) <= failedMs
}
