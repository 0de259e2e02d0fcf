/**
 * Parses a request URL into kind, namespace, name, subresource and verb, and defines the record that the audit log, the
 * metrics and the priority queues share.
 */

import type { Identity } from '../../crds/access/identity.ts'
import type { Kind } from '../../crds/kind/kind.ts'
import { trimEnd } from '../../lib/encoding/trim.ts'
import { isTrue } from '../../lib/http/query.ts'
import { badRequest, methodNotAllowed } from '../registry/errors.ts'
import { checkPathSegment } from '../registry/names.ts'
import type { ServedKinds } from '../registry/served-kinds.ts'

export type Verb = 'get' | 'list' | 'watch' | 'create' | 'update' | 'patch' | 'delete' | 'deletecollection'

export interface ResourceRequest {
  readonly kind: Kind
  readonly namespace: string | undefined
  readonly name: string | undefined
  readonly subresource: string | undefined
  /** Whether the path has the deprecated `/watch/…` form. */
  readonly watchPath: boolean
}

/** Kubernetes ignores trailing slashes. The legacy APIs receive the original path. */
export function trimTrailingSlashes(path: string): string {
  return trimEnd(path, '/') || '/'
}

/** Returns undefined if the path names no served resource. Throws 400 for an invalid segment. */
export function parseResourcePath(path: string, kinds: Pick<ServedKinds, 'find'>): ResourceRequest | undefined {
  const segments = path.split('/').slice(1).map(decodeSegment)
  const core = segments[0] === 'api'
  const [group, version] = core ? ['', segments[1]] : [segments[1], segments[2]]
  let rest = segments.slice(core ? 2 : 3)
  if (group === undefined || version === undefined) return undefined
  const watchPath = rest[0] === 'watch'
  if (watchPath) rest = rest.slice(1)
  const scoped =
    rest[0] === 'namespaces' && rest.length > 2 && kinds.find(group, version, rest[2] ?? '')?.scope === 'Namespaced'
  const namespace = scoped ? rest[1] : undefined
  const at = scoped ? 2 : 0
  const [plural, name] = [rest[at] ?? '', rest[at + 1]]
  const kind = kinds.find(group, version, plural)
  if (kind === undefined || namespace === '' || name === '' || !fits(kind, namespace, name)) return undefined
  return {
    kind,
    namespace,
    name,
    subresource: rest.length > at + 2 ? rest.slice(at + 2).join('/') : undefined,
    watchPath,
  }
}

/** A namespaced object requires a namespace; a collection can span all namespaces. */
function fits(kind: Kind, namespace: string | undefined, name: string | undefined): boolean {
  return kind.scope === 'Cluster' ? namespace === undefined : namespace !== undefined || name === undefined
}

/** Throws 400. */
export function decodeSegment(segment: string): string {
  const text = segment.includes('%') ? decodeStrictly(segment) : segment
  const problem = checkPathSegment(text)
  if (problem) throw badRequest(`invalid path segment ${JSON.stringify(text)}: ${problem}`)
  return text
}

function decodeStrictly(segment: string): string {
  try {
    return decodeURIComponent(segment)
  } catch {
    throw badRequest(`invalid path segment ${JSON.stringify(segment)}: not valid percent-encoding`)
  }
}

/** The verb for authorization and audit. Throws 405, or 400 for a PUT on a collection. */
export function verbOf(method: string, target: ResourceRequest, query: URLSearchParams): Verb {
  const { name, subresource, watchPath } = target
  switch (method) {
    case 'GET':
      if (watchPath) return subresource === undefined ? 'watch' : refuseMethod()
      return name === undefined ? (isTrue(query.get('watch')) ? 'watch' : 'list') : 'get'
    case 'HEAD':
      return watchPath ? refuseMethod() : name === undefined ? 'list' : 'get'
    default:
      return watchPath ? refuseMethod() : writeVerbOf(method, target)
  }
}

function writeVerbOf(method: string, { kind, namespace, name, subresource }: ResourceRequest): Verb {
  // Writes cannot span namespaces.
  const isAllNamespaces = kind.scope === 'Namespaced' && namespace === undefined
  switch (method) {
    case 'POST':
      return name === undefined || subresource !== undefined ? 'create' : refuseMethod()
    case 'PUT':
      if (name === undefined) return kind.builtIn ? refuseMethod() : rejectMissingName()
      return 'update'
    case 'PATCH':
      return name === undefined ? refuseMethod() : 'patch'
    case 'DELETE':
      return isAllNamespaces ? refuseMethod() : name === undefined ? 'deletecollection' : 'delete'
    default:
      return refuseMethod()
  }
}

function rejectMissingName(): never {
  throw badRequest('name must be provided')
}

function refuseMethod(): never {
  throw methodNotAllowed()
}

export interface Caller {
  readonly identity: Identity
  /** The authenticated user, if `identity` is impersonated. */
  readonly impersonatedBy?: Identity
}

interface WrittenObject {
  readonly name: string
  readonly resourceVersion: string | undefined
}

export class RequestRecord {
  readonly query: URLSearchParams
  /** The client's address, saved because a closed socket no longer reports it. */
  readonly source: string | undefined
  /** Monotonic time. */
  readonly startedMs = performance.now()
  /** The authorization verb. Empty if the request was rejected before it was known. */
  verb = ''
  /** Undefined for non-resource URLs. */
  target: ResourceRequest | undefined
  /** A resource request to an aggregated API. It has no `target`, because its kind is unknown here. */
  isAggregated = false
  /** Audited as a write although it writes no object, such as a key rotation, an exec session or a backup. */
  isAudited = false
  caller: Caller | undefined
  writtenObject: WrittenObject | undefined
  /** The objects removed by a deletecollection, as `name` or `namespace/name`. */
  deleted: readonly string[] | undefined
  /** The client decides how long it stays open, as with a watch or a followed log. */
  isLongRunning = false
  /** Health, version and metrics requests, which are exempt from queuing. */
  isProbe = false
  /** Undefined before the request is queued, and for exempt requests. */
  seat: { release(): void } | undefined
  /** The error message, if the request failed. */
  errorMessage: string | undefined
  /** Set if the server closed the connection before the request was complete. */
  aborted: { readonly code: number | undefined; readonly why: string } | undefined
  /** Set by admission plugins, for the audit log. */
  annotations?: Record<string, string>
  /** The `audit-id` response header of a write. */
  id: string | undefined

  constructor(query: URLSearchParams, source?: string) {
    this.query = query
    this.source = source
  }
}

const VERSION = Buffer.from('"resourceVersion":"')
const QUOTE = 0x22

/** Extracts the resourceVersion without parsing. It is near the start of the encoded object; see entry.ts. */
export function extractResourceVersion(bytes: Buffer): string | undefined {
  const at = bytes.indexOf(VERSION)
  if (at < 0) return undefined
  const from = at + VERSION.length
  return bytes.toString('latin1', from, bytes.indexOf(QUOTE, from))
}
