/**
 * `flotilla install` and `uninstall`: the parts of Flotilla as systemd services of this host. The unit files are those of
 * manifests/install; where a package brought them they are left to it.
 */
import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { mkdir, readFile, realpath, rm } from 'node:fs/promises'
import { join as joinPath } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { promisify } from 'node:util'
import { Machine } from '../crds/machine.ts'
import { objectPath } from '../lib/client.ts'
import { findCondition } from '../lib/conditions.ts'
import { writeDurable } from '../lib/durable-file.ts'
import { scaledTimeout } from '../lib/timeouts.ts'
import { openApi } from './client/api.ts'
import { loadKubeconfig } from './client/kubeconfig.ts'
import { createLog } from './daemon.ts'
import { CONFIG_DIR } from './flags.ts'
import type { Invitation } from './invitation.ts'
import { join } from './join.ts'
import { machineNameFor } from './machine-name.ts'

/** Options of a part by their names in the environment (FLOTILLA_*), as text. */
export type Settings = ReadonlyMap<string, string>

export interface Surroundings {
  readonly say: (text: string) => Promise<void>
  readonly signal: AbortSignal
}

type Part = 'server' | 'controllers' | 'agent' | 'names' | 'cloud-config'

const DATA_DIR = '/var/lib/flotilla'
const KUBECONFIG = joinPath(CONFIG_DIR, 'kubeconfig')
const PACKAGED = '/usr/lib/systemd/system'
const WRITTEN = '/etc/systemd/system'
/** What a unit file of ours says in its first line: others are their administrator's. */
const IS_OURS = /^# Settings: .* This file is replaced by upgrades\.$/m
const SYSTEMCTL_TIMEOUT_MS = 120_000
/** An etcd of its own takes a server some seconds, and a busy host much longer. A service that fails is noticed at once. */
const READY_TIMEOUT_MS = 180_000
const PAUSE_MS = 50
/** Asking systemd takes a process each time. */
const ASK_SYSTEMD_EVERY_MS = 500
const PRIVATE = 0o600

/** Starts the API server and the controllers, now and with the host. Rejects with a sentence. */
export async function installServer(settings: Settings, { say, signal }: Surroundings): Promise<void> {
  requireHost()
  const hidden = [...settings.values()].find((value) => /^\/(?:home|root|tmp|var\/tmp)\//.test(value))
  if (hidden !== undefined)
    throw new Error(`the service sees no home and no temporary folders: put ${hidden} into ${CONFIG_DIR}`)
  if (settings.get('FLOTILLA_STORE') === 'etcd' && existsSync(joinPath(DATA_DIR, 'store')))
    throw new Error(
      `the objects of this server are in its embedded store: stop it and move them with "flotilla backup FILE --data-dir ${DATA_DIR}" and "flotilla restore FILE --data-dir ${DATA_DIR} --store etcd --cluster-init", then run this again`,
    )
  const kubeconfig = joinPath(DATA_DIR, 'kubeconfig')
  const forControllers = joinPath(DATA_DIR, 'controllers.kubeconfig')
  await install('server', { settings, isOutdated: !existsSync(forControllers) }, say)
  await untilReady('server', signal, async () => {
    const api = openApi({ kubeconfig }, {})
    await api.request('GET', '/version', { signal }).finally(() => api.close())
    return existsSync(forControllers)
  })
  const lease = new Map([...settings].filter(([name]) => name === 'FLOTILLA_LEASE_DURATION'))
  await install('controllers', { settings: lease }, say)
  await say(`ready: kubeconfig ${kubeconfig}`)
  await say('next: "flotilla token create" prints the line that makes a host a machine of this fleet')
}

/** Starts the agent, now and with the host, in the fleet that it is to join or has joined. Rejects with a sentence. */
export async function installAgent(
  settings: Settings,
  { say, signal }: Surroundings,
  fleet?: { readonly invitation: Invitation; readonly name?: string | undefined },
): Promise<void> {
  requireHost()
  const joined = fleet && (await join(fleet.invitation, { name: fleet.name, configDir: CONFIG_DIR }, say, signal))
  if (!existsSync(KUBECONFIG))
    throw new Error(
      'this host belongs to no fleet yet: run "flotilla token create" on a server, and here the line that it prints; then this again',
    )
  // The agent starts it when there are names to resolve.
  if (!(await isAdministrators('names')) && (await writeUnit('names'))) await systemctl('daemon-reload')
  await install('agent', { settings, isOutdated: joined?.isNew === true }, say)
  if (await isAdministrators('agent')) return // who knows under which name it runs
  const chosen = /^FLOTILLA_NAME="?([^"\n]+)/m.exec((await textOf(settingsOf('agent'))) ?? '')?.[1]
  const name = chosen ?? machineNameFor(loadKubeconfig(KUBECONFIG))
  const api = openApi({ kubeconfig: KUBECONFIG }, {})
  await untilReady('agent', signal, async () => {
    const { value } = await api.request('GET', objectPath(Machine, name), { signal })
    return findCondition((value as Machine).status?.conditions, 'Ready')?.status === 'True'
  }).finally(() => api.close())
  await say(`ready: this host is machine ${name}`)
}

/** From the next boot on the machine is set up from its cloud-config. */
export async function installCloudConfig({ say }: Pick<Surroundings, 'say'>): Promise<void> {
  requireHost()
  if (!(await isAdministrators('cloud-config')) && (await writeUnit('cloud-config'))) await systemctl('daemon-reload')
  await systemctl('enable', serviceOf('cloud-config'))
  await say('flotilla-cloud-config.service: runs at each boot; "flotilla cloud-config apply --boot" does the same now')
}

/** Ends all that runs here, units included, and what starts it. Data and settings stay. */
export async function uninstall({ say }: Pick<Surroundings, 'say'>): Promise<void> {
  requireHost()
  for (const part of ['cloud-config', 'agent', 'names', 'controllers', 'server'] as const) {
    if ((await fragmentOf(part)) === '') continue
    await systemctl('disable', '--now', serviceOf(part))
    if (!(await isAdministrators(part))) await rm(unitPath(part), { force: true })
    await say(`${serviceOf(part)}: stopped`)
  }
  await systemctl('daemon-reload')
  if (existsSync(joinPath(DATA_DIR, 'agent/units'))) {
    const { openUnitDriver } = await import('../node-agent/units/open.ts')
    const { driver } = await openUnitDriver({ kind: 'system', dataDir: DATA_DIR, log: createLog('warn', 'uninstall') })
    await driver.close({ stopUnits: true })
    await say('units of the fleet: stopped')
  }
  const { leaveNetwork } = await import('../node-agent/network/take-down.ts')
  if (await leaveNetwork(DATA_DIR)) await say('network of the fleet: taken down')
  await say(`data and settings stay in ${DATA_DIR} and ${CONFIG_DIR}`)
}

/** Whether services can be installed here, by whoever runs this. */
export function isHost(): boolean {
  return process.getuid?.() === 0 && existsSync('/run/systemd/system')
}

function requireHost(): void {
  if (process.getuid?.() !== 0) throw new Error('services of the host are for root: run this with sudo')
  if (!existsSync('/run/systemd/system'))
    throw new Error('systemd does not run this host: start the parts by hand, see "flotilla server --help"')
}

const serviceOf = (part: Part) => `flotilla-${part}.service`

interface Wanted {
  readonly settings?: Settings
  /** What runs knows less than there is by now. */
  readonly isOutdated?: boolean
}

/** Does what is not done yet; a part that runs so already is left alone. */
async function install(
  part: Part,
  { settings = new Map(), isOutdated = false }: Wanted,
  say: Surroundings['say'],
): Promise<void> {
  const service = serviceOf(part)
  const isTheirs = await isAdministrators(part)
  if (isTheirs && settings.size > 0)
    throw new Error(
      `${unitPath(part)} is not of this release and takes no settings: delete it and run this again, or write them there`,
    )
  const hasNewUnit = !isTheirs && (await writeUnit(part))
  const hasNewSettings = await writeSettings(part, settings)
  if (hasNewUnit) await systemctl('daemon-reload')
  const isActive = (await property(part, 'ActiveState')) === 'active'
  const mustStart = !isActive || hasNewUnit || hasNewSettings || isOutdated
  await Promise.all([mustStart && systemctl('restart', service), systemctl('enable', service)])
  await say(`${service}: ${mustStart ? (isActive ? 'restarted' : 'started') : 'runs already'}`)
}

async function textOf(path: string): Promise<string | undefined> {
  return readFile(path, 'utf8').catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'ENOENT') throw error
    return undefined
  })
}

const unitPath = (part: Part) => joinPath(WRITTEN, serviceOf(part))
const settingsOf = (part: Part) => joinPath(CONFIG_DIR, `${part}.env`)

/** Such as one of an earlier release: it runs on as it is. */
async function isAdministrators(part: Part): Promise<boolean> {
  const text = await textOf(unitPath(part))
  return text !== undefined && !IS_OURS.test(text)
}

/** True where systemd must read it anew. */
async function writeUnit(part: Part): Promise<boolean> {
  const present = await textOf(unitPath(part))
  if (existsSync(joinPath(PACKAGED, serviceOf(part)))) {
    await rm(unitPath(part), { force: true }) // else it would hide the package's
    return present !== undefined
  }
  const wanted = await unitFile(part)
  if (present === wanted) return false
  await writeDurable(unitPath(part), wanted, 0o644)
  return true
}

/** As in manifests/install, for the place where this program lies. */
async function unitFile(part: Part): Promise<string> {
  const template = await readFile(joinPath(import.meta.dirname, '../manifests/install', serviceOf(part)), 'utf8')
  const program = [process.execPath, await realpath(process.argv[1] ?? '')]
  const hidden = program.find((path) => /^\/(?:home|root)\//.test(path))
  if (hidden !== undefined)
    throw new Error(`services see no home folders, and ${hidden} is in one: install the package, or move it below /opt`)
  const command = program.map((path) => `"${path.replaceAll('%', '%%').replaceAll(/["\\$]/g, '\\$&')}"`).join(' ')
  return template.replace('/usr/bin/flotilla', () => command)
}

/** Keeps the lines of other settings. True where the service must hear of it. */
async function writeSettings(part: Part, settings: Settings): Promise<boolean> {
  if (settings.size === 0) return false
  const path = settingsOf(part)
  const present = (await textOf(path)) ?? ''
  const others = present.split('\n').filter((line) => line !== '' && !settings.has(line.split('=')[0] ?? ''))
  const own = [...settings].map(([name, value]) => `${name}="${value.replaceAll(/["\\$`]/g, '\\$&')}"`)
  const wanted = `${[...others, ...own].join('\n')}\n`
  if (present === wanted) return false
  await mkdir(CONFIG_DIR, { recursive: true, mode: 0o755 })
  await writeDurable(path, wanted, PRIVATE)
  return true
}

async function systemctl(...argv: readonly string[]): Promise<string> {
  const { stdout } = await promisify(execFile)('systemctl', argv, { timeout: SYSTEMCTL_TIMEOUT_MS }).catch(
    (error: Error & { stderr?: string }) => {
      throw new Error(`systemctl ${argv.join(' ')}: ${error.stderr?.trim() || error.message}`, { cause: error })
    },
  )
  return stdout.trim()
}

const property = (part: Part, name: string) => systemctl('show', '--property', name, '--value', serviceOf(part))
const fragmentOf = (part: Part) => property(part, 'FragmentPath')

/** Rejects with what the service itself said where it does not stay up; it is stopped then, and not tried for ever. */
async function untilReady(part: Part, signal: AbortSignal, isReady: () => Promise<boolean>): Promise<void> {
  const restarts = await property(part, 'NRestarts')
  const endMs = performance.now() + scaledTimeout(READY_TIMEOUT_MS)
  let askAtMs = performance.now() + ASK_SYSTEMD_EVERY_MS
  const hasEnded = async () => {
    if (performance.now() < askAtMs) return false
    askAtMs = performance.now() + ASK_SYSTEMD_EVERY_MS
    return (await property(part, 'NRestarts')) !== restarts
  }
  while (!(await isReady().catch(() => false))) {
    if (await hasEnded()) {
      const why = await lastWords(part)
      await systemctl('disable', '--now', serviceOf(part))
      throw new Error(`${serviceOf(part)} does not start: ${why}`)
    }
    if (performance.now() > endMs)
      throw new Error(`${serviceOf(part)} runs, but is not ready yet: "journalctl -fu flotilla-${part}" says why`)
    await delay(PAUSE_MS, undefined, { signal })
  }
}

async function lastWords(part: Part): Promise<string> {
  const { stdout } = await promisify(execFile)('journalctl', ['-u', serviceOf(part), '-o', 'cat', '-n', '50'])
  const said = stdout.split('\n').findLast((line) => line.startsWith('flotilla: '))
  return said?.replace('flotilla: ', '') ?? `"journalctl -u flotilla-${part}" says why`
}
