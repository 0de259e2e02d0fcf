/** The finalizer of units with `failover: exclusive`, shared by the scheduler, the agent and the controllers. */
import type { Metadata } from '../../../crds/kind/kind.ts'

/**
 * Keeps an exclusive Unit until no machine holds it. Otherwise a new Unit with the same name could start while the old
 * one is still stopping. Added before any machine may claim the unit.
 */
export const STOPPED_FINALIZER = 'flotilla.dev/stopped'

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
