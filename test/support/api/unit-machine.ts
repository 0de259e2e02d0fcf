/** A machine of the control plane fixture: the real agent with the process driver, in the test's process. */
import { join } from 'node:path'
import { Machine } from '../../../crds/machine/machine.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { runAgent } from '../../../node-agent/main.ts'
import type { AgentOptions } from '../../../node-agent/options.ts'
import { openProcessDriver } from '../../../node-agent/units/process/driver.ts'
import { log } from '../log.ts'
import { tempDir } from '../temp-dir.ts'
import { until } from '../until.ts'
import type { TestServer } from './api-server.ts'
import { connectAsMachine } from './machine-client.ts'

export interface UnitMachine {
  readonly dataDir: string
  /** Stops the agent, its endpoint and its services. A second call waits for the first. */
  stop(): Promise<void>
}

/** `configure` receives the machine's client, and returns options that replace the defaults. */
export async function startUnitMachine(
  server: TestServer,
  name: string,
  configure?: (client: ApiClient) => Partial<AgentOptions>,
): Promise<UnitMachine> {
  const dataDir = tempDir()
  const { client, tls } = await connectAsMachine(server, name)
  const driver = await openProcessDriver({
    unitDir: join(dataDir, 'agent/units'),
    runDir: join(dataDir, 'agent/run'),
    logDir: join(dataDir, 'agent/logs'),
    log,
  })
  const stopping = new AbortController()
  const serve = { host: '127.0.0.1', port: 0, tls }
  // The agent must not manage the containers of the host's own Docker.
  const dockerSocket = join(dataDir, 'no-docker.sock')
  const defaults = { client, name, driver, dataDir, dockerSocket, serve, log, signal: stopping.signal }
  const running = runAgent({ ...defaults, ...configure?.(client) })
  const isReady = async () => {
    const { status } = await server.admin.get(Machine, name)
    return findCondition(status?.conditions, 'Ready')?.status === 'True'
  }
  await until(isReady, { what: `${name} to be Ready` })
  const stop = async (): Promise<void> => {
    stopping.abort()
    await running
    await driver.close({ stopUnits: true })
    await client.close()
  }
  let stopped: Promise<void> | undefined
  return { dataDir, stop: () => (stopped ??= stop()) }
}
