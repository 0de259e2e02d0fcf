/** A machine's readiness. */
import type { Condition } from '../../crds/kind/metadata.ts'
import { findCondition } from '../controller/conditions.ts'

interface MachineConditions {
  readonly status?: { readonly conditions?: readonly Condition[] | undefined } | undefined
}

/** Whether the machine exists, renews its lease and can run workloads. */
export function isMachineReady(machine: MachineConditions | undefined): boolean {
  return findCondition(machine?.status?.conditions, 'Ready')?.status === 'True'
}
