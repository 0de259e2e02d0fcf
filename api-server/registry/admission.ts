/**
 * The registry's hook for admission plugins, which are in api-server/admission. Mutating plugins run after defaulting and
 * before schema validation; validating plugins run last, on the object that would be stored. Both run for dry runs, and
 * again when a write is retried, so they must not have side effects.
 */
import { type ApiObject, type Author, type Kind, qualifiedResource } from '../../crds/kind/kind.ts'
import type { Transaction } from '../store/store.ts'
import { forbidden, type StatusError } from './errors.ts'
import { type Admitted, admit } from './validate.ts'
import type { DeleteOptions, WriteOptions } from './writes.ts'

export type AdmissionOperation = 'CREATE' | 'UPDATE' | 'DELETE' | 'CONNECT'

/** What is known about a request before its object is read. */
export interface AdmissionTarget {
  readonly operation: AdmissionOperation
  /** The kind that stores the object. */
  readonly kind: Kind
  readonly namespace: string | undefined
  /** Undefined on create, where admission may still change the name. */
  readonly name: string | undefined
  /**
   * Set if the request does not write the spec: `status` for status updates, `payload` for requests whose object is not
   * stored, such as an Eviction or the options of an exec. Only plugins with `seesAllRequests` receive these.
   */
  readonly part?: 'status' | 'payload' | undefined
  readonly options: WriteOptions & Omit<DeleteOptions, 'guard'>
}

/** One attempt of a write. */
export interface AdmissionAttempt {
  /** The stored object; undefined on create. */
  readonly previous: ApiObject | undefined
  /** On update: `metadata.managedFields` as stored, and as they will be if the update is a server-side apply. */
  readonly managedFields?: { readonly stored: () => unknown; readonly applied: unknown }
  /** Restores the server-managed fields and the defaults of an object that untrusted code has changed. */
  readonly prepare?: (object: ApiObject) => ApiObject | Promise<ApiObject>
}

export interface AdmissionRequest extends AdmissionTarget, AdmissionAttempt {
  /** The subresource in the request's URL, such as `ephemeralcontainers` or `scale`. */
  readonly subresource: string | undefined
  /** Undefined when the server itself writes. */
  readonly author: Author | undefined
  /** Adds a Warning header to a successful response. */
  warn(message: string): void
  /** Adds an annotation to the request's audit log entry, even if the request is then rejected. */
  annotate(key: string, value: string): void
}

/** Rejects the request by throwing a StatusError. */
type Step<Result = void> = (object: ApiObject, request: AdmissionRequest) => Result | Promise<Result>

/** Commits the write together with `also`. Resolves to the revision, or to null if a compare failed. */
export type Commit = (also?: Transaction) => Promise<bigint | null>

export interface AdmissionPlugin {
  /** Called for every write, so it must be cheap. */
  handles(kind: Kind, target: AdmissionTarget): boolean
  readonly seesAllRequests?: boolean
  /** The plugin waits for another program, so other writers of the object must not queue behind it. */
  readonly isRemote?: boolean
  /** Modifies `object` in place. Its fields have not been type-checked yet. */
  readonly mutate?: Step
  /** Called after the mutating plugins. If any returns true, they all run a second time. */
  readonly needsReinvocation?: (request: AdmissionRequest) => boolean
  /** Sets server-managed metadata in place. Runs after schema validation, so no webhook can change the result. */
  readonly stamp?: Step
  readonly validate?: Step
  /** Receives the stored object that is about to be deleted. */
  readonly validateDelete?: Step
  /** Returns the object to mark as terminating, which may have gained a finalizer. The result is not validated. */
  readonly amendDeletion?: (object: ApiObject) => ApiObject
  /** Wraps the commit of a create or update, to add to its transaction. At most one plugin may define this. */
  readonly commit?: (object: ApiObject, request: AdmissionRequest, commit: Commit) => Promise<bigint | null>
}

export interface Admission {
  readonly warnings: readonly string[]
  mutate(object: ApiObject): Promise<void>
  run(step: 'stamp' | 'validate' | 'validateDelete', object: ApiObject): Promise<void>
  commit(object: ApiObject, commit: Commit): Promise<bigint | null>
}

export function selectPlugins(plugins: readonly AdmissionPlugin[], target: AdmissionTarget): AdmissionPlugin[] {
  const { kind, part } = target
  return plugins.filter((plugin) => (part === undefined || plugin.seesAllRequests) && plugin.handles(kind, target))
}

/** The admission of one attempt; undefined if no plugin was selected, so that most writes pay nothing. */
export function createAdmission(
  selected: readonly AdmissionPlugin[],
  target: AdmissionTarget,
  attempt: AdmissionAttempt,
): Admission | undefined {
  if (selected.length === 0) return undefined
  const { viaSubresource, author, annotate = () => {} } = target.options
  const warnings = new Set<string>()
  const subresource = viaSubresource ?? (target.part === 'status' ? 'status' : undefined)
  const warn = (text: string) => void warnings.add(text)
  const request: AdmissionRequest = { subresource, author, annotate, warn, ...target, ...attempt }
  const run = async (step: 'mutate' | 'stamp' | 'validate' | 'validateDelete', object: ApiObject) => {
    for (const plugin of selected) if (plugin[step]) await plugin[step](object, request)
  }
  return {
    get warnings() {
      return [...warnings]
    },
    run,
    mutate: async (object) => {
      await run('mutate', object)
      if (selected.some((plugin) => plugin.needsReinvocation?.(request))) await run('mutate', object)
    },
    commit: (object, commit) => selected.find((plugin) => plugin.commit)?.commit?.(object, request, commit) ?? commit(),
  }
}

/** Validates a create or an update, between the mutating and the validating admission plugins. */
export async function admitWrite(
  admission: Admission | undefined,
  { kind, part, options }: AdmissionTarget,
  input: ApiObject,
  previous: ApiObject | undefined,
): Promise<Admitted> {
  if (admission) await admission.mutate(input)
  const { object, warnings } = admit(kind, input, options.validatesAsNew ? undefined : previous, options)
  if (previous === undefined) options.guard?.(object, object)
  if (admission) await admission.run('stamp', object)
  if (admission) await admission.run('validate', object)
  const own = part === undefined ? kind.warn?.(object, previous) : undefined
  return { object, warnings: [...(admission?.warnings ?? []), ...warnings, ...(own ?? [])] }
}

/** The 403 response for an object that admission rejects. */
export function rejection(
  kind: Kind,
  { metadata: { name = '' } }: Pick<ApiObject, 'metadata'>,
  reason: string,
): StatusError {
  return forbidden(`${qualifiedResource(kind)} "${name}" is forbidden: ${reason}`, kind, name)
}
