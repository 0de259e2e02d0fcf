/** How long an updated instance must be available before the rollout continues. */

import { isDeepStrictEqual } from 'node:util'
import { PROBE_CHANGED_ANNOTATION } from '../../crds/keys/workloads.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { probeFailureSeconds } from '../../lib/domain/workloads/probe-timing.ts'
import { restartHash } from '../../lib/domain/workloads/unit-hash.ts'
import { isServing, isUnitAvailable } from '../../lib/domain/workloads/unit-state.ts'
import type { Spec } from './instances.ts'

/** Default of `minReadySeconds`. Long enough to catch a program that fails immediately. */
const MIN_READY_SECONDS = 0.5

export interface AvailableTimes {
  readonly parent: Readonly<Unit>
  /** The units that it controls, regardless of their names. */
  readonly children: readonly Readonly<Unit>[]
  /** How long an instance has been available, or 0 if it is not. */
  readonly healthyForMs: (child: Readonly<Unit>) => number
}

export function minReadyMs(parent: Readonly<Unit>, child: Readonly<Unit>): number {
  const { minReadySeconds = MIN_READY_SECONDS } = parent.spec
  return Math.max(minReadySeconds, inheritedReadinessSeconds(child)) * 1_000
}

/** Whether the instance would stay Ready after the update on the strength of its previous probe. */
export function inheritsReadiness(child: Readonly<Unit>, spec: Readonly<Spec>): boolean {
  const { readinessProbe, ports } = child.spec
  if (!readinessProbe || !spec.readinessProbe || !isServing(child)) return false
  const isSameProbe = isDeepStrictEqual([readinessProbe, ports], [spec.readinessProbe, spec.ports])
  return !isSameProbe && restartHash(child) === restartHash({ ...child, spec })
}

/** A running unit stays Ready until a changed probe has reached its failure threshold. */
function inheritedReadinessSeconds({ metadata, spec }: Readonly<Unit>): number {
  if (!spec.readinessProbe || metadata.annotations?.[PROBE_CHANGED_ANNOTATION] !== 'true') return 0
  return probeFailureSeconds(spec.readinessProbe)
}

/** Returns the time until the next available instance has been so for long enough, if any. */
export function untilAvailableMs({ parent, children, healthyForMs }: AvailableTimes): number | undefined {
  const remaining = children.filter(isUnitAvailable).map((child) => minReadyMs(parent, child) - healthyForMs(child))
  const due = remaining.filter((ms) => ms > 0)
  return due.length > 0 ? Math.min(...due) : undefined
}
