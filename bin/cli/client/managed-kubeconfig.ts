/** A user's kubeconfig, which provides the servers to fail over to and is updated from their responses. */
import { existsSync, realpathSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import type { KubeConfig } from '@kubernetes/client-node'
import { claimsToBeMachine } from '../../../crds/access/identity.ts'
import type { ClientConfig, RespondingServer } from '../../../lib/client/client-config.ts'
import type { FailoverOptions } from '../../../lib/client/failover.ts'
import type { KubeconfigFile } from '../../../lib/client/kubeconfig-file.ts'
import { parseServerUrl, serverOf } from '../../../lib/client/server-addresses.ts'
import type { ServerConnection } from '../../../lib/client/server-connection.ts'
import { readSavedServers, withServerContexts } from '../../../lib/client/server-contexts.ts'
import { agentServerAddresses, ownServerAddresses, trustsFleetCa } from './kubeconfig.ts'
import { editFile, isEditable, mergeKubeconfigs, readKubeconfigFile } from './kubeconfig-files.ts'
import { renewCaBundle, renewClientCertificate } from './renewal.ts'

interface LoadOptions {
  /** The addresses to save for servers, by their advertised URLs. */
  readonly aliases?: ReadonlyMap<string, string>
  /** Called if the certificate is about to expire and could not be renewed. */
  readonly onWarning?: ((text: string) => void) | undefined
}

/** Throws if a file is unreadable. */
export function loadManagedKubeconfig(paths: readonly string[], options: LoadOptions = {}): FailoverOptions {
  const { aliases = new Map(), onWarning } = options
  const files = paths.map(readKubeconfigFile)
  const kubeconfig = mergeKubeconfigs(files)
  const cluster = kubeconfig.getCurrentCluster()
  const file = files.find(({ config }) => config.clusters.some((each) => each === cluster))
  if (!cluster || !file || !trustsFleetCa(kubeconfig)) return { kubeconfig }

  const saved = readSavedServers(file.text, cluster.name)
  const local = agentServerAddresses(kubeconfig, file.path) ?? ownServerAddresses(kubeconfig, file.path)
  const savedAddresses = saved?.urls.filter((url) => URL.canParse(url)).map(parseServerUrl) ?? []
  const saveServers = createServerSaver(kubeconfig, file, files, aliases)
  const onConfig = async (config: ClientConfig, connection: ServerConnection): Promise<void> => {
    if (isWrittenByDaemon(kubeconfig, file.path)) return
    // The command works without these updates, and the next one tries again.
    await saveServers(config, connection.url).catch(() => undefined)
    const { caData } = cluster
    await renewCaBundle(kubeconfig, file, config.caCertificate).catch(() => undefined)
    if (cluster.caData !== caData) connection.credentials.invalidate()
    const isRenewed =
      config.isRenewalDue && (await renewClientCertificate(kubeconfig, files, connection).catch(() => false))
    if (!isRenewed && config.warning !== undefined) onWarning?.(config.warning)
  }
  const servers = [serverOf(kubeconfig), ...(local ?? []), ...savedAddresses]
  return { kubeconfig, servers, fleetID: saved?.fleetID, onConfig }
}

/** `file` is the one that defines the current cluster. */
function createServerSaver(
  kubeconfig: KubeConfig,
  file: KubeconfigFile,
  files: readonly KubeconfigFile[],
  knownAliases: ReadonlyMap<string, string>,
): (fleet: ClientConfig, workingUrl: string) => Promise<void> {
  const context = kubeconfig.getContextObject(kubeconfig.getCurrentContext())
  const externalNames = new Set(files.filter(({ path }) => path !== file.path).flatMap(listNames))
  return async (fleet, workingUrl) => {
    if (!context || !(await isEditable(file.path))) return
    const aliases = new Map(knownAliases)
    if (fleet.self && isOwnAddress(workingUrl, fleet.self)) aliases.set(fleet.self.url, workingUrl)
    await editFile(file.path, (text) => {
      // The user may have pointed the file at another fleet while this command ran.
      const isSameFleet = text === file.text || readSavedServers(text, context.cluster)?.fleetID === fleet.fleetID
      return isSameFleet ? withServerContexts(text, { fleet, context, workingUrl, aliases, externalNames }) : text
    })
  }
}

function listNames({ config: { clusters, contexts } }: KubeconfigFile): string[] {
  return [...clusters.map(({ name }) => name), ...contexts.flatMap(({ name, cluster }) => [name, cluster])]
}

/** Whether `url` names the server's host itself, as opposed to a load balancer, a floating address or a tunnel. */
function isOwnAddress(url: string, server: RespondingServer): boolean {
  const { host, port } = parseServerUrl(url)
  if (port !== parseServerUrl(server.url).port || host === 'localhost') return false
  return host === server.externalAddress || host.split('.')[0] === server.name.toLowerCase().split('.')[0]
}

/** Agents and servers maintain their own kubeconfigs. */
function isWrittenByDaemon(kubeconfig: KubeConfig, path: string): boolean {
  if (claimsToBeMachine({ user: kubeconfig.getCurrentUser()?.name ?? '', groups: [] })) return true
  try {
    const target = realpathSync(path)
    const hasServerName = ['kubeconfig', 'controllers.kubeconfig'].includes(basename(target))
    return hasServerName && existsSync(join(dirname(target), 'endpoints.json'))
  } catch {
    return false // a pipe, or a file that was deleted meanwhile
  }
}
