/** Connects the real API client to the simulated network. */
import type { Dispatcher } from 'undici'
import type { Access, Credentials } from '../../../lib/client/credentials.ts'
import { activeFleet } from '../fleet/active.ts'
import { SimulatedDispatcher } from '../runtime/http-client.ts'
import { rejectUnmodeled } from '../runtime/kernel.ts'

/** The path is the name of one of the fleet's identities. */
export function createCredentials({ kubeconfigPath }: { readonly kubeconfigPath: string }): Credentials {
  const { network, server } = activeFleet
  const dispatcher = new SimulatedDispatcher(network, server.readCertificate(kubeconfigPath).raw, () => server.endpoint)
  const access = async (): Promise<Access> => ({ dispatcher: dispatcher as unknown as Dispatcher, headers: {} })
  return {
    server: 'https://flotilla.invalid',
    servers: undefined,
    access,
    watchAccess: access,
    leaseAccess: access,
    httpsOptions: () => rejectUnmodeled('WebSockets'),
    limitWatchOpening: (open) => open(),
    invalidate: () => {},
    reportTimeout: () => {},
    reconnect: () => dispatcher.resetWatches(),
    close: async () => dispatcher.resetWatches(),
  }
}
