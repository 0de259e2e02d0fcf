/** `flotilla agent`: loads credentials, selects a unit driver and runs the node agent. */

import { createPrivateKey, X509Certificate } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { KubeConfig } from '@kubernetes/client-node'
import type { Logger } from 'pino'
import { claimsToBeMachine, MACHINES_GROUP, machineUser } from '../../crds/access/identity.ts'
import { waitFor } from '../../lib/async/wait-for.ts'
import { type ApiClient, connect } from '../../lib/client/client.ts'
import { knownServers } from '../../lib/client/known-servers.ts'
import { serverOf, serversFile } from '../../lib/client/server-addresses.ts'
import { ServerConnection } from '../../lib/client/server-connection.ts'
import type { ServerList } from '../../lib/client/server-list.ts'
import { REJOIN_HINT } from '../../lib/domain/machines/removal.ts'
import { ROOT_ETCD_SOCKET } from '../../lib/domain/server-api/legacy-forwarding.ts'
import { readTextOrEmpty } from '../../lib/os/files.ts'
import { CONFIG_DIR, SERVERS_COPY } from '../../lib/os/installation.ts'
import type { LegacySettings } from '../../node-agent/etcd-v2-forward/listeners.ts'
import { certificateRenewal, type Renewal } from '../../node-agent/machine/certificate.ts'
import { runAgent } from '../../node-agent/main.ts'
import { parseAllowedSysctls } from '../../node-agent/pods/sandbox/sysctls.ts'
import { ReverseTunnels } from '../../node-agent/server/reverse-tunnels.ts'
import type { ServeSettings } from '../../node-agent/server/server.ts'
import { openUnitDriver } from '../../node-agent/units/open.ts'
import { checkCertificateValidity, loadKubeconfig, updateKubeconfigCa } from '../cli/client/kubeconfig.ts'
import { createLog, openDataDir, preloadClient, stopSignal } from './daemon.ts'
import type { LeaseDurationFlag } from './flags.ts'
import { machineNameFor } from './machine-name.ts'

export interface AgentFlags extends LeaseDurationFlag {
  readonly kubeconfig: string
  readonly waitForKubeconfig?: boolean
  readonly name?: string
  readonly dataDir: string
  readonly driver: 'auto' | 'system' | 'user' | 'process'
  readonly listen: string
  readonly etcdV2Listen: string
  readonly etcdV2BridgePorts?: readonly number[]
  readonly dockerOverlay?: boolean
  readonly fleetSocket?: string
  readonly allowedHosts?: readonly string[]
  readonly address?: string
  readonly manifests: string
  readonly allowedUnsafeSysctls?: string
  readonly evictionHard?: string
  readonly logLevel: string
}

export async function agent(flags: AgentFlags): Promise<void> {
  const { dataDir, address, manifests } = flags
  const allowedUnsafeSysctls = parseAllowedSysctls(flags.allowedUnsafeSysctls ?? '')
  forgetAllocatorSettings()
  if (flags.waitForKubeconfig) await preloadClient().then(() => waitForContent(flags.kubeconfig))
  const signal = stopSignal()
  const log = createLog(flags.logLevel, 'agent', { mayDropLines: true })
  const kubeconfig = loadKubeconfig(flags.kubeconfig)
  // The agent must run to report a read-only disk.
  await openDataDir(dataDir, { mayBeReadOnly: true })
  const tls = certificateOf(kubeconfig)
  if (tls) rejectDamagedCredentials(tls, kubeconfig, flags.kubeconfig)
  // Not fatal: units must start and keep running without a server.
  const outdated = checkCertificateValidity(kubeconfig, flags.kubeconfig)
  if (outdated !== undefined) log.error(outdated)
  const file = serversFile(dataDir, 'agent')
  const copy = flags.kubeconfig === join(CONFIG_DIR, 'kubeconfig') ? SERVERS_COPY : undefined
  const servers = knownServers({ configured: serverOf(kubeconfig), file, copy, log })
  const name = flags.name ?? machineNameFor(kubeconfig)
  const serve = tls && { ...parseListenAddress(flags.listen), tls }
  const legacy = tls && resolveLegacySettings(servers.list, flags, tls)
  if (serve === undefined)
    log.warn('the kubeconfig has no certificate for this machine; logs, exec and etcd v2 are disabled')
  const { driver, reason } = await openUnitDriver({ kind: flags.driver, dataDir, log })
  log.info({ name, driver: driver.kind, reason }, 'agent starts')
  const fleetSocket = flags.fleetSocket ?? (driver.kind === 'system' ? '/run/fleet.sock' : undefined)
  const rootSocket = driver.kind === 'system' ? ROOT_ETCD_SOCKET : undefined
  const client = connect({ kubeconfig, servers: servers.list, userAgent: 'flotilla-agent', dropsManagedFields: true })
  const renewal = createRenewal({ client, name, kubeconfig, path: flags.kubeconfig, tls, log })
  const reverseTunnels = new ReverseTunnels({ kubeconfig, client, servers, log })
  try {
    await runAgent({
      client,
      name,
      driver,
      dataDir,
      manifests,
      log,
      signal,
      servers,
      connectToServer: (server) => new ServerConnection(kubeconfig, server),
      leaseDurationMs: flags.leaseDuration,
      allowedUnsafeSysctls,
      evictionHard: flags.evictionHard,
      ...(flags.dockerOverlay && { dockerOverlay: true }),
      ...(serve && { serve: { ...serve, address, reverseTunnels } }),
      ...(legacy && { etcdV2: { ...legacy, fleetSocket, rootSocket } }),
      ...(renewal && { renewal }),
      ...(address !== undefined && { address }),
    })
  } finally {
    await driver.close()
    await client.close()
  }
}

/** glibc has read the service's settings by now. The programs that the agent runs must not inherit them. */
function forgetAllocatorSettings(): void {
  delete process.env.MALLOC_ARENA_MAX
  delete process.env.MALLOC_MMAP_THRESHOLD_
}

const KUBECONFIG_WAIT = { timeoutMs: 60_000, everyMs: 25 }

async function waitForContent(file: string): Promise<void> {
  await waitFor(() => readTextOrEmpty(file) || undefined, { ...KUBECONFIG_WAIT, what: `waiting for ${file}` })
}

interface CertificateRenewalOptions {
  readonly client: ApiClient
  readonly name: string
  readonly kubeconfig: KubeConfig
  readonly path: string
  readonly tls: ServeSettings['tls'] | undefined
  readonly log: Logger
}

/** Undefined if the certificate is embedded in the kubeconfig, whose author must then renew it. */
function createRenewal({ client, name, kubeconfig, path, tls, log }: CertificateRenewalOptions): Renewal | undefined {
  const { certFile: certificateFile } = kubeconfig.getCurrentUser() ?? {}
  if (tls === undefined || !certificateFile) return undefined
  const subject = { commonName: machineUser(name), organizations: [MACHINES_GROUP] }
  const keep = (ca: string) => updateKubeconfigCa(kubeconfig, path, ca)
  return certificateRenewal({ client, machineName: name, subject, tls, certificateFile, saveTrustBundle: keep, log })
}

/** A machine's certificate is both its client and its serving certificate. Other users serve no endpoint. */
function certificateOf(kubeconfig: KubeConfig): ServeSettings['tls'] | undefined {
  const user = kubeconfig.getCurrentUser()
  const cluster = kubeconfig.getCurrentCluster()
  const cert = pem(user?.certData, user?.certFile)
  const key = pem(user?.keyData, user?.keyFile)
  const ca = pem(cluster?.caData, cluster?.caFile)
  if (cert === undefined || key === undefined || ca === undefined) return undefined
  if (!claimsToBeMachine({ user: user?.name ?? '', groups: [] })) return undefined
  return { cert, key, ca }
}

/** OpenSSL's own error names neither the file nor a remedy. */
function rejectDamagedCredentials(tls: ServeSettings['tls'], kubeconfig: KubeConfig, path: string): void {
  const user = kubeconfig.getCurrentUser()
  const parts = [
    { file: user?.certFile, parse: () => new X509Certificate(tls.cert) },
    { file: user?.keyFile, parse: () => createPrivateKey(tls.key) },
    { file: kubeconfig.getCurrentCluster()?.caFile, parse: () => new X509Certificate(tls.ca) },
  ]
  for (const { file, parse } of parts) {
    try {
      parse()
    } catch (cause) {
      throw new Error(`${file || path} is damaged: repeat "flotilla machine add HOST", or ${REJOIN_HINT}`, { cause })
    }
  }
}

function resolveLegacySettings(
  servers: ServerList,
  { etcdV2Listen, etcdV2BridgePorts, dockerOverlay, allowedHosts = [] }: AgentFlags,
  tls: ServeSettings['tls'],
): LegacySettings {
  const addresses = etcdV2Listen.split(',').filter((text) => text.trim() !== '')
  const listen = addresses.map((text) => parseListenAddress(text.trim()))
  const bridgePorts = etcdV2BridgePorts ?? (dockerOverlay && listen.length > 0 ? [4001] : [])
  return { listen, bridgePorts, serverSettings: join(CONFIG_DIR, 'server.env'), servers, tls, allowedHosts }
}

/** Parses `127.0.0.1:4001` or `[::1]:4001`. */
function parseListenAddress(listen: string): { readonly host: string; readonly port: number } {
  const [, host, port] = /^(.+):(\d{1,5})$/.exec(listen) ?? []
  if (host === undefined || Number(port) > 65_535)
    throw new Error(`cannot listen on "${listen}": expected HOST:PORT, for example 127.0.0.1:4001`)
  return { host: host.replace(/^\[(.*)\]$/, '$1'), port: Number(port) }
}

function pem(data: string | undefined, file: string | undefined): string | undefined {
  if (data) return Buffer.from(data, 'base64').toString()
  return file ? readFileSync(file, 'utf8') : undefined
}
