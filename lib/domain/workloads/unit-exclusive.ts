/** The finalizer of units with `failover: exclusive`, shared by the scheduler, the agent and the controllers. */

import { STOPPED_FINALIZER } from '../../../crds/keys/workloads.ts'
import type { Metadata } from '../../../crds/kind/kind.ts'

interface UnitLike {
  readonly metadata: Readonly<Metadata>
  readonly spec: { readonly failover?: string | undefined }
}

export function hasStoppedFinalizer({ metadata }: Pick<UnitLike, 'metadata'>): boolean {
  return metadata.finalizers?.includes(STOPPED_FINALIZER) === true
}

/** The finalizers to set before binding the unit, or undefined if no change is needed. */
export function finalizersForBinding(unit: UnitLike): readonly string[] | undefined {
  if (unit.spec.failover !== 'exclusive' || hasStoppedFinalizer(unit)) return undefined
  return [...(unit.metadata.finalizers ?? []), STOPPED_FINALIZER]
}
