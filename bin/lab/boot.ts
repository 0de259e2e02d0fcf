/** One boot of a lab machine, from spawning its first process until it exits. */
// biome-ignore lint/style/noRestrictedImports: supervises a machine's init process
import { type ChildProcess, spawn } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { mkdir, open, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { toolEnv } from '../../lib/os/command.ts'
import { tryKill } from '../../lib/os/signals.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import { createCgroups, type Hierarchy, machineCgroupPath, removeCgroups } from './cgroups.ts'
import { type LabNames, machineNetns } from './names.ts'

/** `crash` is any exit of PID 1 that it did not request, including SIGKILL. */
export type ExitReason = 'reboot' | 'poweroff' | 'crash'

export interface Boot {
  readonly bootId: string
  /** The host PID of the machine's PID 1, while it is running. */
  pid(): number | undefined
  readonly ended: Promise<ExitReason>
  /** Simulates a power loss. All processes are dead when `ended` resolves. */
  kill(): void
}

export interface BootSpec {
  readonly names: LabNames
  readonly machine: string
  readonly hierarchies: readonly Hierarchy[]
  /** Contains etc, var and root, or `disk` if the machine has its own system image. */
  readonly dataDir: string
  /** See CreateOptions. */
  readonly system: string | undefined
  /** See CreateOptions. */
  readonly diskImage: string | undefined
  /** See CreateOptions. */
  readonly hasSlots: boolean
  /** Contains per-boot files and the console output. */
  readonly runDir: string
  /** The output of `bindLines`. */
  readonly binds: string
}

const START_TIMEOUT_MS = 10_000
const CONSOLE_TAIL_CHARACTERS = 2_000

/** Resolves once PID 1 exists and has joined its cgroups. Otherwise rejects with the console output. */
export async function boot(spec: BootSpec): Promise<Boot> {
  const bootId = randomUUID()
  // Limits and processes from the previous boot must not carry over.
  await removeCgroups(spec.hierarchies, spec.names, spec.machine)
  await Promise.all([createCgroups(spec.hierarchies, spec.names, spec.machine), writeRunDir(spec, bootId)])
  const child = await launch(spec)
  const ended = waitForExit(child)
  let over = false
  const watched = ended.finally(() => {
    over = true
  })
  const firstPid = await waitForInitPid(child, watched, spec)
  const pid = (): number | undefined => (over ? undefined : firstPid)
  return { bootId, pid, ended: watched, kill: () => tryKill(pid()) }
}

export async function consoleTail(runDir: string): Promise<string> {
  const text = await readFile(join(runDir, 'console'), 'utf8').catch(() => '')
  return text.slice(-CONSOLE_TAIL_CHARACTERS).trim()
}

async function writeRunDir({ names, machine, hierarchies, runDir, binds }: BootSpec, bootId: string): Promise<void> {
  const cgroups = hierarchies.map((hierarchy) =>
    [hierarchy.version, hierarchy.name, hierarchy.mountOptions, machineCgroupPath(hierarchy, names, machine)].join(' '),
  )
  await mkdir(runDir, { recursive: true })
  await Promise.all([
    writeFile(join(runDir, 'cgroups'), `${cgroups.join('\n')}\n`),
    writeFile(join(runDir, 'binds'), binds),
    writeFile(join(runDir, 'boot_id'), `${bootId}\n`),
  ])
}

/**
 * setpriv, sh, nsenter and unshare exec each other under one PID. setpriv ties that process to the spawning thread, so
 * a lab cannot run in a worker; sh checks that the parent was still alive at that point. The child of unshare is the
 * machine's PID 1 and dies with it.
 */
async function launch(spec: BootSpec): Promise<ChildProcess> {
  const { names, machine, dataDir, system = '', diskImage = '', hasSlots, runDir } = spec
  const script = join(names.runDir, 'host-init')
  const output = await open(join(runDir, 'console'), 'w')
  const guard = '[ "$PPID" = "$FL_SUPERVISOR" ] || exit 1; exec "$@"'
  const args = [
    ...['--pdeathsig', 'KILL', '--', '/bin/sh', '-c', guard, 'sh'],
    ...['nsenter', `--net=/run/netns/${machineNetns(names, machine)}`, '--'],
    ...['unshare', '--pid', '--fork', '--mount', '--uts', '--ipc', '--kill-child', '--', '/bin/sh', script, 'enter'],
  ]
  const given = { FL_NAME: machine, FL_SCRIPT: script, FL_DATA: dataDir, FL_SYSTEM: system, FL_RUN: runDir }
  const slots = hasSlots ? join(names.runDir, 'boot-choice') : ''
  const env = { ...toolEnv, ...given, FL_IMAGE: diskImage, FL_SLOTS: slots, FL_SUPERVISOR: String(process.pid) }
  try {
    // Detached, so that Ctrl-C reaches only the supervisor.
    return spawn('setpriv', args, { cwd: '/', env, detached: true, stdio: ['ignore', output.fd, output.fd, 'pipe'] })
  } finally {
    await output.close()
  }
}

function waitForExit(child: ChildProcess): Promise<ExitReason> {
  return new Promise((resolve) => {
    child.once('error', () => resolve('crash'))
    // In a PID namespace, reboot(2) terminates PID 1 with these signals, and unshare re-raises them.
    child.once('exit', (_code, signal) =>
      resolve(signal === 'SIGHUP' ? 'reboot' : signal === 'SIGINT' ? 'poweroff' : 'crash'),
    )
  })
}

/** Reads the host PID that the init script writes to fd 3. */
async function waitForInitPid(child: ChildProcess, ended: Promise<ExitReason>, spec: BootSpec): Promise<number> {
  let timer: NodeJS.Timeout | undefined
  const late = new Promise<void>((resolve) => {
    timer = setTimeout(resolve, scaledTimeout(START_TIMEOUT_MS))
  })
  const pid = await Promise.race([readPid(child), ended, late])
  clearTimeout(timer)
  if (typeof pid === 'number') return pid
  child.kill('SIGKILL')
  throw new Error(`machine ${spec.machine} did not start: ${await consoleTail(spec.runDir)}`)
}

function readPid(child: ChildProcess): Promise<number> {
  return new Promise((resolve) => {
    let text = ''
    child.stdio[3]?.on('error', () => {}) // reported through the exit
    child.stdio[3]?.on('data', (chunk: Buffer) => {
      text += chunk
      if (text.endsWith('\n')) resolve(Number(text))
    })
  })
}
