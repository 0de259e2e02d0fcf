/**
 * `/flotilla.dev/control-plane/…`: administration of the managed etcd cluster, and credentials for joining servers. All
 * paths return 404 if the server does not manage etcd.
 */

import type { FastifyInstance, FastifyRequest } from 'fastify'
import type { Logger } from 'pino'
import {
  CONTROL_PLANE_PATH,
  type Condition,
  type ControlPlaneCredentials,
  type MemberReport,
} from '../../../lib/domain/server-api/control-plane.ts'
import { methodNotAllowed, StatusError } from '../../registry/errors.ts'
import type { Access } from '../filters/access.ts'
import { requireAdministrator } from '../filters/administrators.ts'
import { sendBytes } from '../reply.ts'
import { addRoute } from '../server/route.ts'
import type { HealthCheck } from './non-resource-routes.ts'

/** Results are sent as JSON. Calls reject with a StatusError for errors that the client can correct. */
export interface ControlPlane {
  readonly check: HealthCheck
  /** The space quota of this server's member. */
  readonly quotaBytes: number
  /** As last observed. */
  countVoters(): number
  credentials(): Promise<ControlPlaneCredentials>
  /** With `compare`, compares the members' data now instead of reporting the last result. */
  members(options?: { readonly compare?: boolean }): Promise<{ members: MemberReport[]; conditions: Condition[] }>
  /** `member` is a name or an ID. */
  remove(member: string): Promise<object>
  /** Calls the listener when a host no longer has a member, whichever server removed it. */
  onHostRemoved(listener: (hostname: string) => void): void
  defragment(): Promise<object>
  disarm(): Promise<object>
}

const PREFIX = `${CONTROL_PLANE_PATH}/`

interface ControlPlaneOptions {
  readonly access: Access
  readonly controlPlane: ControlPlane | undefined
  readonly log: Logger
}

export async function controlPlaneRoutes(app: FastifyInstance, { access, controlPlane, log }: ControlPlaneOptions) {
  const authorize = ({ method, path, raw }: FastifyRequest): ControlPlane => {
    access.authorizePath(raw, method, path)
    if (controlPlane === undefined)
      throw new StatusError(404, 'NotFound', 'this server does not run an etcd of its own', {})
    if (path.slice(PREFIX.length).split('/')[0] === 'credentials')
      requireAdministrator(access.authorizer, access.caller(raw), 'read the CA key')
    return controlPlane
  }
  const add = (
    method: 'GET' | 'POST' | 'DELETE',
    url: string,
    call: (plane: ControlPlane, request: FastifyRequest) => Promise<object>,
  ): void =>
    addRoute(app, {
      method,
      url: PREFIX + url,
      isAdministrative: true,
      authorize,
      serve: async (request, reply, plane) =>
        sendBytes(reply, 200, JSON.stringify(await call(plane, request)), { 'cache-control': 'no-store' }),
    })
  add('GET', 'credentials', (plane, { record }) => {
    const { caller, source } = record
    record.isAudited = true
    log.warn({ user: caller?.identity.user, source }, 'sending the CA key to a client')
    return plane.credentials()
  })
  add('GET', 'members', (plane, { url }) => {
    const query = new URLSearchParams(url.split('?')[1])
    return plane.members({ compare: query.get('compare') === 'true' })
  })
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
