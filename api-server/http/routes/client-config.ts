/** `/flotilla.dev/client-config`: the health check and the server list that commands fail over with. */
import type { FastifyInstance, FastifyRequest } from 'fastify'
import { ANONYMOUS } from '../../../crds/access/identity.ts'
import { CLIENT_CONFIG_PATH, type ClientConfig } from '../../../lib/server-api/client-config.ts'
import { unauthorized } from '../../registry/errors.ts'
import type { Access } from '../filters/access.ts'
import { sendBytes } from '../reply.ts'
import { addRoute } from '../server/route.ts'

export interface ClientConfigSource {
  describe(): Promise<ClientConfig>
}

interface Options {
  readonly source: ClientConfigSource
  readonly access: Access
}

export async function clientConfigRoutes(app: FastifyInstance, { source, access }: Options): Promise<void> {
  const authorize = ({ raw }: FastifyRequest): void => {
    if (access.caller(raw).identity.user === ANONYMOUS.user) throw unauthorized()
  }
  addRoute(app, {
    url: CLIENT_CONFIG_PATH,
    isProbe: true,
    authorize,
    serve: async (_, reply) => sendBytes(reply, 200, JSON.stringify(await source.describe())),
  })
}
