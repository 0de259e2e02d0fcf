/**
 * The registry's hook for admission plugins, which are in api-server/admission. Mutating plugins run after defaulting and
 * before schema validation; validating plugins run last, on the object that would be stored. Both run for dry runs, and
 * again when a write is retried, so they must not have side effects. Status updates skip admission.
 */
import { type ApiObject, type Author, type Kind, qualifiedResource } from '../../crds/kind/kind.ts'
import { forbidden, type StatusError } from './errors.ts'
import type { WriteOptions } from './writes.ts'

export interface AdmissionRequest {
  readonly kind: Kind
  readonly namespace: string | undefined
  /** The stored object; undefined on create. */
  readonly previous: ApiObject | undefined
  /** The subresource through which the spec is written, such as `ephemeralcontainers` or `scale`. */
  readonly subresource: string | undefined
  /** Undefined when the server itself writes. */
  readonly author: Author | undefined
  /** On update: `metadata.managedFields` as stored, and as they will be if the update is a server-side apply. */
  readonly managedFields?: { readonly stored: () => unknown; readonly applied: unknown }
  /** Adds a Warning header to a successful response. */
  warn(message: string): void
  /** Adds an annotation to the request's audit log entry, even if the request is then rejected. */
  annotate(key: string, value: string): void
}

/** Rejects the request by throwing a StatusError. */
type Step = (object: ApiObject, request: AdmissionRequest) => void | Promise<void>

export interface AdmissionPlugin {
  handles(kind: Kind): boolean
  /** Modifies `object` in place. Its fields have not been type-checked yet. */
  readonly mutate?: Step
  readonly validate?: Step
  /** Receives the stored object that is about to be deleted. */
  readonly validateDelete?: Step
}

export type AdmittedWrite = Pick<AdmissionRequest, 'kind' | 'namespace' | 'previous' | 'managedFields'>

export interface Admission {
  readonly warnings: readonly string[]
  run(step: 'mutate' | 'validate' | 'validateDelete', object: ApiObject): Promise<void>
}

/** The admission of one write; undefined if no plugin handles the kind, so that most writes pay nothing. */
export function createAdmission(
  plugins: readonly AdmissionPlugin[],
  write: AdmittedWrite,
  { by, author, annotate = () => {} }: Pick<WriteOptions, 'by' | 'author' | 'annotate'>,
): Admission | undefined {
  const selected = plugins.filter((plugin) => plugin.handles(write.kind))
  if (selected.length === 0) return undefined
  const warnings: string[] = []
  const request: AdmissionRequest = { subresource: by, author, annotate, warn: (text) => warnings.push(text), ...write }
  return {
    warnings,
    run: async (step, object) => {
      for (const plugin of selected) await plugin[step]?.(object, request)
    },
  }
}

/** The 403 response for an object that admission rejects. */
export function rejection(kind: Kind, { metadata: { name = '' } }: ApiObject, reason: string): StatusError {
  return forbidden(`${qualifiedResource(kind)} "${name}" is forbidden: ${reason}`, kind, name)
}
