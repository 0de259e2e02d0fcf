/**
 * Checks whether this host can run isolated machines. Ends with a real probe, because a container may have the tools
 * but not the permissions.
 */
import { access, constants, lstat, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { run, toolEnv } from '../../lib/os/command.ts'
import { findHierarchies } from './cgroups.ts'

const COMMANDS = ['unshare', 'nsenter', 'pivot_root', 'setpriv', 'mount', 'umount', 'ip', 'cp']
const SYSTEMD = '/usr/lib/systemd/systemd'
const PROBE_TIMEOUT_MS = 5_000
/** CapEff bits required to create namespaces, mounts and interfaces. */
const CAPABILITIES = { CAP_SYS_ADMIN: 21n, CAP_NET_ADMIN: 12n, CAP_SYS_CHROOT: 18n, CAP_KILL: 5n } as const

/** Runs in new namespaces and creates the kinds of mounts and interfaces that a lab needs. */
const PROBE = `set -e
mount -t tmpfs probe /tmp
mount -t proc proc /proc
ip link add flp-a type veth peer name flp-b
ip link add flp-c type bridge`

/** Returns a message that names the first unmet requirement, if any. */
export async function findUnmetLabRequirement(): Promise<string | undefined> {
  return (
    missingPlatform() ??
    (await missingCapability()) ??
    (await missingTool()) ??
    (await missingCgroup()) ??
    (await probeNamespaces())
  )
}

function missingPlatform(): string | undefined {
  if (process.platform !== 'linux') return `Isolated machines need Linux; this is ${process.platform}.`
  if (process.geteuid?.() !== 0) return 'Isolated machines need root; this process runs as an ordinary user.'
  return undefined
}

async function missingCapability(): Promise<string | undefined> {
  const held = effectiveCapabilities(await readFile('/proc/self/status', 'utf8'))
  const missing = Object.entries(CAPABILITIES).filter(([, bit]) => ((held >> bit) & 1n) === 0n)
  if (missing.length === 0) return undefined
  const names = missing.map(([name]) => name).join(', ')
  return `Isolated machines need capabilities that this process lacks: ${names}.`
}

export function effectiveCapabilities(status: string): bigint {
  return BigInt(`0x${/^CapEff:\s*([0-9a-f]+)$/m.exec(status)?.[1] ?? '0'}`)
}

async function missingTool(): Promise<string | undefined> {
  if (!(await isExecutable(SYSTEMD))) return `Isolated machines need systemd; ${SYSTEMD} was not found.`
  const absent = await findMissingCommands(COMMANDS)
  if (absent.length > 0)
    return `Isolated machines need the commands ${COMMANDS.join(', ')}; missing: ${absent.join(', ')}.`
  if ((await findMissingCommands(['dbus-daemon', 'dbus-broker'])).length === 2)
    return 'Isolated machines need D-Bus; neither dbus-daemon nor dbus-broker is installed.'
  if (!(await lstat('/lib')).isSymbolicLink())
    return 'Isolated machines need a merged /usr; /lib is not a symbolic link on this host.'
  return undefined
}

async function missingCgroup(): Promise<string | undefined> {
  const all = await findHierarchies()
  if (all.length === 0) return 'Isolated machines need cgroups; none are mounted here.'
  for (const { base } of all) {
    const writable = await access(base, constants.W_OK).then(
      () => true,
      () => false,
    )
    if (!writable) return `Isolated machines need to create cgroups; ${base} is not writable.`
  }
  return undefined
}

async function probeNamespaces(): Promise<string | undefined> {
  const namespaces = ['--pid', '--fork', '--mount', '--uts', '--ipc', '--net', '--cgroup', '--kill-child']
  const probe = run('unshare', [...namespaces, '--', '/bin/sh', '-c', PROBE], { timeoutMs: PROBE_TIMEOUT_MS })
  const { code, stderr } = await probe.catch((error: unknown) => ({ code: 1, stderr: String(error) }))
  if (code === 0) return undefined
  return `Isolated machines need namespaces, veth and bridge; creating them failed: ${stderr.trim().split('\n')[0]}.`
}

/** Returns the commands that are not on the system PATH. */
export async function findMissingCommands(names: readonly string[]): Promise<string[]> {
  const directories = (toolEnv.PATH ?? '').split(':')
  const found = names.map(async (name) => {
    const hits = await Promise.all(directories.map((directory) => isExecutable(join(directory, name))))
    return hits.some(Boolean) ? [] : [name]
  })
  return (await Promise.all(found)).flat()
}

async function isExecutable(path: string): Promise<boolean> {
  return access(path, constants.X_OK).then(
    () => true,
    () => false,
  )
}
