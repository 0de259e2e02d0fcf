/** Finds and runs the external programs of the `os` commands. */
import { existsSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { run, userToolEnv } from '../../lib/os/command.ts'
import { installAdvice } from '../../lib/os/install-advice.ts'
import type { CommandContext } from '../cli/client/session.ts'

export const DEBIAN_KEYRING = '/usr/share/keyrings/debian-archive-keyring.gpg'

/** The Debian package of each program or file. */
const PACKAGES = {
  [DEBIAN_KEYRING]: 'debian-archive-keyring',
  'dpkg-deb': 'dpkg',
  losetup: 'mount',
  lsblk: 'util-linux',
  mcopy: 'mtools',
  mformat: 'mtools',
  mke2fs: 'e2fsprogs',
  mksquashfs: 'squashfs-tools',
  mmdebstrap: 'mmdebstrap',
  newuidmap: 'uidmap',
  'qemu-img': 'qemu-utils',
  'qemu-system-x86_64': 'qemu-system-x86',
  rauc: 'rauc',
  setpriv: 'util-linux',
  sfdisk: 'fdisk',
  'ssh-keygen': 'openssh-client',
  unshare: 'util-linux',
} as const

export type Tool = keyof typeof PACKAGES
export type ToolContext = Pick<CommandContext, 'env' | 'signal'>

const TIMEOUT_MS = 60 * 60_000
const SHOWN_LINES = 8
const DISK_FULL = /No space left on device|Disk quota exceeded|Disk full|enough free space|out of space/i

/** The caller's settings that matter to the tools. The system directories hold sfdisk and mke2fs. */
export function environmentOf({ env }: Pick<ToolContext, 'env'>): NodeJS.ProcessEnv {
  const proxies = Object.entries(env).filter(([name]) => /^(?:https?|no)_proxy$/i.test(name))
  return { ...userToolEnv(env), ...Object.fromEntries(proxies) }
}

/** Throws one error that names every missing tool. */
export function requireTools(tools: readonly Tool[], context: Pick<ToolContext, 'env'>): void {
  const directories = (environmentOf(context).PATH ?? '').split(delimiter)
  const missing = tools.filter((tool) =>
    tool.startsWith('/') ? !existsSync(tool) : !directories.some((directory) => existsSync(join(directory, tool))),
  )
  if (missing.length === 0) return
  const packages = [...new Set(missing.map((tool) => PACKAGES[tool]))]
  throw new Error(`cannot find ${missing.join(', ')}; ${installAdvice(packages.join(' '))}`)
}

export class ToolError extends Error {
  readonly output: string

  constructor(what: string, output: string) {
    const tail = output.trim().split('\n').slice(-SHOWN_LINES).join('\n  ')
    super(
      `${what} failed${DISK_FULL.test(output) ? ' because the disk is full; free some space and retry' : ''}:\n  ${tail}`,
    )
    this.output = output
  }
}

export interface ToolOptions {
  readonly input?: string
  readonly cwd?: string
  readonly env?: NodeJS.ProcessEnv
  /** The name to use in errors. Defaults to the program. */
  readonly what?: string
}

/** Resolves with stdout, or rejects with a ToolError. The program is killed if this process dies. */
export async function runTool(
  command: readonly string[],
  context: ToolContext,
  { what = command[0] ?? '', env, ...options }: ToolOptions = {},
): Promise<string> {
  const { code, stdout, stderr } = await run('setpriv', ['--pdeathsig', 'KILL', ...command], {
    ...options,
    what,
    env: { ...environmentOf(context), ...env },
    signal: context.signal,
    timeoutMs: TIMEOUT_MS,
    maxOutputBytes: 64 * 1024 * 1024,
  })
  if (code !== 0) throw new ToolError(what, `${stdout}\n${stderr}`.trim() || `exit status ${code}`)
  return stdout
}

export const isRoot = (): boolean => process.getuid?.() === 0

/**
 * Runs a program as root in its own mount and PID namespaces, so that no mount or process outlives it. An unprivileged
 * caller becomes root of a user namespace, and files that root creates there belong to the caller.
 */
export function runAsRoot(command: readonly string[], context: ToolContext, options: ToolOptions = {}) {
  const user = isRoot() ? [] : ['--map-auto', '--map-root-user']
  const unshare = ['unshare', ...user, '--mount', '--pid', '--fork', '--kill-child', '--mount-proc']
  return runTool([...unshare, ...command], context, { what: command[0] ?? '', ...options })
}
