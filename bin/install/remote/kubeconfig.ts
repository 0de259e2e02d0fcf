/** The administrator's kubeconfig on the host that runs `flotilla machine add`. */
import { constants, existsSync } from 'node:fs'
import { access, mkdir } from 'node:fs/promises'
import { isIPv6 } from 'node:net'
import { dirname } from 'node:path'
import { writeDurable } from '../../../lib/os/durable-file.ts'
import { openApi } from '../../cli/client/api.ts'
import { type KubeconfigChoice, locateKubeconfigs } from '../../cli/client/kubeconfig.ts'
import { ADMIN_KUBECONFIG, type Host } from './host.ts'
import { resolveHostname, type SshContext } from './ssh.ts'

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

/** Every server's certificate has the name "flotilla", so it can be verified at any address. */
function withTlsServerName(kubeconfig: string): string {
  return kubeconfig.replace(/^ +server: .*/m, (line) => `${line}\n    tls-server-name: flotilla`)
}

/** Keeps the port. */
function withServerHost(kubeconfig: string, host: string): string {
  return kubeconfig.replace(/(?<=https:\/\/).*(?=:\d)/, isIPv6(host) ? `[${host}]` : host)
}

async function isServerReachable(kubeconfig: string, { env, signal }: SshContext): Promise<boolean> {
  const api = openApi({ kubeconfig }, env)
  const response = await api.request('GET', '/version', { signal }).catch(() => undefined)
  await api.close()
  return response !== undefined
}
