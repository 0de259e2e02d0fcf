/**
 * `flotilla install`: manages Flotilla's systemd services. Unit files come from bin/install/files,
 * unless a package provides them.
 */

import { existsSync } from 'node:fs'
import { mkdir, readFile, realpath, rm } from 'node:fs/promises'
import { join as joinPath } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { readMemberFile } from '../../api-server/managed-etcd/member.ts'
import { waitFor } from '../../lib/async/wait-for.ts'
import { MACHINES } from '../../lib/client/resources.ts'
import { serverOf } from '../../lib/client/server-addresses.ts'
import type { JoinCredentials } from '../../lib/domain/join/credentials.ts'
import { isMachineReady } from '../../lib/domain/machines/state.ts'
import { callRoute, readObject } from '../../lib/domain/operations/client/objects.ts'
import { VERSION } from '../../lib/domain/operations/client/routes.ts'
import { run } from '../../lib/os/command.ts'
import { writeDurable } from '../../lib/os/durable-file.ts'
import { findExternalAddress, findSourceAddress } from '../../lib/os/external-address.ts'
import { readTextIfExists } from '../../lib/os/files.ts'
import { syncSystemDirectories } from '../../lib/os/host-flush.ts'
import { CONFIG_DIR, DATA_DIR, savedSetting, shippedFiles } from '../../lib/os/installation.ts'
import { JOIN_REQUEST_FILE } from '../../lib/os/server-service.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import { openApi, openPinnedApi } from '../cli/client/api.ts'
import { loadKubeconfig } from '../cli/client/kubeconfig.ts'
import { describeBackups } from '../daemons/backup-flags.ts'
import { LEASE_SETTING } from '../daemons/flags.ts'
import { join } from '../daemons/join/join.ts'
import { machineNameFor } from '../daemons/machine-name.ts'
import { installedSchedule, prepareBackups } from './backups.ts'
import { withFleetLease } from './fleet-lease.ts'
import type { Labels } from './labels.ts'
import { applySecureDefaults, labelMachine } from './machine-setup.ts'

/** Option values by environment variable name (FLOTILLA_*). */
export type Settings = ReadonlyMap<string, string>

/** Lets a caller filter the output. `ready` and `next` are the closing lines of a command. */
export type LineKind = 'service-changed' | 'service-unchanged' | 'ready' | 'next'

export interface InstallContext {
  readonly print: (text: string, kind?: LineKind) => Promise<void>
  readonly signal: AbortSignal
}

type Component = 'server' | 'controllers' | 'agent' | 'names' | 'cloud-config' | 'bootstrap'

const KUBECONFIG = joinPath(CONFIG_DIR, 'kubeconfig')
const PACKAGED_UNITS = '/usr/lib/systemd/system'
const LOCAL_UNITS = '/etc/systemd/system'
/** Marks the unit files that we wrote. Any other file belongs to the administrator. */
const GENERATED_HEADER = /^# Settings: .* This file is replaced by upgrades\.$/m
const SYSTEMD_TOOL_OPTIONS = { timeoutMs: 120_000, env: process.env, isForeground: true }
/** Generous, because a managed etcd starts slowly on a busy host. A failed service is detected without waiting. */
const READY_TIMEOUT_MS = 180_000
const POLL_MS = 50
/** Each query spawns a process. */
const SYSTEMD_POLL_INTERVAL_MS = 500
const PRIVATE = 0o600
/** Mutually exclusive, and only for etcd. */
export const BOOTSTRAP_SETTINGS = ['FLOTILLA_CLUSTER_INIT', 'FLOTILLA_JOIN', 'FLOTILLA_DISCOVERY']

interface LeaseChoice {
  /** The user has chosen the lease, even if the settings omit it because it is the default. */
  readonly hasOwnLease?: boolean
}

/** Enables and starts the API server and the controllers. */
export async function installServer(
  given: Settings,
  { print, signal }: InstallContext,
  { hasOwnLease = false }: LeaseChoice = {},
): Promise<void> {
  requireHost()
  const saved = (await readTextIfExists(settingsOf('server'))) ?? ''
  const settings = hasOwnLease ? given : await withLeaseOfJoinedFleet(given, saved, { print, signal })
  const files = [...settings].flatMap(([name, value]) => (name === 'FLOTILLA_BACKUP_DIR' ? [] : value))
  const hidden = files.find((value) => /^\/(?:home|root|tmp|var\/tmp)\//.test(value))
  if (hidden !== undefined)
    throw new Error(`the service cannot access home or temporary directories: move ${hidden} to ${CONFIG_DIR}`)
  if (settings.get('FLOTILLA_STORE') === 'etcd' && existsSync(joinPath(DATA_DIR, 'store')))
    throw new Error(
      `this server's data is in its embedded store: stop it, migrate with "flotilla backup FILE --data-dir ${DATA_DIR}" and "flotilla restore FILE --data-dir ${DATA_DIR} --store etcd --cluster-init", then run this again`,
    )
  const kubeconfig = joinPath(DATA_DIR, 'kubeconfig')
  const forControllers = joinPath(DATA_DIR, 'controllers.kubeconfig')
  const backups = installedSchedule(saved, settings, DATA_DIR)
  const hasNewSandbox = await prepareBackups(backups, DATA_DIR)
  if (hasNewSandbox) await systemctl('daemon-reload')
  const [previousAddress, wasInUse] = await Promise.all([memberAddress(), isServiceInUse('server')])
  if (settings.has('FLOTILLA_JOIN') || settings.has('FLOTILLA_DISCOVERY')) await requestJoin()
  if (settings.get('FLOTILLA_STORE') === 'embedded' || BOOTSTRAP_SETTINGS.some((name) => settings.has(name)))
    for (const name of BOOTSTRAP_SETTINGS) if (!settings.has(name)) await removeSetting('server', name)
  await install('server', { settings, isOutdated: hasNewSandbox || !existsSync(forControllers) }, print)
  await waitUntilReady('server', signal, async () => {
    const api = openPinnedApi({ kubeconfig }, {})
    await callRoute(api, VERSION, { signal }).finally(() => api.close())
    return existsSync(forControllers)
  }).catch(async (error: unknown) => {
    if (error instanceof StartFailedError) await revertServer(saved, wasInUse, print)
    throw error
  })
  await rm(joinPath(DATA_DIR, JOIN_REQUEST_FILE), { force: true })
  await moveMachine(previousAddress, await memberAddress(), print)
  const lease = new Map([...settings].filter(([name]) => name === LEASE_SETTING))
  await install('controllers', { settings: lease }, print)
  if (backups) await print(describeBackups(backups, DATA_DIR))
  await print(`ready: kubeconfig ${kubeconfig}`, 'ready')
  await print('next: run "flotilla token create" to get the command that joins a machine to this fleet', 'next')
}

async function withLeaseOfJoinedFleet(settings: Settings, saved: string, context: InstallContext): Promise<Settings> {
  const kubeconfig = settings.get('FLOTILLA_JOIN')
  if (kubeconfig === undefined || !existsSync(kubeconfig) || (await isServiceInUse('server'))) return settings
  return (await hasCustomUnitFile('server')) ? settings : withFleetLease(settings, { kubeconfig, saved }, context)
}

async function requestJoin(): Promise<void> {
  await mkdir(DATA_DIR, { recursive: true, mode: 0o700 })
  await writeDurable(joinPath(DATA_DIR, JOIN_REQUEST_FILE), '', PRIVATE)
}

/** Settings that failed would otherwise be merged into the corrected command's. */
async function revertServer(saved: string, wasInUse: boolean, print: InstallContext['print']): Promise<void> {
  await (saved === '' ? rm(settingsOf('server'), { force: true }) : writeDurable(settingsOf('server'), saved, PRIVATE))
  await prepareBackups(installedSchedule(saved, new Map(), DATA_DIR), DATA_DIR).catch(() => undefined)
  await systemctl('daemon-reload')
  if (!wasInUse) return
  await systemctl('enable', '--now', serviceOf('server'))
  await print(`${serviceOf('server')}: restarted with its previous settings`)
}

/** The local address of the managed etcd. The server reports a damaged member file. */
async function memberAddress(): Promise<string | undefined> {
  const member = await readMemberFile(DATA_DIR).catch(() => undefined)
  return member?.peerListen.replace(/:\d+$/, '').replace(/^\[(.*)\]$/, '$1')
}

/** Lets the machine on a server's host follow the server to its new address. */
async function moveMachine(
  from: string | undefined,
  to: string | undefined,
  print: InstallContext['print'],
): Promise<void> {
  if (from === undefined || to === undefined || from === to) return
  if ((await property('agent', 'ActiveState')) !== 'active') return
  const settings = new Map((await savedMachineAddress()) === from ? [['FLOTILLA_ADDRESS', to]] : [])
  await install('agent', { settings, isOutdated: true }, print)
}

const savedMachineAddress = async () =>
  savedSetting((await readTextIfExists(settingsOf('agent'))) ?? '', 'FLOTILLA_ADDRESS')

async function isNewAgent(): Promise<boolean> {
  return !existsSync(joinPath(DATA_DIR, 'agent')) && !(await hasCustomUnitFile('agent'))
}

/** A new machine with several interfaces uses the one through which it reaches the server, as etcd does. */
async function withMachineAddress(settings: Settings): Promise<Settings> {
  if (!(await isNewAgent()) || (await savedMachineAddress()) !== undefined) return settings
  const address = await findSourceAddress(serverOf(loadKubeconfig(KUBECONFIG)).host)
  if (address === undefined || address === findExternalAddress()) return settings
  return new Map([['FLOTILLA_ADDRESS', address], ...settings])
}

interface Membership extends LeaseChoice {
  readonly invitation?: JoinCredentials
  /** The name to join with. */
  readonly name?: string | undefined
  readonly labels?: Labels | undefined
}

/** Enables and starts the agent. With an invitation, joins that fleet first. */
export async function installAgent(
  given: Settings,
  { print, signal }: InstallContext,
  { invitation, name: joinName, labels = {}, hasOwnLease = false }: Membership = {},
): Promise<void> {
  requireHost()
  const joined = invitation && (await join(invitation, { name: joinName, configDir: CONFIG_DIR }, print, signal))
  if (!existsSync(KUBECONFIG))
    throw new Error(
      'this host has not joined a fleet: run "flotilla token create" on a server, run the printed command here, then retry',
    )
  const isJoining = joined?.hasChanged ? !(await hasCustomUnitFile('agent')) : await isNewAgent()
  const service = { kubeconfig: KUBECONFIG, saved: (await readTextIfExists(settingsOf('agent'))) ?? '' }
  const settings = isJoining && !hasOwnLease ? await withFleetLease(given, service, { print, signal }) : given
  await labelMachine(labels, { print, signal })
  if (joined?.hasChanged) await applySecureDefaults({ print, signal })
  // Only installed here; the agent starts the DNS service on demand.
  if (!(await hasCustomUnitFile('names')) && (await writeUnit('names'))) await systemctl('daemon-reload')
  await install(
    'agent',
    { settings: await withMachineAddress(settings), isOutdated: joined?.hasChanged === true },
    print,
  )
  if (await hasCustomUnitFile('agent')) return // a custom unit may use any machine name
  const chosen = /^FLOTILLA_NAME="?([^"\n]+)/m.exec((await readTextIfExists(settingsOf('agent'))) ?? '')?.[1]
  const name = chosen ?? machineNameFor(loadKubeconfig(KUBECONFIG))
  const api = openApi({ kubeconfig: KUBECONFIG }, {})
  await waitUntilReady('agent', signal, async () => {
    const machine = await readObject(api, MACHINES, name, { signal })
    return isMachineReady(machine)
  }).finally(() => api.close())
  await print(`ready: this host is machine ${name}`, 'ready')
}

/** Enables the service that applies the cloud-config at every boot. */
export async function installCloudConfig({ print }: Pick<InstallContext, 'print'>): Promise<void> {
  requireHost()
  if (!(await hasCustomUnitFile('cloud-config')) && (await writeUnit('cloud-config'))) await systemctl('daemon-reload')
  await systemctl('enable', serviceOf('cloud-config'))
  await print(
    'flotilla-cloud-config.service: runs at each boot; to apply now, run "flotilla cloud-config apply --boot"',
  )
}

/** Enables and starts the service that forms a fleet from a bootstrap URL. */
export async function installBootstrap(settings: Settings, { print }: Pick<InstallContext, 'print'>): Promise<void> {
  requireHost()
  await install('bootstrap', { settings }, print)
}

/** Stops and disables all services, and deletes the unit files that `install` wrote. */
export async function removeServices(print: InstallContext['print']): Promise<void> {
  for (const part of ['cloud-config', 'bootstrap', 'agent', 'names', 'controllers', 'server'] as const) {
    if ((await fragmentOf(part)) === '') continue
    await systemctl('disable', '--now', serviceOf(part))
    if (!(await hasCustomUnitFile(part))) await rm(unitPath(part), { force: true })
    await print(`${serviceOf(part)}: stopped`)
  }
  await systemctl('reset-failed', 'flotilla-*')
}

/** Whether the service runs, or starts at the next boot. */
export async function isServiceInUse(part: Component): Promise<boolean> {
  return (await property(part, 'UnitFileState')) === 'enabled' || (await property(part, 'ActiveState')) === 'active'
}

/** Whether the current user can install services on this host. */
export function canInstallServices(): boolean {
  return process.getuid?.() === 0 && existsSync('/run/systemd/system')
}

export function requireHost(): void {
  if (process.getuid?.() !== 0) throw new Error('managing system services requires root: run this with sudo')
  if (!existsSync('/run/systemd/system'))
    throw new Error('this host does not run systemd: start the components manually, see "flotilla server --help"')
}

const serviceOf = (part: Component) => `flotilla-${part}.service`

interface InstallOptions {
  readonly settings?: Settings
  /** Forces a restart, for example to load new credentials. */
  readonly isOutdated?: boolean
}

/** Idempotent: a service that already runs with these settings is left alone. */
async function install(
  part: Component,
  { settings = new Map(), isOutdated = false }: InstallOptions,
  print: InstallContext['print'],
): Promise<void> {
  const service = serviceOf(part)
  const isCustom = await hasCustomUnitFile(part)
  if (isCustom && settings.size > 0)
    throw new Error(
      `${unitPath(part)} was not written by this release and ignores settings: delete it and run this again, or add the settings to it`,
    )
  const hasNewUnit = !isCustom && (await writeUnit(part))
  const hasNewSettings = await writeSettings(part, settings)
  if (hasNewUnit) await systemctl('daemon-reload')
  const isActive = (await property(part, 'ActiveState')) === 'active'
  const mustStart = !isActive || hasNewUnit || hasNewSettings || isOutdated
  await Promise.all([mustStart && systemctl('restart', service), systemctl('enable', service)])
  if (mustStart) await print(`${service}: ${isActive ? 'restarted' : 'started'}`, 'service-changed')
  else await print(`${service}: already running`, 'service-unchanged')
}

const unitPath = (part: Component) => joinPath(LOCAL_UNITS, serviceOf(part))
const settingsOf = (part: Component) => joinPath(CONFIG_DIR, `${part}.env`)

/** Whether the unit file is custom or from an earlier release; such a file is left unchanged. */
async function hasCustomUnitFile(part: Component): Promise<boolean> {
  const text = await readTextIfExists(unitPath(part))
  return text !== undefined && !GENERATED_HEADER.test(text)
}

/** Returns true if systemd needs a daemon-reload. */
async function writeUnit(part: Component): Promise<boolean> {
  const present = await readTextIfExists(unitPath(part))
  if (existsSync(joinPath(PACKAGED_UNITS, serviceOf(part)))) {
    await rm(unitPath(part), { force: true }) // it would shadow the packaged unit
    return present !== undefined
  }
  const wanted = await unitFile(part)
  if (present === wanted) return false
  await writeDurable(unitPath(part), wanted, 0o644)
  return true
}

/** Renders the template in bin/install/files with this program's path. */
async function unitFile(part: Component): Promise<string> {
  const template = await readFile(joinPath(shippedFiles('install'), serviceOf(part)), 'utf8')
  const program = [process.execPath, await realpath(process.argv[1] ?? '')]
  const hidden = program.find((path) => /^\/(?:home|root)\//.test(path))
  if (hidden !== undefined)
    throw new Error(
      `services cannot access home directories, and ${hidden} is in one: install the package, or move it under /opt`,
    )
  // The package's launcher passes this flag, and the service must trust the same CAs.
  if (process.execArgv.includes('--use-bundled-ca')) program.splice(1, 0, '--use-bundled-ca')
  const command = program.map((path) => `"${path.replaceAll('%', '%%').replaceAll(/["\\$]/g, '\\$&')}"`).join(' ')
  return template.replace('/usr/bin/flotilla', () => command)
}

/** Preserves other settings. Returns true if the file changed. */
export async function writeSettings(part: Component, settings: Settings): Promise<boolean> {
  if (settings.size === 0) return false
  const path = settingsOf(part)
  const present = (await readTextIfExists(path)) ?? ''
  const others = present.split('\n').filter((line) => line !== '' && !settings.has(line.split('=')[0] ?? ''))
  const own = [...settings].map(([name, value]) => `${name}="${value.replaceAll(/["\\$`]/g, '\\$&')}"`)
  const wanted = `${[...others, ...own].join('\n')}\n`
  // The order is irrelevant, and differs when several callers write to the same file.
  if (isDeepStrictEqual(present.split('\n').toSorted(), wanted.split('\n').toSorted())) return false
  await mkdir(CONFIG_DIR, { recursive: true, mode: 0o755 })
  await writeDurable(path, wanted, PRIVATE)
  return true
}

/** Takes effect at the service's next start. */
export async function removeSetting(part: Component, name: string): Promise<void> {
  const lines = ((await readTextIfExists(settingsOf(part))) ?? '').split('\n')
  const others = lines.filter((line) => !line.startsWith(`${name}=`))
  if (others.length < lines.length) await writeDurable(settingsOf(part), others.join('\n'), PRIVATE)
}

export async function systemctl(...argv: readonly string[]): Promise<string> {
  const what = `systemctl ${argv.join(' ')}`
  const { code, stdout, stderr } = await run('systemctl', argv, { ...SYSTEMD_TOOL_OPTIONS, what })
  if (code !== 0) throw new Error(`${what}: ${stderr.trim() || `exit status ${code}`}`)
  // systemd does not flush its links, and the program that they start may have just been unpacked.
  if (argv.includes('enable') || argv.includes('disable')) await syncSystemDirectories()
  return stdout.trim()
}

const property = (part: Component, name: string) => systemctl('show', '--property', name, '--value', serviceOf(part))
const fragmentOf = (part: Component) => property(part, 'FragmentPath')

class StartFailedError extends Error {}

/** If the service crashes, disables it to stop the restart loop and rejects with its last error. */
async function waitUntilReady(part: Component, signal: AbortSignal, isReady: () => Promise<boolean>): Promise<void> {
  const restarts = await property(part, 'NRestarts')
  let nextPollMs = performance.now() + SYSTEMD_POLL_INTERVAL_MS
  const hasExited = async () => {
    if (performance.now() < nextPollMs) return false
    nextPollMs = performance.now() + SYSTEMD_POLL_INTERVAL_MS
    return (await property(part, 'NRestarts')) !== restarts || (await property(part, 'ActiveState')) === 'failed'
  }
  const check = async (): Promise<true | undefined> => {
    if (await isReady().catch(() => false)) return true
    if (await hasExited()) {
      const why = await readLastError(part)
      await systemctl('disable', '--now', serviceOf(part))
      throw new StartFailedError(`${serviceOf(part)} failed to start: ${why}`)
    }
    return undefined
  }
  const onTimeout = (): never => {
    throw new Error(`${serviceOf(part)} is running but not ready yet: see "journalctl -fu flotilla-${part}"`)
  }
  await waitFor(check, {
    what: serviceOf(part),
    timeoutMs: scaledTimeout(READY_TIMEOUT_MS),
    onTimeout,
    everyMs: POLL_MS,
    signal,
  })
}

async function readLastError(part: Component): Promise<string> {
  const { stdout } = await run('journalctl', ['-u', serviceOf(part), '-o', 'cat', '-n', '50'], SYSTEMD_TOOL_OPTIONS)
  const errorLine = stdout.split('\n').findLast((line) => line.startsWith('flotilla: '))
  return errorLine?.replace('flotilla: ', '') ?? `see "journalctl -u flotilla-${part}"`
}
