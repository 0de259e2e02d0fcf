/**
 * The fleet v1 API, used by fleetctl. It is stateless: each request reads or writes Unit and Machine objects in the
 * registry with the caller's permissions. The listener provides the caller's identity.
 */

import type { IncomingMessage, ServerResponse } from 'node:http'
import type { Logger } from 'pino'
import { ANONYMOUS, FLEET_V1_USER, type Identity } from '../../../crds/access/identity.ts'
import { FORWARDED_API_HEADER } from '../../../lib/domain/server-api/legacy-forwarding.ts'
import { splitUrl, withoutQuery } from '../../../lib/http/query.ts'
import { warningHeaders } from '../../../lib/http/warning-headers.ts'
import { type AuditedWrite, beginLegacyWrite, isWriteMethod } from '../../audit/legacy-writes.ts'
import type { AuditLog } from '../../audit/log.ts'
import type { Authorizer } from '../../auth/rbac/authorizer.ts'
import type { Registry } from '../../registry/registry.ts'
import { type ClientPolicy, DENIAL_MESSAGE } from '../client-policy.ts'
import {
  type Call,
  createBodyReader,
  createPermissionCheck,
  errorBody,
  FleetApiError,
  loadUnitViews,
  MACHINE,
  machineFinder,
  type Reply,
  toFleetApiError,
  UNIT,
} from './call.ts'
import { DISCOVERY } from './discovery.ts'
import { type FleetUnitState, toFleetUnitState, toUnitView, type UnitView } from './fleet-objects.ts'
import { listMachines, patchMachines } from './machines.ts'
import { byText, listBody, pageOf } from './page.ts'
import { createStopTracker } from './stops.ts'
import { deleteUnit, getUnit, listUnits, putUnit } from './units.ts'

export interface FleetV1Options {
  readonly registry: Registry
  readonly authorizer: Authorizer
  readonly policy: ClientPolicy
  readonly audit?: AuditLog | undefined
  readonly log: Logger
}

export interface FleetV1Api {
  /** Handles any request. The identity defaults to `flotilla:legacy-fleet`. Never throws. */
  handle(request: IncomingMessage, response: ServerResponse, identity?: Identity): void
}

/** The identity of all clients of the dedicated listener. */
const LOCAL: Identity = { user: FLEET_V1_USER, groups: ['system:authenticated'] }

export function createFleetV1Api({ registry, authorizer, policy, audit, log }: FleetV1Options): FleetV1Api {
  const bodies = createBodyReader()
  const stops = createStopTracker()
  const serve = async (request: IncomingMessage, identity: Identity, audited?: AuditedWrite): Promise<Reply> => {
    const target = splitUrl(request.url ?? '/')
    const isForwarded = request.headers[FORWARDED_API_HEADER] === 'fleet-v1'
    if (policy.isDenied && (isForwarded || identity === LOCAL)) throw new FleetApiError(403, DENIAL_MESSAGE)
    if (isForwarded) checkSocketEnabled(authorizer, identity)
    const route = routeOf(target.path, request.method ?? 'GET')
    if (audited)
      Object.assign(audited, route.item === undefined ? { kind: MACHINE } : { kind: UNIT, names: [route.item] })
    const requirePermission = createPermissionCheck(authorizer, identity)
    // Makes writes acknowledged by other servers visible.
    await registry.cacheSync.ensure()
    return route.serve({
      registry,
      requirePermission,
      author: identity,
      audited,
      bodies,
      stops,
      request,
      query: target.query,
      item: route.item,
    })
  }
  return {
    handle: (request, response, identity = LOCAL) => {
      // Anonymous requests are rejected, and the TLS port logs those at a limited rate.
      const audited =
        audit && isWriteMethod(request.method) && identity.user !== ANONYMOUS.user
          ? beginLegacyWrite(audit, {
              api: 'fleet-v1',
              request,
              author: identity,
              path: splitUrl(request.url ?? '/').path,
            })
          : undefined
      serve(request, identity, audited)
        .then(({ status, body, warnings = [] }) => {
          audited?.end(status)
          for (const warning of warningHeaders(warnings).warning ?? []) response.appendHeader('Warning', warning)
          send(response, status, body === undefined ? '' : JSON.stringify(body))
        })
        .catch((error: unknown) => {
          const { code = 500, message } = toFleetApiError(error) ?? {}
          audited?.end(code, message)
          fail(request, response, error, log)
        })
    },
  }
}

/** A machine's own permissions cover some requests, but its socket serves none until an administrator enables it. */
function checkSocketEnabled(authorizer: Authorizer, identity: Identity): void {
  const decision = authorizer.decide(identity, { verb: 'create', group: UNIT.group, resource: UNIT.plural })
  if (decision.allowed && decision.condition === undefined) return
  throw new FleetApiError(
    403,
    'fleetctl is disabled on machines, because it grants root on all of them; an administrator can run "flotilla fleet-socket enable"',
  )
}

type Serve = (call: Call) => Reply | Promise<Reply>

interface Resource {
  readonly verbs: Readonly<Record<string, Serve>>
  readonly unsupportedMethodError: Pick<FleetApiError, 'code' | 'message'>
}

const only = (verbs: string) => ({ code: 405, message: `only ${verbs} supported against this resource` })

const COLLECTIONS: Readonly<Record<string, Resource>> = {
  units: { verbs: { GET: listUnits }, unsupportedMethodError: only('GET') },
  state: { verbs: { GET: listStates }, unsupportedMethodError: only('GET') },
  machines: { verbs: { GET: listMachines, PATCH: patchMachines }, unsupportedMethodError: only('GET and PATCH') },
  discovery: {
    verbs: { GET: () => ({ status: 200, body: DISCOVERY }) },
    unsupportedMethodError: { code: 400, message: '' },
  },
}

const ITEMS: Readonly<Record<string, Resource>> = {
  units: {
    verbs: { GET: getUnit, PUT: putUnit, DELETE: deleteUnit },
    unsupportedMethodError: only('GET, PUT and DELETE'),
  },
  state: { verbs: { GET: getState }, unsupportedMethodError: only('GET') },
}

interface Route {
  readonly serve: Serve
  readonly item: string | undefined
}

/** `/v1-alpha` is the API's original prefix. */
export const BASE_PATHS: readonly string[] = ['/fleet/v1', '/v1-alpha']

function routeOf(path: string, method: string): Route {
  const base = BASE_PATHS.find((each) => path === each || path.startsWith(`${each}/`))
  if (path === '/' || path === base) throw new FleetApiError(405, '')
  const [collection = '', encoded, ...more] = path.slice((base ?? path).length + 1).split('/')
  const table = encoded === undefined ? COLLECTIONS : ITEMS
  const resource = Object.hasOwn(table, collection) ? table[collection] : undefined
  const item = encoded === undefined ? undefined : decoded(encoded)
  if (resource === undefined || more.length > 0 || item === '' || item?.includes('/')) throw new FleetApiError(404, '')
  const serve = Object.hasOwn(resource.verbs, method) ? resource.verbs[method] : undefined
  if (serve === undefined)
    throw new FleetApiError(resource.unsupportedMethodError.code, resource.unsupportedMethodError.message)
  return { serve, item }
}

/** A malformed segment cannot match any name. */
function decoded(segment: string): string {
  try {
    return decodeURIComponent(segment)
  } catch {
    return ''
  }
}

function fail(request: IncomingMessage, response: ServerResponse, error: unknown, log: Logger): void {
  if (response.destroyed || request.errored) return // the client disconnected
  const refusal = toFleetApiError(error)
  if (refusal === undefined)
    log.error({ err: error, method: request.method, url: withoutQuery(request.url) }, 'a fleet v1 request failed')
  const reported = refusal ?? { code: 500, message: '' }
  send(response, reported.code, errorBody(reported))
}

/** Closes the connection if the request body is unread, because it would be parsed as the next request. */
function send(response: ServerResponse, status: number, body: string): void {
  if (response.destroyed) return
  const bytes = Buffer.from(body)
  const hasUnreadBody = !response.req.complete && response.req.method !== 'GET'
  response.writeHead(status, {
    ...(status !== 204 && { 'Content-Length': bytes.length }),
    ...(bytes.length > 0 && { 'Content-Type': 'application/json' }),
    ...(hasUnreadBody && { Connection: 'close' }),
    Server: 'fleetd/1.0.0',
  })
  response.end(response.req.method === 'HEAD' ? undefined : bytes)
}

/**
 * Serves `/state`: the systemd state of each unit on each machine. Filters match exactly and are applied on every page
 * request.
 */
async function listStates(call: Call): Promise<Reply> {
  call.requirePermission({ verb: 'list', kind: UNIT })
  const machineID = call.query.get('machineID')
  const unitName = call.query.get('unitName')
  const wanted = statesOf(call, await loadUnitViews(call)).filter(
    (state) => (!machineID || state.machineID === machineID) && (!unitName || state.name === unitName),
  )
  const { items, nextPageToken } = pageOf(wanted, call.query)
  return { status: 200, body: listBody('states', items, nextPageToken) }
}

/** Returns the first state in machine order. An unknown name gets a 404, whereas fleet dropped the connection. */
async function getState(call: Call): Promise<Reply> {
  const name = call.item ?? ''
  call.requirePermission({ verb: 'get', kind: UNIT, name })
  const entry = call.registry.find({ kind: UNIT, namespace: undefined, name })
  const own = entry && toUnitView(entry)
  // Only a Global unit takes its states from other objects.
  const among = own && !own.isGlobal ? [own] : await loadUnitViews(call)
  const state = statesOf(call, among).find((each) => each.name === name)
  if (state === undefined) throw new FleetApiError(404, 'unit state does not exist')
  return { status: 200, body: state }
}

/** Sorted by name, then by machine. */
function statesOf(call: Call, units: readonly UnitView[]): FleetUnitState[] {
  const machineOf = machineFinder(call)
  return units
    .flatMap((seen) => toFleetUnitState(seen, machineOf) ?? [])
    .sort((a, b) => byText(a.name, b.name) || byText(a.machineID ?? '', b.machineID ?? ''))
}
