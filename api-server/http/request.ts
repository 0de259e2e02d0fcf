/**
 * A request: what its URL says that it is about (kind, namespace, name, subresource, verb; no decoding happens
 * elsewhere), who asks, and what is known of it while it is served, for the audit log, the metrics and the queues.
 */
import type { Kind } from '../../crds/kind.ts'
import { isTrue } from '../../lib/query.ts'
import { trimEnd } from '../../lib/trim.ts'
import type { Identity } from '../auth/identity.ts'
import { badRequest, methodNotAllowed } from '../registry/errors.ts'
import { checkPathSegment } from '../registry/names.ts'
import type { ServedKinds } from '../registry/served-kinds.ts'

export type Verb = 'get' | 'list' | 'watch' | 'create' | 'update' | 'patch' | 'delete' | 'deletecollection'

export interface ResourceRequest {
  readonly kind: Kind
  readonly namespace: string | undefined
  readonly name: string | undefined
  readonly subresource: string | undefined
  /** The legacy form `/watch/…` asks for a watch by its path. */
  readonly watchPath: boolean
}

export function splitUrl(url: string): { path: string; query: URLSearchParams } {
  const at = url.indexOf('?')
  return at < 0
    ? { path: url, query: NO_QUERY }
    : { path: url.slice(0, at), query: new URLSearchParams(url.slice(at + 1)) }
}

/** Kubernetes answers the same with and without it; other APIs judge for themselves. */
export function withoutLastSlash(path: string): string {
  return trimEnd(path, '/') || '/'
}

const NO_QUERY = new URLSearchParams()

/** Undefined where the path names no resource that is served (404). Throws 400 for segments that can name nothing. */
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
  const [plural = '', name, ...sub] = scoped ? rest.slice(2) : rest
  const kind = kinds.find(group, version, plural)
  if (kind === undefined || [namespace, name].includes('') || !fits(kind, namespace, name)) return undefined
  return { kind, namespace, name, subresource: sub.length > 0 ? sub.join('/') : undefined, watchPath }
}

/** A namespaced object needs its namespace; collections may be asked for over all of them. */
function fits(kind: Kind, namespace: string | undefined, name: string | undefined): boolean {
  return kind.scope === 'Cluster' ? namespace === undefined : namespace !== undefined || name === undefined
}

function decodeSegment(segment: string): string {
  const text = segment.includes('%') ? decodeStrictly(segment) : segment
  const wrong = checkPathSegment(text)
  if (wrong) throw badRequest(`invalid path segment ${JSON.stringify(text)}: ${wrong}`)
  return text
}

function decodeStrictly(segment: string): string {
  try {
    return decodeURIComponent(segment)
  } catch {
    throw badRequest(`invalid path segment ${JSON.stringify(segment)}: not valid percent-encoding`)
  }
}

/** The verb that authorization and audit know. Throws 405 (400 for a PUT on a collection). */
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
  // Nothing is written to all namespaces at once.
  const isEverywhere = kind.scope === 'Namespaced' && namespace === undefined
  switch (method) {
    case 'POST':
      return name === undefined || subresource !== undefined ? 'create' : refuseMethod()
    case 'PUT':
      if (name === undefined) return kind.builtIn ? refuseMethod() : refuseNameless()
      return 'update'
    case 'PATCH':
      return name === undefined ? refuseMethod() : 'patch'
    case 'DELETE':
      return isEverywhere ? refuseMethod() : name === undefined ? 'deletecollection' : 'delete'
    default:
      return refuseMethod()
  }
}

function refuseNameless(): never {
  throw badRequest('name must be provided')
}

function refuseMethod(): never {
  throw methodNotAllowed()
}

export interface Caller {
  readonly identity: Identity
  /** Who really asks, where `identity` is somebody else. */
  readonly impersonatedBy?: Identity
}

/** What a write left behind. */
interface Wrote {
  readonly name: string
  readonly resourceVersion: string | undefined
}

export class RequestRecord {
  readonly query: URLSearchParams
  /** The caller's address: when the connection is gone, it does not say any more. */
  readonly source: string | undefined
  /** Of the monotonic clock. */
  readonly startedMs = performance.now()
  /** As authorization knows it; empty where the request was refused before that was known. */
  verb = ''
  /** Undefined for paths that are no resource. */
  target: ResourceRequest | undefined
  caller: Caller | undefined
  wrote: Wrote | undefined
  /** What a deletion of a collection took, as `name` or `namespace/name`. */
  deleted: readonly string[] | undefined
  /** It is open as long as the client wants: a watch, a log that is followed. */
  isLongRunning = false
  /** Health, version, metrics: asked for most when much is going on, so it waits for nothing. */
  isProbe = false
  /** Its seat; undefined before it has one, and for what needs none. */
  seat: { release(): void } | undefined
  /** Why it was refused, in a sentence. */
  refusal: string | undefined
  /** Set where the server did not wait for the rest of it. */
  cutOff: { readonly code: number | undefined; readonly why: string } | undefined
  /** Set by admission plugins, for the audit log. */
  annotations?: Record<string, string>
  /** Set for writes: the answer's `audit-id`. */
  id: string | undefined

  constructor(query: URLSearchParams, source?: string) {
    this.query = query
    this.source = source
  }
}

const VERSION = '"resourceVersion":"'

/** An answer's object has its resourceVersion near its beginning (see entry.ts); nothing is parsed for it. */
export function versionIn(bytes: Buffer): string | undefined {
  const at = bytes.indexOf(VERSION)
  if (at < 0) return undefined
  const from = at + VERSION.length
  return bytes.toString('latin1', from, bytes.indexOf('"', from))
}
