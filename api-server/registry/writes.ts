/** What a write is asked with, what comes of it, and who hears of it. */
import type { ApiObject, Author, Change } from '../../crds/kind.ts'
import type { Preconditions, Propagation } from './deletion.ts'
import type { Ownership } from './managed-fields/ownership.ts'
import type { Strictness } from './validate.ts'

export interface WriteOptions extends Strictness {
  readonly dryRun?: boolean
  /** What may change is known by the caller: the object is held to the rules for a new one, not to those for changes. */
  readonly asNew?: boolean
  /** The subresource through which the spec is written: each may change what others may not. */
  readonly by?: string | undefined
  /** Who manages what after the write; the server writes on its own account unless given. */
  readonly ownership?: Ownership
  /** May refuse by throwing: asked about the object that is to be changed, and again with what it would become. */
  readonly guard?: ((current: ApiObject, next?: ApiObject) => void) | undefined
  /** Who asks, where that is not the server itself. */
  readonly author?: Author | undefined
  /** Receives the audit annotations of admission plugins. */
  readonly annotate?: ((key: string, value: string) => void) | undefined
}

export interface Written {
  readonly bytes: Buffer
  readonly name: string
  readonly warnings: readonly string[]
  /** The object went away with this write: its last finalizer was removed, or it was deleted. */
  readonly gone?: boolean
}

export interface DeleteOptions {
  readonly dryRun?: boolean
  readonly preconditions?: Preconditions
  /** How long what runs may take to end, where the kind's objects are ended by somebody; at 0 nobody is waited for. */
  readonly graceSeconds?: number | undefined
  /** What becomes of its dependents: what the object's finalizers say unless given, deleted after it by default. */
  readonly propagation?: Propagation | undefined
  readonly guard?: ((current: ApiObject) => void) | undefined
  readonly author?: Author | undefined
}

/** Hears of each write that has an author, once it is stored. Never throws. */
export type Witness = (author: Author, change: Change) => void
