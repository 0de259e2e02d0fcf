/** One write of an apply, and the classes of kinds that the wait and the revert tell apart. */
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { CRON_JOBS, PODS, UNITS } from '../../../client/resources.ts'
import { formatRef } from '../../diagnosis/report.ts'
import type { Reference } from '../client/reference.ts'
import { hasPods, isSameType } from '../workloads/members.ts'

/** `before` and `after` differ only by the write, because it is conditional on the version read. */
export interface Change extends Reference {
  /** Undefined if the write created the object. */
  readonly before: ApiObject | undefined
  readonly after: ApiObject
  /** The warnings of the write or its dry run, as lines to print. */
  readonly warnings?: readonly string[]
  /** The response was lost, so `after` is the dry-run result and the write may not have happened. */
  readonly isUncertain?: boolean
  /** The number of `before` in the object's history, if it has one. */
  readonly revision?: number | undefined
}

/** Matches `formatRef` of the same object in a diagnosis. */
export function keyOf({ type, namespace, name }: Reference): string {
  return formatRef({ kind: type.kind, namespace, name })
}

export function isDefinition({ type }: Reference): boolean {
  return type.group === 'apiextensions.k8s.io'
}

export function isCustomGroup(group: string): boolean {
  return group.includes('.') && !group.endsWith('.k8s.io') && group !== UNITS.group
}

/** Whether the object starts processes now. A CronJob does so later. */
export function isWorkload({ type }: Reference): boolean {
  return (hasPods(type) && !isSameType(type, CRON_JOBS)) || isSameType(type, UNITS) || isSameType(type, PODS)
}

/** Machines and the settings of the whole fleet, whose health rarely depends on an apply. */
export function isInfrastructure({
  group,
  kind,
}: {
  readonly group?: string | undefined
  readonly kind: string
}): boolean {
  return group === UNITS.group ? kind !== UNITS.kind : !group && kind === 'Node'
}
