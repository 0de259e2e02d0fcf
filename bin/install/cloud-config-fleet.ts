/** Maps the etcd, fleet, flannel and locksmith sections of a cloud-config to joining, labels and fleet-wide objects. */

import { existsSync, readFileSync } from 'node:fs'
import { networkInterfaces } from 'node:os'
import { join as joinPath } from 'node:path'
import { waitFor } from '../../lib/async/wait-for.ts'
import { isBootstrapUrl, parseBootstrapUrl, plainDiscoveryRefusal } from '../../lib/domain/join/bootstrap-url.ts'
import { isJoinUrl, type JoinCredentials, parseJoinCredentials } from '../../lib/domain/join/credentials.ts'
import { runOrThrow } from '../../lib/os/command.ts'
import { CONFIG_DIR } from '../../lib/os/installation.ts'
import { INITIALIZED_RECORD } from '../../lib/os/server-service.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import { type DaemonSettings, rebootLabels } from '../../node-agent/cloud-config/daemon-settings.ts'
import { systemctl } from '../../node-agent/cloud-config/unit-commands.ts'
import { type Api, openApi } from '../cli/client/api.ts'
import { loadKubeconfig } from '../cli/client/kubeconfig.ts'
import type { CommandContext } from '../cli/client/session.ts'
import { join } from '../daemons/join/join.ts'
import { machineNameFor, machineNameOfHost } from '../daemons/machine-name.ts'
import { chooseOwnAddress } from './bootstrap/host.ts'
import { BootstrapFailedError, startBootstrap, waitForBootstrap } from './bootstrap/service.ts'
import { createFleetDefaults, warnAboutFleetDefaults } from './cloud-config-defaults.ts'
import { type InstallContext, installAgent, installServer, writeSettings } from './install.ts'
import { labelMachine } from './machine-setup.ts'

/** The machine is configured, but the fleet was unreachable or rejected it. */
export class FleetUnavailableError extends Error {}

/** The kubeconfigs of a server and of a joined machine. */
const ADMINISTRATOR = '/var/lib/flotilla/kubeconfig'
const MEMBER = joinPath(CONFIG_DIR, 'kubeconfig')
const AGENT = 'flotilla-agent.service'
const IS_IDLE = '! systemctl --quiet is-active "flotilla-exec-*"'
/** Restarting the agent at once would end the session that runs this command. */
const RESTART_WHEN_IDLE = `until ${IS_IDLE} && sleep 3 && ${IS_IDLE}; do sleep 1; done; systemctl try-restart ${AGENT}`
const SERVER_TIMEOUT_MS = 60_000

/** Checks the syntax of a join or bootstrap URL. Returns the problem, if any. */
export function validateDiscoveryUrl(url: string): string | undefined {
  const isBootstrap = isBootstrapUrl(url)
  if (!isBootstrap && !isJoinUrl(url)) return plainDiscoveryRefusal(url)
  try {
    if (isBootstrap) parseBootstrapUrl(url)
    else parseJoinCredentials({ server: url })
    return undefined
  } catch (error) {
    const { message } = error as Error
    return isBootstrap ? message : `${message}: use the URL that "flotilla token create --url" prints`
  }
}

export interface FleetContext extends CommandContext {
  /** How long to wait for the other hosts of a bootstrap URL. */
  readonly timeoutMs: number
}

/** Idempotent. Rejects with `FleetUnavailableError` if a required server request fails. */
export async function applyFleetSettings(parts: DaemonSettings, session: FleetContext): Promise<void> {
  try {
    await joinFleet(parts, session)
    if (await hasServer(session.signal)) await withApi(ADMINISTRATOR, (api) => createFleetDefaults(api, parts, session))
    else warnAboutFleetDefaults(parts, session)
    const labels = { ...parts.labels, ...(parts.reboots && rebootLabels(parts.reboots)) }
    if (existsSync(MEMBER)) await labelMachine(labels, session)
    else if (Object.keys(labels).length > 0)
      await session.print(
        'labels not applied because this host has not joined a fleet: apply this file again after joining',
      )
  } catch (cause) {
    if (session.signal.aborted || cause instanceof BootstrapFailedError) throw cause
    throw new FleetUnavailableError((cause as Error).message, { cause })
  }
}

export const hasAgent = (): Promise<boolean> => isRunning(AGENT)

/** Includes a service whose start is queued, as during boot. */
async function isRunning(service: string): Promise<boolean> {
  const shown = await systemctl('show', '--property', 'ActiveState,Job', service)
  return /^(ActiveState=(active|activating)|Job=\d+)$/m.test(shown)
}

/** Whether this host runs a server. Waits for one that is starting. */
async function hasServer(signal: AbortSignal): Promise<boolean> {
  if (!(await isRunning('flotilla-server.service'))) return false
  const what = 'the server of this host'
  await waitFor(() => existsSync(ADMINISTRATOR) || undefined, {
    timeoutMs: scaledTimeout(SERVER_TIMEOUT_MS),
    what,
    signal,
  })
  return true
}

async function joinFleet(parts: DaemonSettings, session: FleetContext): Promise<void> {
  const { discovery, name, interface: named } = parts
  const address = parts.address ?? (named === undefined ? undefined : addressOf(named))
  await configureAgent({ ...parts.agent, ...(address !== undefined && { FLOTILLA_ADDRESS: address }) }, session)
  if (discovery === undefined) return
  if (isBootstrapUrl(discovery)) {
    await startBootstrap({ url: discovery, name: name && machineNameOfHost(name), address }, session)
    if (await waitForBootstrap(discovery, session, session.timeoutMs)) return
    throw new Error(
      'the fleet has not formed yet: flotilla-bootstrap.service keeps waiting for the other hosts, and the file must be applied again afterward',
    )
  }
  const invitation = parseJoinCredentials({ server: discovery })
  if (invitation.asServer) return joinAsServer(invitation, { name, address }, session)
  // A member keeps its name even if the host was renamed; a new name would require joining again.
  const present = existsSync(MEMBER) ? machineNameFor(loadKubeconfig(MEMBER)) : undefined
  const quiet = { ...session, print: reportOnlyChanges(session) }
  await installAgent(new Map(), quiet, { invitation, name: present ?? (name && machineNameOfHost(name)) })
}

/** Restarts a running agent if its settings changed. Units and pods keep running. */
async function configureAgent(settings: Record<string, string>, { print, note }: CommandContext): Promise<void> {
  if (!(await writeSettings('agent', new Map(Object.entries(settings))))) return
  const file = joinPath(CONFIG_DIR, 'agent.env')
  await print(`${file}: set ${Object.keys(settings).join(', ')}`)
  if (!(await hasAgent())) return
  if (!(await systemctl('show', '--property', 'EnvironmentFiles', AGENT)).includes(file))
    return note(`warning: ${AGENT} ignores these settings: add EnvironmentFile=${file} to it`)
  if (readFileSync('/proc/self/cgroup', 'utf8').includes('/flotilla-exec-')) {
    await runOrThrow('systemd-run', ['--collect', '--quiet', '/bin/sh', '-c', RESTART_WHEN_IDLE])
    return note(`${AGENT}: restarts with these settings when no "flotilla exec" session is open`)
  }
  await systemctl('restart', AGENT)
  await print(`${AGENT}: restarted`)
}

/** Runs only once: the admission credentials expire after an hour. */
async function joinAsServer(
  invitation: JoinCredentials,
  { name, address }: { readonly name: string | undefined; readonly address: string | undefined },
  session: InstallContext,
): Promise<void> {
  if (existsSync(ADMINISTRATOR) || existsSync(INITIALIZED_RECORD)) return
  const { kubeconfig } = await join(invitation, { name, configDir: CONFIG_DIR }, session.print, session.signal)
  const settings = new Map(Object.entries({ FLOTILLA_STORE: 'etcd', FLOTILLA_JOIN: kubeconfig }))
  // The server uses the machine's network, unless that address is behind NAT.
  if (address !== undefined && chooseOwnAddress([address]) === address) settings.set('FLOTILLA_ADVERTISE_HOST', address)
  await installServer(settings, session)
}

/** Suppresses the output of an installation that changed nothing. */
function reportOnlyChanges({ print }: InstallContext): InstallContext['print'] {
  let hasChanged = false
  return async (text, kind) => {
    if (kind === 'service-unchanged') return
    hasChanged ||= kind !== 'ready'
    if (hasChanged) await print(text)
  }
}

function addressOf(name: string): string {
  const found = networkInterfaces()[name]?.find(({ internal }) => !internal)
  if (found === undefined) throw new Error(`the interface ${name} has no address on this host`)
  return found.address
}

async function withApi<T>(kubeconfig: string, work: (api: Api) => Promise<T>): Promise<T> {
  const api = openApi({ kubeconfig }, {})
  return work(api).finally(() => api.close())
}
