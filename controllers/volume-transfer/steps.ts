/** The steps that a plan can return. Each is a write, which triggers the next plan. */

import { HELD_BY } from '../../crds/keys/volumes.ts'
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import type { Pod } from '../../crds/kubernetes/index.ts'
import type { TransferStatus } from '../../crds/machine/volume-transfer.ts'
import type { Transfer } from './observed.ts'

export type Step =
  /** A merge patch, conditional on the version of `object`. */
  | { readonly do: 'patch'; readonly kind: Kind; readonly object: ApiObject; readonly patch: Patch }
  | { readonly do: 'delete'; readonly kind: Kind; readonly object: ApiObject }
  /** Conditional on the version of `transfer`. */
  | { readonly do: 'report'; readonly transfer: Transfer; readonly status: TransferStatus }
  | { readonly do: 'stop'; readonly leader: Transfer; readonly pods: readonly Readonly<Pod>[] }
  | { readonly do: 'create claim' | 'add member'; readonly leader: Transfer; readonly transfer: Transfer }
  | { readonly do: 'create volume' | 'recreate pods'; readonly transfer: Transfer }
  | { readonly do: 'wait' }

interface Patch {
  readonly metadata?: object
  readonly spec?: object
}

/** Waits for a change or a deadline. */
export const WAIT: Step = { do: 'wait' }

export function patch(kind: Kind, object: ApiObject, change: Patch): Step {
  return { do: 'patch', kind, object, patch: change }
}

/** Keeps pods from mounting a volume, or agents from running a Unit. */
export function hold(kind: Kind, object: ApiObject, holder: Transfer): Step {
  return patch(kind, object, { metadata: { annotations: { [HELD_BY]: holder.metadata.uid } } })
}

export function endHold(kind: Kind, object: ApiObject): Step {
  return patch(kind, object, { metadata: { annotations: { [HELD_BY]: null } } })
}

export function report(transfer: Transfer, status: TransferStatus): Step {
  return { do: 'report', transfer, status }
}

export function fail(transfer: Transfer, message: string): Step {
  return report(transfer, { phase: 'Failed', message })
}
