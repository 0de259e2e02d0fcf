/** `/flotilla.dev/client-config`: the health check and server list for failover, and the renewal of kubeconfigs. */

import type { TLSSocket } from 'node:tls'
import type { FastifyInstance, FastifyRequest } from 'fastify'
import {
  CLIENT_CONFIG_PATH,
  type ClientConfig,
  RENEWAL_PATH,
  type ServerView,
} from '../../../lib/client/client-config.ts'
import packageFile from '../../../package.json' with { type: 'json' }
import type { UserCertificates } from '../../pki/user-certificates.ts'
import { type Access, requireUser } from '../filters/access.ts'
import { sendBytes } from '../reply.ts'
import { addRoute } from '../server/route.ts'

export interface ClientConfigSource {
  describe(): Promise<ServerView>
}

interface Options {
  readonly source: ClientConfigSource
  readonly certificates: UserCertificates
  readonly access: Access
}

export async function clientConfigRoutes(
  app: FastifyInstance,
  { source, certificates, access }: Options,
): Promise<void> {
  const authorize = ({ raw }: FastifyRequest): void => {
    requireUser(access, raw)
  }
  addRoute(app, {
    url: CLIENT_CONFIG_PATH,
    isProbe: true,
    authorize,
    serve: async ({ raw }, reply) => {
      const config: ClientConfig = {
        ...certificates.describe(raw.socket as TLSSocket),
        ...(await source.describe()),
        serverVersion: packageFile.version,
      }
      sendBytes(reply, 200, JSON.stringify(config))
    },
  })
  addRoute(app, {
    method: 'POST',
    url: RENEWAL_PATH,
    isAdministrative: true,
    authorize,
    serve: async ({ raw }, reply) => {
      const certificate = await certificates.renew(raw.socket as TLSSocket)
      sendBytes(reply, 200, JSON.stringify({ certificate }))
    },
  })
}
