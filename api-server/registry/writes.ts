/** Options and results of registry writes. */
import type { ApiObject, Author, Change, Kind } from '../../crds/kind/kind.ts'
import type { Preconditions, Propagation } from './deletion.ts'
import type { Ownership } from './managed-fields/ownership.ts'
import type { FieldValidationOptions } from './validate.ts'

/** How a request reached the registry. */
export interface Origin {
  /** The requesting user; undefined for the server itself. */
  readonly author?: Author | undefined
  /** The program that sent the request, for the object's history. */
  readonly client?: string | undefined
  /** The revision that the write restores. */
  readonly restored?: number | undefined
  /** The subresource of the request, which determines the mutable fields. */
  readonly viaSubresource?: string | undefined
  /** The kind of the request, if it is a view of the kind that is written. */
  readonly viaKind?: Kind
  /** Receives the audit annotations of admission plugins. */
  readonly annotate?: ((key: string, value: string) => void) | undefined
}

export interface WriteOptions extends FieldValidationOptions, Origin {
  readonly dryRun?: boolean
  /** With `dryRun`: fails an update whose opposite would be rejected. */
  readonly checksRevert?: boolean
  /** With `dryRun`: the caller checks whether the quotas have room. */
  readonly ignoresQuotaUsage?: boolean
  /** Validates the object as if it were new. The caller is responsible for immutable fields. */
  readonly validatesAsNew?: boolean
  /** Computes managedFields; defaults to the server's own field manager. */
  readonly ownership?: Ownership
  /** Rejects by throwing. Called with the current object, and again with the result. */
  readonly guard?: ((current: ApiObject, next?: ApiObject) => void) | undefined
}

export interface WriteResult {
  readonly bytes: Buffer
  readonly name: string
  readonly warnings: readonly string[]
  /** True if this write removed the object: a delete, or the removal of the last finalizer. */
  readonly isRemoved?: boolean
}

export interface DeleteOptions extends Origin {
  readonly dryRun?: boolean
  readonly preconditions?: Preconditions
  /** The grace period, for kinds with graceful deletion; 0 deletes immediately. */
  readonly graceSeconds?: number | undefined
  /** Defaults to the policy in the object's finalizers, otherwise Background. */
  readonly propagation?: Propagation | undefined
  readonly guard?: ((current: ApiObject) => void) | undefined
  /** Changes the object in the write that marks it as terminating. The result is not validated. */
  readonly amend?: (current: ApiObject) => ApiObject
}

/** Called after each committed write that has an author. Must not throw. */
export type WriteObserver = (author: Author, change: Change) => void
