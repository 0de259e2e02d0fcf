/** The real API server and controllers in this process, with an in-memory store and no machines. */
import pino from 'pino'
import { type ApiServer, startApiServer } from '../../api-server/main.ts'
import { runControllers } from '../../controllers/main.ts'
import { type ApiClient, connect } from '../../lib/client/client.ts'
import { DEFAULT_LEASE_DURATION_MS, scaledTimeout } from '../../lib/time/timeouts.ts'
import { tempDir } from './temp-dir.ts'

export interface ControlPlane extends AsyncDisposable {
  readonly server: ApiServer
  readonly admin: ApiClient
}

/** `prepare` runs before the controllers start. */
export async function startControlPlane(prepare?: (admin: ApiClient) => Promise<void>): Promise<ControlPlane> {
  const log = pino({ level: process.env.TEST_LOG ?? 'silent' })
  const server = await startApiServer({ dataDir: tempDir(), listen: '127.0.0.1:0', store: 'memory', log })
  const admin = connect({ kubeconfigPath: server.kubeconfigPath })
  await prepare?.(admin)
  const stopping = new AbortController()
  const leaseDurationMs = scaledTimeout(DEFAULT_LEASE_DURATION_MS)
  const controllers = runControllers({ client: admin, identity: 'test', log, leaseDurationMs, signal: stopping.signal })
  return {
    server,
    admin,
    [Symbol.asyncDispose]: async () => {
      stopping.abort()
      await controllers
      await admin.close()
      await server.close()
    },
  }
}
