/** Makes the API server listen on the simulated network. */
import type { FastifyInstance } from 'fastify'
import { type AppOptions, createApp as createRealApp } from '../../../api-server/http/server/app.ts'
import { activeFleet } from '../fleet/active.ts'
import { kernel } from '../runtime/kernel.ts'

export function createApp(options: AppOptions): FastifyInstance {
  const app = createRealApp(options)
  const listen = async ({ host, port }: { readonly host: string; readonly port: number }): Promise<void> => {
    await app.ready()
    app.server.address = () => ({ address: host, family: 'IPv4', port })
    activeFleet.server.endpoint = { process: kernel.current, http: app.server, registry: options.registry }
  }
  return Object.assign(app, { listen })
}
