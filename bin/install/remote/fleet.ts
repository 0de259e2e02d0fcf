/** Access to the fleet that hosts are added to: with the local kubeconfig, or through SSH to one of its servers. */
import { existsSync } from 'node:fs'
import { isIPv6 } from 'node:net'
import { setTimeout as delay } from 'node:timers/promises'
import { limiter } from '../../../lib/async/limiter.ts'
import { run } from '../../../lib/os/command.ts'
import { writeDurable } from '../../../lib/os/durable-file.ts'
import { splitPemCertificates } from '../../../lib/pki/certificates.ts'
import { openApi } from '../../cli/client/api.ts'
import { ADMIN_KUBECONFIG, type Host } from './host.ts'
import { compareReleases } from './packages.ts'
import { runSshOption, type SshContext } from './ssh.ts'

export interface Fleet {
  /** The CA bundle in Base64. */
  readonly ca: string | undefined
  readonly version: string | undefined
  /** Runs a flotilla command against the fleet, and resolves with stdout. */
  flotilla(...args: string[]): Promise<string>
}

const STATUS_ATTEMPTS = 10
const STATUS_INTERVAL_MS = 3_000

export const quote = (word: string): string => `'${word.replaceAll("'", "'\\''")}'`
const certificatesOf = (bundle = ''): string[] => splitPemCertificates(Buffer.from(bundle, 'base64').toString())
/** During a CA rotation, two bundles of one fleet may have only one certificate in common. */
export const isSameFleet = (one?: string, other?: string): boolean =>
  certificatesOf(one).some((certificate) => certificatesOf(other).includes(certificate))

export function fleetOfServer({ ca, version, run: runScript }: Host): Fleet {
  const prefix = `flotilla --kubeconfig ${ADMIN_KUBECONFIG}`
  const oneAtATime = limiter(1) // sshd limits the sessions of a connection
  return { ca, version, flotilla: (...args) => oneAtATime(() => runScript(`${prefix} ${args.map(quote).join(' ')}`)) }
}

/** Falls back to a server among `hosts`. Rejects, without a write, if the kubeconfig is for another kind of cluster. */
export async function fleetOfKubeconfig(path: string, hosts: readonly Host[], { env, signal }: SshContext) {
  const flotilla = async (...args: string[]): Promise<string> => {
    const argv = [...process.execArgv, process.argv[1] ?? '', '--kubeconfig', path, ...args]
    const { code, stdout, stderr } = await run(process.execPath, argv, { env, signal, cwd: '.', timeoutMs: 120_000 })
    if (code !== 0) throw new Error(stderr.trim() || stdout.trim())
    return stdout
  }
  let ca: string | undefined
  try {
    ca = btoa(openApi({ kubeconfig: path }, env).caCertificate ?? '')
    const machines = await flotilla('get', 'machines.flotilla.dev', '-o', 'json')
    const versions = [...machines.matchAll(/"agentVersion": "([^"]+)"/g)].map(([, version]) => version)
    return { ca, version: versions.toSorted(compareReleases).at(-1), flotilla }
  } catch (cause) {
    const server = hosts.find((host) => host.admin && isSameFleet(host.ca, ca))
    if (server) return fleetOfServer(server)
    const next = 'List one of its servers too, or pass --kubeconfig with a new file name to create a fleet.'
    throw new Error(`cannot add hosts to the fleet in ${path}:\n${(cause as Error).message}\n${next}`, { cause })
  }
}

/** Resolves with etcd's conditions, or rejects if it stays unhealthy. A busy member may miss a single probe. */
export async function waitForMembers(fleet: Fleet, signal: AbortSignal): Promise<string> {
  for (let attempt = 1; ; attempt++) {
    const isLast = attempt === STATUS_ATTEMPTS
    const status = await fleet.flotilla('cluster', 'status').catch((cause: Error) => {
      if (isLast)
        throw new Error(`the servers are unhealthy: run "flotilla cluster status"\n${cause.message}`, { cause })
    })
    const [conditions = ''] = (status ?? '').split('\n\n')
    if (isLast || /\b(\d+) of \1 members/.test(conditions)) return conditions
    await delay(STATUS_INTERVAL_MS, undefined, { signal })
  }
}

/** Copies a server's admin kubeconfig. Its advertised address may be private, so the one from ssh is tried first. */
export async function fetchKubeconfig(server: Host, path: string, context: SshContext): Promise<void> {
  if (existsSync(path)) return // this command runs on the server
  const text = (await server.run(`cat ${ADMIN_KUBECONFIG}`)).replace(
    /^ +server: .*/m,
    '$&\n    tls-server-name: flotilla',
  )
  const name = /^hostname (.+)$/m.exec(await runSshOption(context, '-G', server.target))?.[1] ?? server.address
  context.note(`writing the administrator's kubeconfig to ${path}`)
  for (const content of [text.replace(/(?<=https:\/\/).*(?=:\d)/, isIPv6(name) ? `[${name}]` : name), text]) {
    await writeDurable(path, content, 0o600)
    const api = openApi({ kubeconfig: path }, context.env)
    const response = await api.request('GET', '/version', { signal: context.signal }).catch(() => undefined)
    await api.close()
    if (response) return
  }
  context.note(`warning: the server in ${path} is not reachable from here: open its port, or forward it with ssh -L`)
}
