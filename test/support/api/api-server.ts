/** The API server fixture: the real server in the test's process, with a typed and a raw client. */
import { type ApiServer, type ApiServerOptions, startApiServer } from '../../../api-server/main.ts'
import { type ApiClient, connect } from '../../../lib/client/client.ts'
import { log } from '../log.ts'
import { tempDir } from '../temp-dir.ts'
import { createRawClient, type RawClient } from './raw-api.ts'

export type TestServerOptions = Partial<ApiServerOptions>

/** `close` stops only the server, so that a test can observe its clients. Disposal closes the clients too. */
export interface TestServer extends ApiServer, RawClient {
  readonly port: number
  readonly dataDir: string
  /** `kubeconfigPath` under the name that the command runners expect, so that the fixture can be their options. */
  readonly kubeconfig: string
  readonly admin: ApiClient
  [Symbol.asyncDispose](): Promise<void>
}

/** Defaults to the in-memory store, a new data directory and a free loopback port. */
export async function startTestServer(options: TestServerOptions = {}): Promise<TestServer> {
  const { dataDir = tempDir() } = options
  // The timeline's recorder would change the store's revision at times that no test expects.
  const defaults = { listen: '127.0.0.1:0', store: 'memory', recordsProblems: false, log } as const
  // The fixture's own idle connections would delay every stop.
  const limits = { drainMs: 0, ...options.limits }
  const server = await startApiServer({ ...defaults, ...options, limits, dataDir })
  const port = Number(new URL(server.url).port)
  const admin = connect({ kubeconfigPath: server.kubeconfigPath })
  const adminPair = await server.pki.adminCredentials()
  const { close: closeRawClient, ...rawClient } = createRawClient(port, server.pki.caCertificate, adminPair)
  return {
    ...server,
    ...rawClient,
    port,
    dataDir,
    kubeconfig: server.kubeconfigPath,
    admin,
    [Symbol.asyncDispose]: async () => {
      await admin.close()
      await server.close()
      closeRawClient()
    },
  }
}
