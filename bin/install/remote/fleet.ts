/** Access to the fleet that hosts are added to: with the local kubeconfig, or through SSH to one of its servers. */
import { existsSync } from 'node:fs'
import * as z from 'zod'
import { limiter } from '../../../lib/async/limiter.ts'
import { TOKEN_NAMESPACE } from '../../../lib/domain/access/bootstrap-token.ts'
import { requirePermissions } from '../../../lib/domain/operations/client/permissions.ts'
import { MEMBERS_PATH } from '../../../lib/domain/server-api/control-plane.ts'
import { run } from '../../../lib/os/command.ts'
import { shellCommand } from '../../../lib/os/shell-quoting.ts'
import { hasCommonCa } from '../../../lib/pki/certificates.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { openApi } from '../../cli/client/api.ts'
import { ADMIN_KUBECONFIG, type Host } from './host.ts'
import { fetchKubeconfig } from './kubeconfig.ts'
import { compareReleases } from './packages.ts'
import type { SshContext } from './ssh.ts'

/** Runs a flotilla command as the fleet's administrator. Resolves with stdout, and rejects if the command fails. */
export type RunFlotilla = (...args: string[]) => Promise<string>

export interface Fleet {
  /** The CA bundle in Base64. */
  readonly ca: string | undefined
  /** The version that new hosts must get. */
  readonly version: string | undefined
  readonly flotilla: RunFlotilla
}

const MachineList = z.object({
  items: z.array(z.object({ status: z.object({ agentVersion: z.string().optional() }).optional() })),
})

type FleetContext = SshContext & { readonly serverCount: number; readonly dryRun?: true | undefined }

const LIST_MACHINES = ['get', 'machines.flotilla.dev', '-o', 'json']
const LOCAL_COMMAND_TIMEOUT_MS = 120_000

/**
 * Resolves with undefined only if neither the kubeconfig nor a host shows that a fleet exists. A missing kubeconfig is
 * copied from a server among `hosts`.
 */
export async function findFleet(
  kubeconfig: string,
  hosts: readonly Host[],
  context: FleetContext,
): Promise<Fleet | undefined> {
  if (existsSync(kubeconfig)) return openWithKubeconfig(kubeconfig, hosts, context)
  const server = hosts.find((host) => host.hasAdminKubeconfig)
  if (server) {
    await fetchKubeconfig(server, kubeconfig, context)
    return openThroughServer(server)
  }
  const member = hosts.find((host) => host.ca !== undefined)
  if (member) throw new Error(`${member.target} belongs to a fleet: pass its --kubeconfig, or list a server of it`)
  return undefined
}

export function openThroughServer(server: Host): Fleet {
  const oneAtATime = limiter(1) // sshd limits the sessions of a connection
  const flotilla: RunFlotilla = (...args) =>
    oneAtATime(() => server.run(shellCommand(['flotilla', '--kubeconfig', ADMIN_KUBECONFIG, ...args])))
  return { ca: server.ca, version: server.version, flotilla }
}

/** During a CA rotation, two bundles of one fleet may have only one certificate in common. */
export function isSameFleet(ca: string | undefined, otherCa: string | undefined): boolean {
  return hasCommonCa(decodeBundle(ca), decodeBundle(otherCa))
}

function decodeBundle(base64 = ''): string {
  return Buffer.from(base64, 'base64').toString()
}

/** Falls back to a server among `hosts`. Rejects, without a write, if the kubeconfig is for another kind of cluster. */
async function openWithKubeconfig(path: string, hosts: readonly Host[], context: FleetContext): Promise<Fleet> {
  const flotilla: RunFlotilla = (...args) => runThisProgram(['--kubeconfig', path, ...args], context)
  let ca: string | undefined
  try {
    ca = btoa(openApi({ kubeconfig: path }, context.env).caCertificate ?? '')
    const version = await readNewestAgentVersion(flotilla)
    const hasNewHost = hosts.some((host) => !isSameFleet(host.ca, ca))
    const needsToken = !context.dryRun && (hasNewHost || context.serverCount > 0)
    if (needsToken) await requireJoinPermissions(path, context)
    return { ca, version, flotilla }
  } catch (cause) {
    const servers = hosts.filter((host) => host.hasAdminKubeconfig && isSameFleet(host.ca, ca))
    const fleets = servers.map(openThroughServer)
    const reachable = await findReachable(fleets)
    if (reachable) return reachable
    // A server that is down can still be diagnosed, but its errors would hide that of the kubeconfig.
    if (fleets[0]) {
      context.note(`warning: neither a listed server nor ${path} reaches the fleet:\n${errorMessage(cause)}`)
      return fleets[0]
    }
    const next = 'List one of its servers too, or pass --kubeconfig with a new file name to create a fleet.'
    throw new Error(`cannot add hosts to the fleet in ${path}:\n${errorMessage(cause)}\n${next}`, { cause })
  }
}

async function findReachable(fleets: readonly Fleet[]): Promise<Fleet | undefined> {
  for (const fleet of fleets) {
    if (await isReachable(fleet)) return fleet
  }
  return undefined
}

async function isReachable({ flotilla }: Fleet): Promise<boolean> {
  try {
    await flotilla(...LIST_MACHINES)
    return true
  } catch {
    return false
  }
}

/** The join token is created only after the package has been installed on the hosts. */
async function requireJoinPermissions(kubeconfig: string, { env, signal, serverCount }: FleetContext): Promise<void> {
  const token = { verb: 'create', resource: 'secrets', namespace: TOKEN_NAMESPACE }
  const members = serverCount > 0 ? [{ verb: 'get', path: MEMBERS_PATH }] : []
  const api = openApi({ kubeconfig }, env)
  try {
    await requirePermissions({ api, signal }, [token, ...members])
  } finally {
    await api.close()
  }
}

async function runThisProgram(args: readonly string[], { env, signal }: SshContext): Promise<string> {
  const entryPoint = process.argv[1] ?? ''
  const options = { env, signal, cwd: '.', timeoutMs: LOCAL_COMMAND_TIMEOUT_MS }
  const { code, stdout, stderr } = await run(process.execPath, [...process.execArgv, entryPoint, ...args], options)
  if (code !== 0) throw new Error(stderr.trim() || stdout.trim())
  return stdout
}

async function readNewestAgentVersion(flotilla: RunFlotilla): Promise<string | undefined> {
  const output = await flotilla(...LIST_MACHINES)
  const { items } = MachineList.parse(JSON.parse(output))
  const versions = items.flatMap(({ status }) => status?.agentVersion || [])
  return versions.toSorted(compareReleases).at(-1)
}
