/** The context and result of a fleet API request. */
import type { IncomingMessage } from 'node:http'
import { setImmediate as nextTurn } from 'node:timers/promises'
import * as z from 'zod'
import type { Identity } from '../../../crds/access/identity.ts'
import { Machine as MachineKind, Unit as UnitKind } from '../../../crds/index.ts'
import type { Kind } from '../../../crds/kind/kind.ts'
import type { AuditedWrite } from '../../audit/legacy-writes.ts'
import { type ConditionSubject, forbiddenMessage, meetsCondition } from '../../auth/authorize.ts'
import type { Authorizer } from '../../auth/rbac/authorizer.ts'
import { checkSecretAccess, type UnitWithSecrets } from '../../auth/unit-sources.ts'
import type { Entry } from '../../registry/entry.ts'
import { StatusError, toStoreStatusError } from '../../registry/errors.ts'
import type { Registry } from '../../registry/registry.ts'
import { type FindMachine, type MachineView, toMachineView, toUnitView, type UnitView } from './fleet-objects.ts'
import type { StopTracker } from './stops.ts'

export const UNIT = UnitKind as Kind
export const MACHINE = MachineKind as Kind

export interface Call {
  readonly registry: Registry
  readonly requirePermission: RequirePermission
  readonly author: Identity
  /** Undefined for reads, and without an audit log. */
  readonly audited: AuditedWrite | undefined
  readonly bodies: BodyReader
  readonly stops: StopTracker
  readonly request: IncomingMessage
  readonly query: URLSearchParams
  /** The decoded path segment after the collection, or undefined for the collection itself. */
  readonly item: string | undefined
}

/** `body`, if present, is sent as JSON. */
export interface Reply {
  readonly status: number
  readonly body?: unknown
  /** Sent as Warning headers. */
  readonly warnings?: readonly string[]
}

/** Units are parsed on first use, so listing yields to the event loop after this many. */
const UNITS_PER_TICK = 500

/** All units, including instances of Global units, sorted by name. */
export async function loadUnitViews(call: Call): Promise<UnitView[]> {
  const seen: UnitView[] = []
  for (const entry of [...entriesOf(call, UNIT)]) {
    if (seen.length % UNITS_PER_TICK === UNITS_PER_TICK - 1) await nextTurn()
    seen.push(toUnitView(entry))
  }
  return seen
}

export function entriesOf({ registry }: Call, kind: Kind): Generator<Entry> {
  return registry.feed.cache(kind).entries.from('')
}

/** Looks up machines on demand. */
export function machineFinder({ registry }: Call): FindMachine {
  const find = (name: string): MachineView | undefined => {
    const entry = registry.find({ kind: MACHINE, namespace: undefined, name })
    return entry && toMachineView(entry)
  }
  return (name) => (name === undefined ? undefined : find(name))
}

interface PermissionRequest {
  readonly verb: 'get' | 'list' | 'create' | 'update' | 'patch' | 'delete'
  readonly kind: Kind
  readonly name?: string
  /** The stored object, if any. */
  readonly object?: ConditionSubject
  /** The object after the write, if already known. */
  readonly next?: UnitWithSecrets | undefined
}

/** Throws a 403 with the RBAC message. */
type RequirePermission = (wanted: PermissionRequest) => void

/** Each request requires the RBAC permission for the object that it affects. */
export function createPermissionCheck(authorizer: Authorizer, identity: Identity): RequirePermission {
  return ({ verb, kind, name, object, next }) => {
    const attributes = { verb, group: kind.group, resource: kind.plural, name }
    const decision = authorizer.decide(identity, attributes)
    if (!decision.allowed) throw new FleetApiError(403, decision.reason)
    if (decision.condition !== undefined && !meetsCondition(identity, decision.condition, object ?? {}))
      throw new FleetApiError(403, forbiddenMessage(identity, attributes))
    const secret = next && checkSecretAccess(authorizer, identity, next, object)
    if (secret !== undefined) throw new FleetApiError(403, secret)
  }
}

/** An error in fleet's format. Sent to the client unchanged. fleet uses an empty message for some statuses. */
export class FleetApiError extends Error {
  readonly code: number
  constructor(code: number, message: string) {
    super(message)
    this.code = code
  }
}

export const errorBody = ({ code, message }: Pick<FleetApiError, 'code' | 'message'>): string =>
  JSON.stringify({ error: { code, message } })

/** Maps 422 to 400, because fleet does not use 422. Returns undefined for unexpected errors. */
export function toFleetApiError(error: unknown): FleetApiError | undefined {
  if (error instanceof FleetApiError) return error
  const refusal = error instanceof StatusError ? error : toStoreStatusError(error)
  if (refusal === undefined) return undefined
  const { code, message = '', details } = refusal.status
  if (code !== 422) return new FleetApiError(code, message)
  return new FleetApiError(400, details?.causes?.[0]?.message ?? message)
}

/** Large enough for a maximum-size unit file, encoded as JSON options. */
const MAX_BODY_BYTES = 2 * 1024 * 1024
/** The limit for all bodies being read concurrently. */
const MAX_TOTAL_BYTES = 64 * 1024 * 1024

const text = z.string().nullish()

/** As in Go, omitted fields are empty and unknown fields are ignored. */
export const UnitBody = z.object({
  name: text,
  desiredState: text,
  options: z.array(z.object({ section: text, name: text, value: text })).nullish(),
})
export type UnitBody = z.output<typeof UnitBody>

export const PatchBody = z
  .array(z.object({ op: text, path: text, value: z.object({ value: text }).nullish() }))
  .nullable()

interface BodyReader {
  /** Rejects with a `FleetApiError`, or if the client disconnects. */
  read<T>(request: IncomingMessage, shape: z.ZodType<T>): Promise<T>
}

/** Reads JSON bodies, validating in fleet's order: content type, syntax, structure. */
export function createBodyReader(): BodyReader {
  const held = { bytes: 0 }
  return {
    read: async (request, shape) => {
      checkType(request)
      return decode(await readText(request, held), shape)
    },
  }
}

function checkType({ headersDistinct }: IncomingMessage): void {
  const types = headersDistinct['content-type'] ?? []
  if (types.length !== 1) throw new FleetApiError(415, `expected 1 Content-Type, got ${types.length}`)
  const [type = ''] = (types[0] ?? '').split(';')
  if (type.trim().toLowerCase() !== 'application/json')
    throw new FleetApiError(415, 'only acceptable Content-Type is application/json')
}

async function readText(request: IncomingMessage, held: { bytes: number }): Promise<string> {
  const chunks: Buffer[] = []
  let bytes = 0
  try {
    // Otherwise throwing would destroy the socket before the error response is sent.
    const arriving: AsyncIterable<Buffer> = request.iterator({ destroyOnReturn: false })
    for await (const chunk of arriving) {
      chunks.push(chunk)
      bytes += chunk.length
      held.bytes += chunk.length
      if (bytes > MAX_BODY_BYTES) throw new FleetApiError(413, `the body must not exceed ${MAX_BODY_BYTES} bytes`)
      if (held.bytes > MAX_TOTAL_BYTES) throw new FleetApiError(503, 'too many concurrent large requests; try again')
    }
    return Buffer.concat(chunks).toString('utf8')
  } finally {
    held.bytes -= bytes
  }
}

function decode<T>(body: string, shape: z.ZodType<T>): T {
  const parsed = shape.safeParse(parse(body))
  if (parsed.success) return parsed.data
  const [issue] = parsed.error.issues
  throw undecodable(`${issue?.path.join('.') || 'body'}: ${issue?.message}`)
}

function parse(body: string): unknown {
  if (body.trim() === '') throw undecodable('EOF')
  try {
    return JSON.parse(body)
  } catch (cause) {
    throw undecodable((cause as Error).message)
  }
}

const undecodable = (why: string) => new FleetApiError(400, `unable to decode body: ${why}`)
