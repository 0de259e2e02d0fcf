/**
 * Freezes cgroups for a limited time. A small watchdog process freezes and thaws them, so they are also thawed if the agent
 * crashes or hangs. A file lists them for the case that both are killed.
 */
// biome-ignore lint/style/noRestrictedImports: the watchdog must outlive the agent
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { rm, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { waitFor } from '../../lib/async/wait-for.ts'
import { toolEnv } from '../../lib/os/command.ts'
import { readTextOrEmpty } from '../../lib/os/files.ts'

export interface FreezeOptions {
  /** Paths of `cgroup.freeze` (v2) or `freezer.state` (v1). */
  readonly files: readonly string[]
  readonly limitMs: number
  readonly recordFile: string
  /** If true, the watchdog leaves the agent's cgroup, which systemd empties when the agent exits. */
  readonly hasSystemd: boolean
}

const WATCHDOG = `limit=$1; shift; files=("$@")
put() { for f in "\${files[@]}"; do if [[ $f == *.state ]]; then echo $1; else echo $2; fi >"$f"; done; }
trap 'put THAWED 0' EXIT
put FROZEN 1; echo
read -r -t "$limit"`

const isV1 = (file: string) => file.endsWith('.state')

/** A cgroup that no longer exists counts as frozen. */
export function isFrozen(file: string): boolean {
  return !/THAWED|FREEZING|frozen 0/.test(readTextOrEmpty(isV1(file) ? file : join(dirname(file), 'cgroup.events')))
}

/** Resolves when all processes are frozen. The result thaws them, and returns false if the limit had done so before. */
export async function freeze(options: FreezeOptions): Promise<() => Promise<boolean>> {
  const { files, limitMs, recordFile, hasSystemd } = options
  await writeFile(recordFile, files.join('\n'))
  const scope = hasSystemd ? ['systemd-run', '--scope', '--quiet', '--collect'] : []
  // The script is passed in the environment, because systemd-run may expand variables in arguments.
  const [program = '', ...args] = [...scope, 'bash', '--norc', '-c', 'eval "`printenv WATCHDOG`"', 'flotilla-freeze']
  args.push(String(limitMs / 1_000), ...files)
  const child = spawn(program, args, {
    env: { ...toolEnv, WATCHDOG },
    detached: true,
    stdio: ['pipe', 'pipe', 'ignore'],
  })
  child.stdin.on('error', () => {}) // the limit has expired
  const exited = once(child, 'exit').catch(() => [1])
  const thaw = async (): Promise<boolean> => {
    child.stdin.end('done\n')
    const [code] = await exited
    await thawRecorded(recordFile)
    return code === 0
  }
  try {
    const hasStarted = await Promise.race([once(child.stdout, 'data').then(() => true), exited.then(() => false)])
    if (!hasStarted) throw new Error('cannot start the process that freezes the application')
    await waitFor(() => files.every(isFrozen) || undefined, { timeoutMs: limitMs, what: 'freezing the application' })
    return thaw
  } catch (error) {
    await thaw()
    throw error
  }
}

export async function thawRecorded(recordFile: string): Promise<void> {
  for (const file of readTextOrEmpty(recordFile).split('\n').filter(Boolean))
    await writeFile(file, isV1(file) ? 'THAWED' : '0', { flag: 'r+' }).catch(() => {}) // the cgroup is gone
  await rm(recordFile, { force: true })
}
