/**
 * Runs the controllers, either as `flotilla controllers` against any reachable API server, or in the process of `up`.
 */

import { once } from 'node:events'
import { hostname } from 'node:os'
import { KubeConfig } from '@kubernetes/client-node'
import type { Logger } from 'pino'
import { addressText, parseListen } from '../../api-server/address.ts'
import type { ApiServer } from '../../api-server/main.ts'
import { isRemovedServer } from '../../api-server/managed-etcd/removal.ts'
import { CONTROLLER_CONNECTIONS, runControllers } from '../../controllers/main.ts'
import { connect } from '../../lib/client/client.ts'
import { knownServers } from '../../lib/client/known-servers.ts'
import { serverOf, serversFile } from '../../lib/client/server-addresses.ts'
import { EXIT_REMOVED } from '../../lib/os/server-service.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import { checkCertificateValidity, loadKubeconfig } from '../cli/client/kubeconfig.ts'
import { createLog, preloadClient, stopSignal } from './daemon.ts'
import type { LeaseDurationFlag } from './flags.ts'

export interface ControllersFlags extends LeaseDurationFlag {
  readonly kubeconfig: string
  readonly dataDir: string
  readonly logLevel: string
  readonly metricsListen?: string
}

const CONNECTION = {
  userAgent: 'flotilla-controllers',
  maxConnections: CONTROLLER_CONNECTIONS,
  dropsManagedFields: true,
}

export async function controllers(flags: ControllersFlags): Promise<void> {
  await waitForParent()
  rejectRemovedServer(flags.dataDir)
  const kubeconfig = loadKubeconfig(flags.kubeconfig)
  const outdated = checkCertificateValidity(kubeconfig, flags.kubeconfig)
  if (outdated !== undefined) throw new Error(outdated)
  const [log, signal] = [createLog(flags.logLevel, 'controllers'), stopSignal()]
  const metrics = flags.metricsListen === undefined ? undefined : await listenForMetrics(flags.metricsListen, log)
  const file = serversFile(flags.dataDir, 'controllers')
  const servers = knownServers({ configured: serverOf(kubeconfig), file, log })
  const client = connect({ kubeconfig, servers: servers.list, ...CONNECTION })
  // Controllers started by `up` use its PID, so that a restarted process resumes the leader lease immediately.
  const identity = `${hostname()}-${process.connected ? process.ppid : process.pid}`
  exitWithParent()
  stopWithRemovedServer(flags.dataDir)
  try {
    const { dataDir, leaseDuration: leaseDurationMs } = flags
    await runControllers({ client, identity, log, servers, dataDir, leaseDurationMs, signal })
  } finally {
    metrics?.close()
  }
  await client.close()
  rejectRemovedServer(flags.dataDir)
}

const REMOVAL_POLL_MS = 1_000

/** They would otherwise fail over to another server, and could lead the fleet from a host that has left it. */
function stopWithRemovedServer(dataDir: string): void {
  const timer = setInterval(() => {
    if (!isRemovedServer(dataDir)) return
    clearInterval(timer)
    process.kill(process.pid, 'SIGTERM')
  }, REMOVAL_POLL_MS).unref()
}

function rejectRemovedServer(dataDir: string): void {
  if (!isRemovedServer(dataDir)) return
  process.exitCode = EXIT_REMOVED
  throw new Error("this host's server was removed from the etcd cluster, so its controllers no longer run")
}

async function listenForMetrics(listen: string, log: Logger): Promise<{ close(): void }> {
  const { host, port } = parseListen(listen)
  const { serveMetrics } = await import('../../lib/controller/metrics.ts')
  const listener = await serveMetrics(host, port)
  log.info({ url: `http://${addressText({ host, port: listener.port })}/metrics` }, 'serving metrics')
  return listener
}

/** `up` spawns this process early, and replies once its server runs. If `up` exits first, so does this process. */
async function waitForParent(): Promise<void> {
  if (process.send === undefined) return
  await preloadClient()
  process.send('loaded', () => {})
  await once(process, 'message')
}

const SECOND_SIGNAL_MS = 5_000

/** Exits when the IPC channel from `up` closes. A second SIGTERM forces the exit if a request is still pending. */
function exitWithParent(): void {
  const end = () => process.kill(process.pid, 'SIGTERM')
  const endSoon = () => {
    end()
    setTimeout(end, scaledTimeout(SECOND_SIGNAL_MS)).unref()
  }
  process.channel?.unref()
  process.once('disconnect', endSoon)
  if (process.connected === false) endSoon()
}

export async function startControllers(
  server: ApiServer,
  { dataDir, leaseDurationMs }: { readonly dataDir: string; readonly leaseDurationMs: number },
  log: Logger,
): Promise<{ close(): Promise<void> }> {
  const config = new KubeConfig()
  config.loadFromString(await server.controllersKubeconfig())
  const client = connect({ kubeconfig: config, ...CONNECTION })
  const stop = new AbortController()
  const identity = `${hostname()}-${process.pid}`
  const running = runControllers({ client, identity, dataDir, leaseDurationMs, log, signal: stop.signal }).catch(
    (error: unknown) => log.error({ err: error }, 'the controllers stopped unexpectedly'),
  )
  return {
    close: async () => {
      stop.abort()
      await running
      await client.close()
    },
  }
}
