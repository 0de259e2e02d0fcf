/**
 * `/flotilla.dev/control-plane/…`: the servers' own etcd, for its operators and for servers that join. No objects, so no
 * kinds: a handful of calls, by the verbs of HTTP. Where the server runs no etcd of its own, all of it is 404.
 *
 *     GET credentials   what a server needs to become one of us, the authority's key among it: system:masters alone
 *     GET members · DELETE members/NAME · POST defrag · POST disarm
 */
import type { FastifyInstance, FastifyRequest } from 'fastify'
import type { Logger } from 'pino'
import type { KeyPair } from '../../lib/certificates.ts'
import { MASTERS_GROUP } from '../auth/identity.ts'
import { forbidden, methodNotAllowed, StatusError } from '../registry/errors.ts'
import type { Access } from './access.ts'
import type { HealthCheck } from './documents.ts'
import { sendBytes } from './reply.ts'
import type { Caller } from './request.ts'
import { addRoute } from './route.ts'

/** PEM, and where etcd's members answer. */
export interface ControlPlaneCredentials {
  readonly caCertificate: string
  readonly caKey: string
  /** The authority that this one replaces, while both count. */
  readonly old?: KeyPair | undefined
  readonly endpoints: readonly string[]
}

/** Answers are JSON as they are. Calls reject with StatusError for what the caller can mend. */
export interface ControlPlane {
  readonly check: HealthCheck
  credentials(): Promise<ControlPlaneCredentials>
  members(): Promise<object>
  /** By name, or by id. */
  remove(member: string): Promise<object>
  defragment(): Promise<object>
  disarm(): Promise<object>
}

const PREFIX = '/flotilla.dev/control-plane/'

interface ControlPlaneOptions {
  readonly access: Access
  readonly plane: ControlPlane | undefined
  readonly log: Logger
}

export async function controlPlaneRoutes(app: FastifyInstance, { access, plane, log }: ControlPlaneOptions) {
  const authorize = ({ method, path, raw }: FastifyRequest): ControlPlane => {
    access.authorizePath(raw, method, path)
    if (plane === undefined) throw new StatusError(404, 'NotFound', 'this server does not run an etcd of its own', {})
    if (path.slice(PREFIX.length).split('/')[0] === 'credentials') requireMaster(access.caller(raw), path)
    return plane
  }
  const add = (
    method: 'GET' | 'POST' | 'DELETE',
    url: string,
    call: (plane: ControlPlane, request: FastifyRequest) => Promise<object>,
  ): void =>
    addRoute(app, {
      method,
      url: PREFIX + url,
      authorize,
      serve: async (request, reply, plane) =>
        sendBytes(reply, 200, JSON.stringify(await call(plane, request)), { 'cache-control': 'no-store' }),
    })
  add('GET', 'credentials', (plane, { record: { caller, source } }) => {
    log.warn({ user: caller?.identity.user, source }, "the authority's key is handed out")
    return plane.credentials()
  })
  add('GET', 'members', (plane) => plane.members())
  add('DELETE', 'members/:name', (plane, { path }) => plane.remove(decodeURIComponent(path.split('/').at(-1) ?? '')))
  add('POST', 'defrag', (plane) => plane.defragment())
  add('POST', 'disarm', (plane) => plane.disarm())
  addRoute(app, {
    method: 'ALL',
    url: `${PREFIX}*`,
    authorize: (request) => {
      authorize(request)
      throw methodNotAllowed()
    },
    serve: () => {},
  })
}

/** RBAC could give the path to others; a key that signs anything is more than a path. Nor does it go by impersonation. */
export function requireMaster({ identity, impersonatedBy }: Caller, path: string): void {
  if (impersonatedBy === undefined && identity.groups.includes(MASTERS_GROUP)) return
  throw forbidden(`forbidden: only members of ${MASTERS_GROUP} may get path "${path}"`)
}
