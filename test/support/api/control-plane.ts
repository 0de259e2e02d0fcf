/** The control plane fixture: the API server fixture and the real controllers, in the test's process. */
import { runControllers } from '../../../controllers/main.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { DEFAULT_LEASE_DURATION_MS, scaledTimeout } from '../../../lib/time/timeouts.ts'
import { log } from '../log.ts'
import { startTestServer, type TestServer, type TestServerOptions } from './api-server.ts'
import type { UnitMachine } from './unit-machine.ts'

export interface ControlPlaneOptions extends TestServerOptions {
  /** If false, no controller runs until `startControllers` is called. */
  readonly controllers?: boolean
}

export interface ControlPlane extends TestServer {
  /** The controllers use the `admin` client. */
  startControllers(): void
  stopControllers(): Promise<void>
  /** Adds a machine that runs units as child processes, and waits until it is Ready. */
  startMachine(name: string): Promise<UnitMachine>
}

export async function startControlPlane(options: ControlPlaneOptions = {}): Promise<ControlPlane> {
  const { controllers = true, ...serverOptions } = options
  const server = await startTestServer(serverOptions)
  const machines: UnitMachine[] = []
  let stopControllers = controllers ? startControllers(server.admin) : undefined
  return {
    ...server,
    startControllers: () => {
      stopControllers = startControllers(server.admin)
    },
    stopControllers: async () => stopControllers?.(),
    startMachine: async (name) => {
      // Tests without machines do not load the agent.
      const { startUnitMachine } = await import('./unit-machine.ts')
      const machine = await startUnitMachine(server, name)
      machines.push(machine)
      return machine
    },
    [Symbol.asyncDispose]: async () => {
      for (const machine of machines.toReversed()) await machine.stop()
      await stopControllers?.()
      await server[Symbol.asyncDispose]()
    },
  }
}

/** Returns a function that stops them. */
export function startControllers(client: ApiClient): () => Promise<void> {
  const stopping = new AbortController()
  const leaseDurationMs = scaledTimeout(DEFAULT_LEASE_DURATION_MS)
  const running = runControllers({ client, identity: 'test', log, leaseDurationMs, signal: stopping.signal })
  return () => {
    stopping.abort()
    return running
  }
}
