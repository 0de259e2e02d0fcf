/** The administrator's kubeconfig on the host that runs `flotilla machine add`. */
import { constants, existsSync } from 'node:fs'
import { access, mkdir } from 'node:fs/promises'
import { isIPv6 } from 'node:net'
import { dirname } from 'node:path'
import { Failover } from '../../../lib/client/failover.ts'
import { SERVER_NAME, serverOf } from '../../../lib/client/server-addresses.ts'
import { ServerConnection } from '../../../lib/client/server-connection.ts'
import { callRoute } from '../../../lib/domain/operations/client/objects.ts'
import { VERSION } from '../../../lib/domain/operations/client/routes.ts'
import { writeDurable } from '../../../lib/os/durable-file.ts'
import { withDeadline } from '../../../lib/time/deadline.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { openPinnedApi } from '../../cli/client/api.ts'
import { type KubeconfigChoice, locateKubeconfigs } from '../../cli/client/kubeconfig.ts'
import { readKubeconfigFile } from '../../cli/client/kubeconfig-files.ts'
import { loadManagedKubeconfig } from '../../cli/client/managed-kubeconfig.ts'
import { ADMIN_KUBECONFIG, type Host } from './host.ts'
import { resolveHostname, type SshContext } from './ssh.ts'

const PROBE_TIMEOUT_MS = 5_000

/** The path of the existing kubeconfig, or of the one to create. Rejects if that could not be written. */
export async function prepareKubeconfigPath(choice: KubeconfigChoice, env: NodeJS.ProcessEnv): Promise<string> {
  const { wanted } = locateKubeconfigs(choice, env)
  const existing = wanted.find(existsSync)
  if (existing !== undefined) return existing
  const [path = ''] = wanted
  await mkdir(dirname(path), { recursive: true, mode: 0o700 })
  await access(dirname(path), constants.W_OK)
  return path
}

/** Copies a server's admin kubeconfig. Its advertised address may be private, so the one from ssh is tried first. */
export async function fetchKubeconfig(server: Host, path: string, context: SshContext): Promise<void> {
  if (existsSync(path)) return // this command runs on the server
  const advertised = withTlsServerName(await server.run(`cat ${ADMIN_KUBECONFIG}`))
  const sshHostname = (await resolveHostname(context, server.target)) ?? server.address
  context.note(`writing the administrator's kubeconfig to ${path}`)
  for (const kubeconfig of [withServerHost(advertised, sshHostname), advertised]) {
    await writeDurable(path, kubeconfig, 0o600)
    if (await isServerReachable(path, context)) return
  }
  context.note(`warning: the server in ${path} is not reachable from here: open its port, or forward it with ssh -L`)
}

/**
 * Gives the kubeconfig a context for each server. Those among `targets` get the address that ssh uses, if they respond
 * there. Never rejects, because the next command also adds the contexts.
 */
export async function saveServerContexts(path: string, targets: readonly string[], context: SshContext): Promise<void> {
  try {
    const aliases = await Promise.all(targets.map((target) => findServerAlias(path, target, context)))
    const failover = new Failover(loadManagedKubeconfig([path], { aliases: new Map(aliases.flat()) }))
    await withDeadline(context.signal, 2 * PROBE_TIMEOUT_MS, () => failover.check()).finally(() => failover.close())
  } catch (error) {
    context.note(`warning: cannot update the list of servers in ${path}: ${errorMessage(error)}`)
  }
}

/** The host's advertised URL and its URL by way of ssh's address. Empty unless a server responds there. */
async function findServerAlias(path: string, target: string, context: SshContext): Promise<[string, string][]> {
  const host = await resolveHostname(context, target)
  if (host === undefined) return []
  const kubeconfig = readKubeconfigFile(path).config
  const connection = new ServerConnection(kubeconfig, { ...serverOf(kubeconfig), host, serverName: SERVER_NAME })
  const result = await connection.probe({ timeoutMs: PROBE_TIMEOUT_MS, signal: context.signal }).catch(() => undefined)
  await connection.close()
  const server = result?.config?.self
  return server ? [[server.url, connection.url]] : []
}

/** Every server's certificate has the name "flotilla", so it can be verified at any address. */
function withTlsServerName(kubeconfig: string): string {
  return kubeconfig.replace(/^ +server: .*/m, (line) => `${line}\n    tls-server-name: flotilla`)
}

/** Keeps the port. */
function withServerHost(kubeconfig: string, host: string): string {
  return kubeconfig.replace(/(?<=https:\/\/).*(?=:\d)/, isIPv6(host) ? `[${host}]` : host)
}

async function isServerReachable(kubeconfig: string, { env, signal }: SshContext): Promise<boolean> {
  const api = openPinnedApi({ kubeconfig }, env)
  const isReachable = await callRoute(api, VERSION, { signal }).then(
    () => true,
    () => false,
  )
  await api.close()
  return isReachable
}
