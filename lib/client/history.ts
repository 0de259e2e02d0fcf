/** The bodies of the `revisions` and `undo` subresources, which every object with a history has. */
import type { ApiObject } from '../../crds/kind/kind.ts'

/** GET. `limit=N` returns the newest N revisions, and `revision=N` returns one with its `object`. */
export const REVISIONS = 'revisions'
/** POST an `UndoRequest`. `dryRun=All` only reports the result. */
export const UNDO = 'undo'

/** With `dryRun=All`, `checkRevert=true` makes an update fail with `IRREVERSIBLE` if its opposite would be rejected. */
export const CHECK_REVERT = 'checkRevert'
export const IRREVERSIBLE = 'Irreversible'

/** Who wrote a revision, and when. */
export interface Authorship {
  /** RFC 3339. */
  readonly time: string
  /** Absent if the write was not recorded, for example because it predates the upgrade to 0.2.0. */
  readonly user?: string
  readonly impersonatedBy?: string | undefined
  /** The program, as it named itself: `kubectl edit`, `Helm`, `flotilla-console`. */
  readonly client?: string | undefined
  /** Written by a controller, such as the autoscaler. Consecutive automatic changes share one revision. */
  readonly automatic?: true | undefined
  /** The revision that this one restored. */
  readonly restored?: number | undefined
}

export interface FieldChange {
  /** `spec.template.spec.containers[0].image` */
  readonly field: string
  /** Each starts with `-`, `+` or a space. `…` stands for omitted lines. */
  readonly lines: readonly string[]
}

export interface Revision extends Authorship {
  /** Increases by one with each change, and continues when a deleted object is recreated. */
  readonly revision: number
  readonly action: 'Created' | 'Edited' | 'Deleted'
  /** One line, such as `spec.replicas 3 → 5, data.config`. Empty if `changes` is. */
  readonly summary: string
  /** Relative to the previous revision. Empty for a creation, a deletion and the oldest revision. */
  readonly changes: readonly FieldChange[]
  /** For a Compose service, the changes in the terms of its file. */
  readonly composeSummary?: string | undefined
  /** Whether undo accepts it as a target. False for the current revision and for a deletion. */
  readonly restorable: boolean
  /** Only if one revision was requested. The values of a Secret are replaced by placeholders. */
  readonly object?: ApiObject
}

export interface History {
  readonly state: 'Present' | 'Terminating' | 'Deleted'
  /** The target of an undo without `to`. Absent if there is nothing to undo. */
  readonly undoTo?: number
  /** Newest first. */
  readonly revisions: readonly Revision[]
}

export interface UndoRequest {
  /** Restores this revision exactly. Without it, only the last change by a user is reverted. */
  readonly to?: number | undefined
  /** The newest revision that the user saw. If there is a newer one, the undo fails with 409. */
  readonly from?: number | undefined
  /** With `to`: reverts only the change that followed that revision, and keeps later ones, such as scaling. */
  readonly keepLater?: boolean | undefined
}

export interface UndoResult {
  readonly action: 'Updated' | 'Recreated' | 'Unchanged'
  readonly to: number
  readonly summary: string
  readonly changes: readonly FieldChange[]
  /** For a Compose service, the changes in the terms of its file. */
  readonly composeSummary?: string | undefined
  /** Sentences about what the undo does not bring back, and the warnings of admission. */
  readonly notes: readonly string[]
}
