/** The result of a health check, and helpers that all checks share. */
import type { Kind } from '../../../crds/kind/kind.ts'
import {
  type Assessment,
  type Cause,
  type Explanation,
  type Extent,
  formatOperation,
  type Health,
  type ObjectRef,
  type Operation,
} from '../../../lib/domain/diagnosis/report.ts'
import type { PartialObject, View } from '../view.ts'

export interface HealthResult extends Extent {
  readonly health: Health
  readonly cause?: Cause | undefined
  readonly affected?: number | undefined
  readonly waitingFor?: Cause | undefined
}

export const HEALTHY: HealthResult = { health: 'healthy' }
export const PROGRESSING: HealthResult = { health: 'progressing' }

export const MINUTE_MS = 60_000
export const HOUR_MS = 60 * MINUTE_MS
export const DAY_MS = 24 * HOUR_MS
/** Objects that are applied together arrive in any order, so a missing reference is not a failure at once. */
export const APPLY_GRACE_MS = 5_000
/** How long a controller may take to react. */
export const CONTROLLER_GRACE_MS = 30_000
/** Pulling a large image is slow. This is also the default progress deadline of a Deployment. */
export const START_TIMEOUT_MS = 600_000
export const STUCK_TERMINATING = 'StuckTerminating'
/** Longer than systemd's default stop timeout. */
const DELETION_GRACE_MS = 120_000

export function toObjectRef({ apiVersion, kind, metadata: { namespace, name } }: PartialObject): ObjectRef {
  return { kind, group: apiVersion.slice(0, Math.max(0, apiVersion.indexOf('/'))), namespace, name }
}

export function isOfKind({ apiVersion, kind }: PartialObject, type: Kind): boolean {
  return kind === type.kind && apiVersion === type.apiVersion
}

export function createObjectRef({ kind, group }: Kind, namespace: string | undefined, name: string): ObjectRef {
  return { kind, group, namespace, name }
}

/** An advance warning, which leaves the health of its object unchanged. */
export interface Warning extends Pick<Cause, 'reason' | 'message' | 'machine' | 'since'> {
  /** A command for `why` to suggest. */
  readonly next?: string
}

export type CauseDetails = Omit<Cause, 'object' | 'reason' | 'message'>

export function failed(
  object: PartialObject,
  reason: string,
  message: string,
  details: CauseDetails = {},
): HealthResult {
  const ref = toObjectRef(object)
  return { health: 'failed', cause: { object: ref, reason, message, inputs: [ref], ...details } }
}

/** Ignores missing and invalid times, and returns 0 if none is left. */
export function latestMs(times: readonly (string | null | undefined)[]): number {
  return times.reduce<number>((latest, time) => Math.max(latest, Date.parse(time ?? '') || 0), 0)
}

/** When the object was created, or last changed other than in its status. */
export function lastEditMs(object: PartialObject, view: View): number {
  const edits = view.listWrites(object).filter(({ subresource }) => subresource !== 'status')
  return latestMs([object.metadata.creationTimestamp, ...edits.map(({ time }) => time)])
}

/** Progressing until the failure has lasted for `graceMs`. */
export function afterGrace(failure: HealthResult, graceMs: number, view: View): HealthResult {
  const since = failure.cause?.since
  return since === undefined || view.isOlderThan(since, graceMs) ? failure : PROGRESSING
}

/** The failure of the first failed part, with the number of failed parts and their other reasons. */
export function firstFailure(parts: readonly HealthResult[]): HealthResult | undefined {
  const failures = parts.filter(({ health }) => health === 'failed')
  if (failures.length === 0) return undefined
  const byReason = new Map<string, Cause>()
  for (const { cause } of failures) if (cause && !byReason.has(cause.reason)) byReason.set(cause.reason, cause)
  const [cause, ...otherCauses] = byReason.values()
  return { health: 'failed', cause, affected: failures.length, ...(otherCauses.length > 0 && { otherCauses }) }
}

export function isAnyProgressing(parts: readonly HealthResult[]): boolean {
  return parts.some(({ health }) => health === 'progressing')
}

/** Undefined unless the object is being deleted. */
export function checkDeletion(object: PartialObject, view: View): HealthResult | undefined {
  const { deletionTimestamp: since, finalizers = [] } = object.metadata
  if (!since) return undefined
  const otherwise = object.kind === 'Pod' ? 'its machine' : 'the API server'
  const holder = finalizers.length > 0 ? `the finalizer ${finalizers.join(', ')}` : otherwise
  const failure = failed(object, STUCK_TERMINATING, `its deletion is waiting for ${holder}`, { since })
  return afterGrace(failure, DELETION_GRACE_MS, view)
}

export function toAssessment(object: PartialObject, explanation: Explanation, result: HealthResult): Assessment {
  const { health, cause, affected, waitingFor, otherCauses, isDown, isDegraded } = result
  const { verdict, because, next } = explanation
  const tone = health === 'failed' ? 'bad' : explanation.tone
  const extent = { affected, otherCauses, isDown, isDegraded }
  return { object: toObjectRef(object), verdict, tone, because, next, health, cause, waitingFor, ...extent }
}

/** Adds an unfinished operation and its commands. The object is then progressing, unless it has failed. */
export function withOperation(assessment: Assessment, operation: Operation | undefined): Assessment {
  if (operation === undefined) return assessment
  const next = [...assessment.next, ...formatOperation(operation)]
  if (assessment.health === 'failed') return { ...assessment, operation, next }
  return { ...assessment, operation, next, health: 'progressing', tone: 'warn' }
}

/** Explains an object that has no explanation of its own, from its result. */
export function toBriefAssessment(
  object: PartialObject,
  verdict: string,
  result: HealthResult,
  next: string[] = [],
): Assessment {
  const tone = result.health === 'healthy' ? 'good' : 'warn'
  return toAssessment(object, { verdict, tone, because: [], next: result.cause ? next : [] }, result)
}
