/** Runs a restore test's command as a transient service, with the user, environment and limits of a Unit. */
import { once } from 'node:events'
import { stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { MAX_OUTPUT_CHARS } from '../../crds/backup/restore-test.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { STATE_ROOT, stateDirectories } from '../../lib/domain/backups/state-directories.ts'
import type { RestoredDirectory } from '../../lib/domain/restic/restore.ts'
import { BACKGROUND_PROPERTIES, KILL_FIRST } from '../../lib/os/background.ts'
import { run, runOrThrow } from '../../lib/os/command.ts'
import { BACKGROUND_SLICE, WORKLOAD_SLICE } from '../../lib/os/slices.ts'
import { statIfExists } from '../pods/volumes/host-path.ts'
import { runCommand } from '../server/command.ts'
import { unitNameOf } from '../units/bound-units.ts'
import { isInside, resolveIfExists } from './host-paths.ts'
import type { CommandOutcome, Scratch } from './scratch.ts'

interface ServiceRequest {
  readonly unit: Readonly<Unit>
  readonly command: readonly string[]
  readonly restored: readonly RestoredDirectory[]
  readonly scratch: Scratch
  readonly dataDir: string
}

/** The unit's settings as systemd has loaded them, with drop-ins applied and specifiers expanded. */
interface ServiceProperties {
  readonly User: string
  readonly Group: string
  readonly DynamicUser: boolean
  readonly SupplementaryGroups: readonly string[]
  readonly Environment: readonly string[]
  readonly EnvironmentFiles: readonly (readonly [path: string, isOptional: boolean])[]
  /** Starts with `!` if it is optional. */
  readonly WorkingDirectory: string
  readonly RuntimeDirectory: readonly string[]
  readonly RootDirectory: string
  readonly RootImage: string
  readonly MemoryMax: number
  readonly CPUQuotaPerSecUSec: number
}

interface Account {
  readonly setprivOptions: readonly string[]
  readonly name: string
  readonly home: string
}

/** Exists in the scratch directory if the service may be running. */
const MARKER = 'uses-systemd'
const UNIT_NOT_LOADED = 5
const NOBODY = 65_534
const ISOLATION = [
  'PrivateNetwork=yes',
  'PrivateTmp=yes',
  'PrivateDevices=yes',
  'ProtectSystem=strict',
  'ProtectHome=read-only',
  'ProtectControlGroups=yes',
  // systemd reports success for a service that SIGTERM has stopped.
  'KillSignal=SIGKILL',
  // Hides the state, sockets and shared memory of all live services.
  `TemporaryFileSystem=${STATE_ROOT} /run /dev/shm:mode=1777`,
]
/** A PID file in the copy names a live process, which the command must not find or signal. PrivatePIDs= needs systemd 257. */
const PRIVATE_PROCESSES = ['unshare', '--pid', '--ipc', '--fork', '--kill-child', '--mount-proc']
const CAPABILITIES = '-all,+chown,+dac_override,+fowner,+fsetid,+kill,+net_bind_service,+setgid,+setuid'

function serviceName({ uid }: Scratch): string {
  return `flotilla-restore-test-${uid}.service`
}

/** The exit code does not show an OOM kill, so the service reads the kernel's counter, of cgroup v2 or v1, as it stops. */
function backgroundSettings(scratch: Scratch): string[] {
  const cgroup = join(WORKLOAD_SLICE, BACKGROUND_SLICE, serviceName(scratch))
  const counters = `/sys/fs/cgroup/${cgroup}/memory.events /sys/fs/cgroup/memory/${cgroup}/memory.oom_control`
  const reportKill = `grep -qs "^oom_kill [1-9]" ${counters} && echo "(killed for lack of memory)"`
  return [...BACKGROUND_PROPERTIES, `OOMScoreAdjust=${KILL_FIRST}`, `ExecStopPost=-/bin/sh -c '${reportKill}'`]
}

/** Resolves when the command exits or `signal` aborts. */
export async function runService(request: ServiceRequest, signal: AbortSignal): Promise<CommandOutcome> {
  const { unit, restored, scratch } = request
  const properties = await readProperties(unitNameOf(unit))
  if (properties.RootDirectory || properties.RootImage)
    throw new Error('a command cannot run in the RootDirectory= or RootImage= of a unit; pass --files-only')
  const account = await findAccount(properties, restored)
  const statePaths = stateDirectories(unit).map((name) => join(STATE_ROOT, name))
  const environment = [
    `USER=${account.name}`,
    `HOME=${account.home}`,
    `STATE_DIRECTORY=${statePaths.join(':')}`,
    ...properties.Environment,
  ]
  // The unit's own memory limit comes last, and replaces the default one.
  const settings = [
    ...ISOLATION,
    ...backgroundSettings(scratch),
    ...inheritSettings(properties, account),
    ...(await mountCopies(request)),
  ]
  const options = [...settings.map((line) => `--property=${line}`), ...environment.map((line) => `--setenv=${line}`)]
  const setpriv = [
    '/usr/bin/setpriv',
    ...account.setprivOptions,
    `--bounding-set=${CAPABILITIES}`,
    '--no-new-privs',
    '--',
  ]
  const command = [...PRIVATE_PROCESSES, ...setpriv, ...request.command]

  await writeFile(join(scratch.directory, MARKER), '')
  signal.throwIfAborted()
  const { child } = runCommand({
    kind: 'system',
    command,
    stdin: false,
    service: { name: serviceName(scratch), options },
  })
  let output = ''
  for (const stream of [child.stdout, child.stderr]) {
    stream?.setEncoding('utf8').on('data', (text: string) => {
      output = (output + text).slice(-MAX_OUTPUT_CHARS)
    })
  }
  try {
    const [exitCode] = await once(child, 'close', { signal })
    return { exitCode: exitCode ?? undefined, output }
  } catch (error) {
    if (!signal.aborted) throw error
    child.kill('SIGKILL')
    return { exitCode: undefined, output }
  }
}

export async function stopService(scratch: Scratch): Promise<void> {
  if (!(await statIfExists(join(scratch.directory, MARKER)))) return
  const { code, stderr } = await run('systemctl', ['stop', serviceName(scratch)])
  if (code !== 0 && code !== UNIT_NOT_LOADED) throw new Error(stderr.trim())
}

async function readProperties(unitName: string): Promise<ServiceProperties> {
  const label = unitName.replace(/^\d|[^A-Za-z\d]/g, (character) => `_${character.charCodeAt(0).toString(16)}`)
  const object = ['org.freedesktop.systemd1', `/org/freedesktop/systemd1/unit/${label}`]
  const method = ['org.freedesktop.DBus.Properties', 'GetAll', 's', '']
  const reply = JSON.parse(await runOrThrow('busctl', ['--json=short', 'call', ...object, ...method]))
  const variants: Record<string, { readonly data: unknown }> = reply.data[0]
  if (variants.LoadState?.data !== 'loaded')
    throw new Error(
      `the command needs the settings of ${unitName}, which is not loaded; start it, or pass --files-only`,
    )
  const entries = Object.entries(variants).map(([name, { data }]) => [name, data])
  return Object.fromEntries(entries)
}

/** A dynamic user's ID can change, so the owner of the restored files takes its place. */
async function findAccount(properties: ServiceProperties, restored: readonly RestoredDirectory[]): Promise<Account> {
  const { User, Group, DynamicUser, SupplementaryGroups } = properties
  if (DynamicUser) {
    const { uid, gid } = await stat(restored[0]?.restored ?? '')
    const groups = [gid || NOBODY, ...SupplementaryGroups]
    return {
      setprivOptions: [`--reuid=${uid || NOBODY}`, `--regid=${groups[0]}`, `--groups=${groups}`],
      name: User,
      home: '/',
    }
  }
  const entry = await runOrThrow('getent', ['passwd', '--', User || 'root'])
  const [name = '', , uid, gid, , home = '/'] = entry.split(':')
  const memberships = await runOrThrow('id', ['-G', '--', name])
  const groups = [...memberships.trim().split(' '), ...SupplementaryGroups]
  return { setprivOptions: [`--reuid=${uid}`, `--regid=${Group || gid}`, `--groups=${groups}`], name, home }
}

function inheritSettings(properties: ServiceProperties, { home }: Account): string[] {
  const { EnvironmentFiles, RuntimeDirectory, WorkingDirectory, MemoryMax, CPUQuotaPerSecUSec } = properties
  const directory = WorkingDirectory.replace(/^!/, '') || '/'
  const settings = [
    `WorkingDirectory=-${directory === '~' ? home : directory}`,
    ...EnvironmentFiles.map(([path, isOptional]) => `EnvironmentFile=${isOptional ? '-' : ''}${path}`),
    ...RuntimeDirectory.map((name) => `TemporaryFileSystem=${JSON.stringify(`/run/${name}:mode=1777`)}`),
  ]
  // An unset limit is 2^64 - 1.
  if (Number.isSafeInteger(MemoryMax)) settings.push(`MemoryMax=${MemoryMax}`)
  if (Number.isSafeInteger(CPUQuotaPerSecUSec)) settings.push(`CPUQuota=${Math.ceil(CPUQuotaPerSecUSec / 10_000)}%`)
  return settings
}

/** A dump, whose original path is `/`, appears in every state directory. */
async function mountCopies({ unit, restored, dataDir }: ServiceRequest): Promise<string[]> {
  const realDataDir = await resolveIfExists(dataDir)
  const settings = isInside(realDataDir, STATE_ROOT) ? [] : [`InaccessiblePaths=${JSON.stringify(`-${realDataDir}`)}`]
  for (const name of stateDirectories(unit)) {
    const path = join(STATE_ROOT, name)
    const aliases = new Set([path, join(STATE_ROOT, 'private', name), await resolveIfExists(path)])
    const copy = restored.find(({ original }) => original === '/' || aliases.has(original))
    if (copy === undefined)
      throw new Error(`the backup does not contain ${path}; run "flotilla volume backup unit/${unit.metadata.name}"`)
    for (const alias of aliases) settings.push(`BindPaths=${JSON.stringify(copy.restored)}:${JSON.stringify(alias)}`)
  }
  return settings
}
