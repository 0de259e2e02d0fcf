/**
 * Decides whether a rollout continues, halts or rolls back. A release that exceeds the failure budget stays blocked
 * until an operator approves it, even if the failed machines are deleted. Pure.
 */

import type { Machine } from '../../crds/machine/machine.ts'
import type { UpdatePolicy } from '../../crds/update-policy/update-policy.ts'
import { approvedFailures, failuresApproval, rollbackApproval } from '../../lib/domain/update/approvals.ts'
import { failedBootsApproval } from '../../lib/domain/update/failed-boots-approval.ts'
import { coversRelease } from '../../lib/domain/update/members.ts'
import { isSameRelease, type Release, releaseOf, sourceOf } from '../../lib/domain/update/release.ts'
import { maxUnavailableOf } from '../../lib/domain/workloads/max-unavailable.ts'

type Status = NonNullable<UpdatePolicy['status']>

export interface Failure {
  readonly machine: Readonly<Machine>
  readonly why: string
  /** The machine refused the bundle, and never booted it. */
  readonly isRefusal?: boolean
}

export interface RolloutDirection {
  readonly mode: 'on' | 'nowhere' | 'back'
  /** Why the rollout does not continue. */
  readonly halted: string | undefined
  readonly awaiting: Status['awaiting']
  readonly blocked: NonNullable<Status['blocked']>
}

const SHOWN = 3
/** The oldest entries are dropped. */
const MAX_BLOCKED = 20

type Policy = Pick<Readonly<UpdatePolicy>, 'spec' | 'status'>

export function decideDirection(
  { spec, status }: Policy,
  machines: number,
  failures: readonly Failure[],
): RolloutDirection {
  const { approvals = [], failureAction } = spec
  const release = releaseOf({ spec, status })
  const budget = spec.failureBudget === undefined ? 0 : maxUnavailableOf(spec.failureBudget, machines)
  const maxFailures = failureAction === 'continue' ? Number.POSITIVE_INFINITY : budget
  if (release === undefined) return decidePackageDirection({ spec, status }, failures, maxFailures)
  const { version, sha256 } = release
  const others = (status?.blocked ?? []).filter((each) => !isSameRelease(each, release))
  const isRollbackRequested = approvals.includes(rollbackApproval(version))
  const open = openFailures({ spec, status }, release, failures.length, maxFailures)
  if (open === 0 && !isRollbackRequested) return { mode: 'on', halted: undefined, awaiting: undefined, blocked: others }
  const halted = open > 0 ? reasonOf({ status }, release, failures) : 'a rollback was requested'
  const before = status?.blocked?.find((each) => coversRelease(each, release))
  const isRefused = open > 0 && failures.every(({ isRefusal }) => isRefusal) && (!before || before.source !== undefined)
  const source = isRefused && { source: sourceOf(release) }
  const block = { version, ...(sha256 !== undefined && { sha256 }), reason: halted, ...source }
  return {
    mode: isRollbackRequested || failureAction === 'rollback' ? 'back' : 'nowhere',
    halted,
    awaiting: open > 0 ? awaitingFor(failuresApproval(version, open), `${version}: ${halted}`) : undefined,
    blocked: [...others, block].slice(-MAX_BLOCKED),
  }
}

/** A failed package update is repaired on the machine, which also lifts the halt. */
function decidePackageDirection(
  { spec, status }: Policy,
  failures: readonly Failure[],
  maxFailures: number,
): RolloutDirection {
  const blocked = status?.blocked ?? []
  const approval = failedBootsApproval(failures.map(({ machine }) => machine.status?.bootID ?? machine.metadata.name))
  if (failures.length <= maxFailures || spec.approvals?.includes(approval))
    return { mode: 'on', halted: undefined, awaiting: undefined, blocked }
  const halted = describeFailures(failures)
  return { mode: 'nowhere', halted, awaiting: awaitingFor(approval, halted), blocked }
}

function awaitingFor(approval: string, why: string): Status['awaiting'] {
  return { approval, message: `${why}; the rollout continues after approval` }
}

/** Returns the number of unapproved failures, or 0 if they are within the budget. */
function openFailures({ spec, status }: Policy, release: Release, failures: number, maxFailures: number): number {
  if (!Number.isFinite(maxFailures)) return 0
  const seen = failuresSeen({ status }, release)
  const most = Math.max(failures, seen)
  const isOver = failures > maxFailures || seen > 0
  return isOver && approvedFailures(spec.approvals ?? [], release.version) < most ? most : 0
}

function reasonOf({ status }: Pick<Policy, 'status'>, release: Release, failures: readonly Failure[]): string {
  if (failures.length > 0) return describeFailures(failures)
  return status?.blocked?.find((each) => isSameRelease(each, release))?.reason ?? 'machines have failed'
}

/** The failures recorded by an unapproved halt, whose machines may have been deleted. */
function failuresSeen({ status }: Pick<Policy, 'status'>, release: Release): number {
  const { awaiting, blocked = [] } = status ?? {}
  if (!blocked.some((each) => coversRelease(each, release))) return 0
  return Math.max(1, awaiting ? approvedFailures([awaiting.approval], release.version) : 0)
}

function describeFailures(failures: readonly Failure[]): string {
  const descriptions = failures.slice(0, SHOWN).map(({ machine, why }) => `${machine.metadata.name}: ${why}`)
  const more = failures.length - descriptions.length
  return `${descriptions.join('; ')}${more > 0 ? ` and ${more} more` : ''}`
}
