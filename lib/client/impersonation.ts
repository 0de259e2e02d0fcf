/** Sends requests in the name of another user, over the connections of an existing client. */
import { parseJson, toJson } from '../encoding/json.ts'
import { scaledTimeout } from '../time/timeouts.ts'
import { LIST_TIMEOUT_MS } from './conventions.ts'
import type { Access, Credentials } from './credentials.ts'
import { createTransport, type Requests, type Transport } from './transport.ts'
import { openSocket, type Sockets } from './websocket.ts'

export interface ImpersonatingClient extends Requests, Sockets, Pick<Transport, 'stream'> {
  readonly server: string
}

export function createImpersonatingClient(own: Credentials, userAgent: string, user: string): ImpersonatingClient {
  const header = { 'impersonate-user': user }
  const withHeader = (access: Access): Access => ({ ...access, headers: { ...access.headers, ...header } })
  const access = (): Promise<Access> => own.access().then(withHeader)
  const credentials: Credentials = {
    ...own,
    access,
    // A user's Leases must not delay those of the client.
    leaseAccess: access,
    watchAccess: () => own.watchAccess().then(withHeader),
    httpsOptions: async () => {
      const options = await own.httpsOptions()
      return { ...options, headers: { ...options.headers, ...header } }
    },
  }
  const { exchange, stream } = createTransport(credentials, userAgent, {
    // A user's write may wait for a webhook.
    timeoutMs: scaledTimeout(LIST_TIMEOUT_MS),
    silenceMs: Number.POSITIVE_INFINITY,
    // Preserves 64-bit integers in users' objects.
    json: { parse: parseJson, stringify: toJson },
  })
  return {
    server: own.server,
    request: exchange,
    stream,
    openSocket: (path, signal) => openSocket(credentials, path, signal),
  }
}
