/** The context that a verb handler receives. */
import type { FastifyReply, FastifyRequest } from 'fastify'
import { ANONYMOUS } from '../../crds/access/identity.ts'
import type { Author } from '../../crds/kind/kind.ts'
import type { AccountTokens } from '../auth/account-tokens.ts'
import { type Format, JSON_FORMAT, omitManagedFields } from '../registry/changes.ts'
import type { RenderedObject } from '../registry/entry.ts'
import type { ObjectLocation, Registry } from '../registry/registry.ts'
import { PARTIAL_FORMAT, tableFormat } from '../registry/table.ts'
import { createRedactor, isEventKind, type Redact } from '../user-events/redaction.ts'
import type { Access, Guard } from './filters/access.ts'
import type { PredictEffects } from './handlers/dry-run-effects.ts'
import type { WatchStreams } from './handlers/watches.ts'
import { dropsManagedFields, negotiate, parseInclude } from './reply.ts'
import type { Caller, ResourceRequest } from './request.ts'
import type { ResourceMetrics } from './routes/resource-metrics.ts'

export interface ResourceDeps {
  readonly registry: Registry
  readonly access: Access
  readonly accountTokens: AccountTokens
  readonly streams: WatchStreams
  readonly resourceMetrics: ResourceMetrics
  readonly predictEffects: PredictEffects
}

export interface Call extends ResourceDeps {
  readonly request: FastifyRequest
  readonly reply: FastifyReply
  readonly target: ResourceRequest
  readonly query: URLSearchParams
  readonly guard: Guard | undefined
}

export function objectRefOf({ target: { kind, namespace, name = '' } }: Call): ObjectLocation {
  return { kind, namespace, name }
}

/** The user that a write is attributed to. */
export function authorOf({ request }: Pick<Call, 'request'>): Author | undefined {
  const { identity, impersonatedBy } = request.record.caller ?? {}
  return identity && impersonatedBy ? { ...identity, impersonatedBy: impersonatedBy.user } : identity
}

/** Must be applied to every object in a response. Undefined if nothing is hidden from the caller. */
export function redactorFor(
  { registry, access: { authorizer }, target }: Pick<Call, 'registry' | 'access' | 'target'>,
  caller: Caller | undefined,
): Redact | undefined {
  return isEventKind(target.kind)
    ? createRedactor({ registry, authorizer, identity: caller?.identity ?? ANONYMOUS })
    : undefined
}

export function redacted(call: Call, entries: readonly RenderedObject[]): readonly RenderedObject[] {
  const redact = redactorFor(call, call.request.record.caller)
  return redact ? entries.map(redact) : entries
}

export function formatOf(call: Call): Format {
  return formatFor(call, call.request.headers.accept)
}

export function formatFor(
  { query, target: { kind } }: Pick<Call, 'query' | 'target'>,
  accept: string | undefined,
): Format {
  const form = negotiate(accept)
  if (form === 'table') return tableFormat(kind, parseInclude(query.get('includeObject')))
  const format = form === 'partial' ? PARTIAL_FORMAT : JSON_FORMAT
  return dropsManagedFields(accept) ? omitManagedFields(format) : format
}

export function* map<T, U>(items: Iterable<T>, transform: (item: T) => U): Generator<U> {
  for (const item of items) yield transform(item)
}
