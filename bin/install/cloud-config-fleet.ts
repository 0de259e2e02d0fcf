/** Maps the etcd, fleet, flannel and locksmith sections of a cloud-config to joining, labels and fleet-wide objects. */
import { existsSync } from 'node:fs'
import { networkInterfaces } from 'node:os'
import { join as joinPath } from 'node:path'
import { Machine } from '../../crds/machine/machine.ts'
import { UpdatePolicy } from '../../crds/update-policy/update-policy.ts'
import { isApiError } from '../../lib/client/api-error.ts'
import { collectionPath, objectPath } from '../../lib/client/client.ts'
import { run, waitFor } from '../../lib/os/command.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import {
  type DaemonSettings,
  type RebootSettings,
  rebootLabels,
} from '../../node-agent/cloud-config/daemon-settings.ts'
import { type Api, openApi } from '../cli/client/api.ts'
import { loadKubeconfig } from '../cli/client/kubeconfig.ts'
import { CONFIG_DIR } from '../daemons/flags.ts'
import { machineNameFor, machineNameOfHost } from '../daemons/machine-name.ts'
import { type InstallContext, installAgent, installServer } from './install.ts'
import { join } from './join.ts'
import { isJoinUrl, type JoinCredentials, parseJoinCredentials } from './join-credentials.ts'

/** The machine is configured, but the fleet was unreachable or rejected it. */
export class FleetUnavailableError extends Error {}

/** The kubeconfigs of a server and of a joined machine. */
const ADMINISTRATOR = '/var/lib/flotilla/kubeconfig'
const MEMBER = joinPath(CONFIG_DIR, 'kubeconfig')
const SERVER_TIMEOUT_MS = 60_000

/** Checks the syntax of a join URL. Returns the problem, if any. */
export function validateDiscoveryUrl(url: string): string | undefined {
  const make = 'use the URL that "flotilla token create --url" prints'
  if (!isJoinUrl(url)) return `a machine cannot join a fleet with this discovery URL: ${make}`
  try {
    parseJoinCredentials({ server: url })
    return undefined
  } catch (error) {
    return `${(error as Error).message}: ${make}`
  }
}

/** Idempotent. Rejects with `FleetUnavailableError` if a required server request fails. */
export async function applyFleetSettings(parts: DaemonSettings, session: InstallContext): Promise<void> {
  try {
    await joinFleet(parts, session)
    const isServers = await hasServer(session.signal)
    if (isServers) await createFleetDefaults(parts, session)
    const labels = { ...parts.labels, ...(parts.reboots && !isServers ? rebootLabels(parts.reboots) : {}) }
    if (existsSync(MEMBER)) await labelMachine(labels, session)
    else if (Object.keys(labels).length > 0)
      await session.say(
        'labels not applied because this host has not joined a fleet: apply this file again after joining',
      )
  } catch (cause) {
    if (session.signal.aborted) throw cause
    throw new FleetUnavailableError((cause as Error).message, { cause })
  }
}

/** Whether this host runs a server. Waits for one that is starting. */
async function hasServer(signal: AbortSignal): Promise<boolean> {
  const { stdout } = await run('systemctl', ['is-active', 'flotilla-server.service'], { signal })
  if (!/^(?:active|activating)$/m.test(stdout)) return false
  const what = 'the server of this host'
  await waitFor(() => existsSync(ADMINISTRATOR) || undefined, {
    timeoutMs: scaledTimeout(SERVER_TIMEOUT_MS),
    what,
    signal,
  })
  return true
}

async function joinFleet(
  { discovery, name, address, interface: named }: DaemonSettings,
  session: InstallContext,
): Promise<void> {
  const own = address ?? (named === undefined ? undefined : addressOf(named))
  const settings = new Map(own === undefined ? [] : [['FLOTILLA_ADDRESS', own]])
  const invitation = discovery === undefined ? undefined : parseJoinCredentials({ server: discovery })
  if (invitation?.asServer) return joinAsServer(invitation, name, session)
  if (invitation === undefined && (settings.size === 0 || !existsSync(MEMBER))) return
  // A member keeps its name even if the host was renamed; a new name would require joining again.
  const present = existsSync(MEMBER) ? machineNameFor(loadKubeconfig(MEMBER)) : undefined
  const quiet = { ...session, say: reportOnlyChanges(session) }
  const fleet = invitation && { invitation, name: present ?? (name && machineNameOfHost(name)) }
  await installAgent(settings, quiet, fleet)
}

/** Runs only once: the admission credentials expire after an hour. */
async function joinAsServer(
  invitation: JoinCredentials,
  name: string | undefined,
  session: InstallContext,
): Promise<void> {
  if (existsSync(ADMINISTRATOR)) return
  const { kubeconfig } = await join(invitation, { name, configDir: CONFIG_DIR }, session.say, session.signal)
  await installServer(new Map(Object.entries({ FLOTILLA_STORE: 'etcd', FLOTILLA_JOIN: kubeconfig })), session)
}

/** Suppresses the output of an installation that changed nothing. */
function reportOnlyChanges({ say }: InstallContext): InstallContext['say'] {
  let hasChanged = false
  return async (text) => {
    if (text.endsWith(': already running')) return
    hasChanged ||= !text.startsWith('ready: ')
    if (hasChanged) await say(text)
  }
}

function addressOf(name: string): string {
  const found = networkInterfaces()[name]?.find(({ internal }) => !internal)
  if (found === undefined) throw new Error(`the interface ${name} has no address on this host`)
  return found.address
}

async function labelMachine(labels: Readonly<Record<string, string>>, { say, signal }: InstallContext): Promise<void> {
  if (Object.keys(labels).length === 0) return
  await withApi(MEMBER, async (api) => {
    const path = objectPath(Machine, machineNameFor(loadKubeconfig(MEMBER)))
    const { metadata } = (await api.request('GET', path, { signal })).value as Machine
    const missing = Object.entries(labels).filter(([key, value]) => metadata.labels?.[key] !== value)
    if (missing.length === 0) return
    const body = { metadata: { labels: Object.fromEntries(missing) } }
    await api.request('PATCH', path, { body, contentType: 'application/merge-patch+json', signal })
    await say(`labels of this machine: ${missing.map(([key, value]) => `${key}=${value}`).join(', ')}`)
  })
}

async function withApi<T>(kubeconfig: string, work: (api: Api) => Promise<T>): Promise<T> {
  const api = openApi({ kubeconfig }, {})
  return work(api).finally(() => api.close())
}

/** Creates missing fleet-wide objects and never overwrites existing ones. */
async function createFleetDefaults(
  { reboots, network }: DaemonSettings,
  { say, signal }: InstallContext,
): Promise<void> {
  if (!reboots && !network) return
  await withApi(ADMINISTRATOR, async (api) => {
    if (reboots && (await createDefaultPolicy(api, reboots, signal)))
      await say('updatepolicy/default: created for all machines')
    if (network && (await createNetworkConfig(api, network, signal))) await say('fleet network: created')
  })
}

async function createDefaultPolicy(
  api: Api,
  { strategy, window }: RebootSettings,
  signal: AbortSignal,
): Promise<boolean> {
  const path = collectionPath(UpdatePolicy)
  const { items } = (await api.request('GET', path, { signal })).value as { items: readonly unknown[] }
  if (items.length > 0) return false
  const spec = { ...(strategy && { strategy }), ...(window && { windows: [window] }) }
  const body = { apiVersion: UpdatePolicy.apiVersion, kind: UpdatePolicy.kind, metadata: { name: 'default' }, spec }
  await api.request('POST', path, { body, signal })
  return true
}

/** Writes through the etcd v2 API, which understands flannel's configuration format. */
async function createNetworkConfig(api: Api, value: string, signal: AbortSignal): Promise<boolean> {
  try {
    await api.request('PUT', '/v2/keys/coreos.com/network/config', { query: { value, prevExist: 'false' }, signal })
    return true
  } catch (error) {
    if (isApiError(error, 412)) return false
    throw error
  }
}
