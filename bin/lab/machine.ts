/** Controls one lab machine: power, network link and command execution. */

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { waitFor } from '../../lib/async/wait-for.ts'
import { type CommandOptions, type CommandResult, run } from '../../lib/os/command.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import { type BootSpec, consoleTail, type ExitReason } from './boot.ts'
import { type Hierarchy, machineCgroupPath } from './cgroups.ts'
import { type MachineFile, putFiles } from './machine-files.ts'
import type { LabNames } from './names.ts'
import type { Power, PowerState } from './power.ts'

const REQUEST_TIMEOUT_MS = 10_000
/** Longer than systemd's 90 s stop timeout. */
const SHUTDOWN_TIMEOUT_MS = 100_000

export interface MachinePower {
  readonly state: PowerState
  /** The host PID of the machine's PID 1; undefined while it is off. */
  pid(): number | undefined
  /** Changes on every boot; undefined while the machine is off. */
  bootId(): string | undefined
  /** Boots the machine from its existing disk. Resolves once PID 1 exists. */
  start(): Promise<void>
  /** Simulates a power loss with SIGKILL. Resolves when all processes are dead. */
  kill(): Promise<void>
  /** Graceful reboot. Resolves when the next boot has started. */
  reboot(): Promise<void>
  /** Graceful shutdown. Resolves when the machine is off. */
  poweroff(): Promise<void>
  freeze(): Promise<void>
  thaw(): Promise<void>
}

export interface MachineCable {
  /** Takes the network link down until `heal` is called. Persists across reboots. */
  cut(): Promise<void>
  /** Undoes `cut` and every `isolate` that involves this machine. */
  heal(): Promise<void>
  /** Partitions the machine from the named peers (default: all). The host can still reach it. */
  isolate(peers?: readonly string[]): Promise<void>
}

export interface Machine extends MachinePower, MachineCable {
  readonly name: string
  /** IPv4 address on the lab network; stable while the lab is open. */
  readonly address: string
  /** Persisted in the data directory. */
  readonly machineId: string
  /**
   * Runs a program as root in the machine and resolves with any exit status. Rejects if the machine is off, or on
   * timeout (default 10 s).
   */
  exec(argv: readonly string[], options?: ExecOptions): Promise<CommandResult>
  /** Writes files to the machine's disk, in order and each atomically. Not for a machine with its own `system`. */
  putFiles(files: readonly MachineFile[]): Promise<void>
  /** Resolves when systemd reports that the boot is complete. Rejects immediately if the machine is off. */
  waitRunning(timeoutMs: number, signal?: AbortSignal): Promise<BootState>
  /** Called whenever a boot ends. After `reboot`, the lab restarts the machine. Returns an unsubscribe function. */
  onExit(listener: (ending: ExitReason) => void): () => void
  /** Kills the machine and removes it, including its disk. */
  destroy(): Promise<void>
}

export interface MachineParts extends MachineCable {
  readonly spec: BootSpec
  readonly address: string
  readonly machineId: string
  readonly power: Power
  /** Resolves when all queued operations have finished. */
  readonly settled: () => Promise<void>
  readonly destroy: () => Promise<void>
}

export function machine(parts: MachineParts): Machine {
  const { spec, power, cut, heal, isolate, destroy, address, machineId } = parts
  const exec = (argv: readonly string[], options: ExecOptions = {}) => execOn(parts, argv, options)
  return {
    name: spec.machine,
    address,
    machineId,
    cut,
    heal,
    isolate,
    destroy,
    exec,
    get state() {
      return power.state()
    },
    pid: () => power.boot()?.pid(),
    bootId: () => power.boot()?.bootId,
    start: power.start,
    kill: power.kill,
    reboot: () => shutDown(parts, 'reboot'),
    poweroff: () => shutDown(parts, 'poweroff'),
    freeze: () => power.setFrozen(true),
    thaw: () => power.setFrozen(false),
    putFiles: (files) => putFiles(parts.spec.dataDir, files),
    waitRunning: (timeoutMs, signal) => waitRunning(parts, timeoutMs, signal),
    onExit: power.onExit,
  }
}

async function execOn({ spec, power }: MachineParts, argv: readonly string[], options: ExecOptions) {
  const pid = power.boot()?.pid()
  if (pid === undefined) throw new Error(`machine ${spec.machine} is off`)
  return execIn({ ...spec, pid }, argv, options)
}

async function shutDown(parts: MachineParts, how: 'reboot' | 'poweroff'): Promise<void> {
  const { spec, power, settled } = parts
  const boot = power.boot()
  if (!boot) throw new Error(`machine ${spec.machine} is off`)
  let ending: ExitReason | undefined
  void boot.ended.then((word) => {
    ending = word
  })
  const what = `${how} of ${spec.machine}`
  // Early in the boot, systemd rejects the request. The shutdown may also cut off the reply, so the exit counts as
  // acceptance.
  const requestShutdown = async () => ending ?? (await accepted(parts, how))
  await waitFor(requestShutdown, { timeoutMs: scaledTimeout(REQUEST_TIMEOUT_MS), what: `${what} accepted` })
  const seen = await waitFor(() => ending, { timeoutMs: scaledTimeout(SHUTDOWN_TIMEOUT_MS), what, everyMs: 5 })
  if (seen !== how) throw new Error(`${what} ended as ${seen}`)
  await settled()
}

async function accepted(parts: MachineParts, how: string): Promise<true | undefined> {
  const result = await execOn(parts, ['systemctl', how], { timeoutMs: REQUEST_TIMEOUT_MS }).catch(() => undefined)
  return result?.code === 0 ? true : undefined
}

async function waitRunning(parts: MachineParts, timeoutMs: number, signal?: AbortSignal): Promise<BootState> {
  const { spec, power, settled } = parts
  const bootProbe = {
    pid: () => power.boot()?.pid(),
    exec: (argv: readonly string[], o: ExecOptions) => execOn(parts, argv, o),
  }
  const deadline = performance.now() + timeoutMs
  const poll = async (): Promise<BootState | undefined> => {
    if (power.state() === 'off') {
      await settled() // a reboot may be in progress
      if (power.state() === 'off') throw new Error(`machine ${spec.machine} is off: ${await consoleTail(spec.runDir)}`)
    }
    const leftMs = Math.max(1, deadline - performance.now())
    return queryBootState(bootProbe, leftMs, signal)
  }
  return waitFor(poll, { timeoutMs, what: `machine ${spec.machine} running`, signal })
}

export type ExecOptions = Pick<CommandOptions, 'timeoutMs' | 'input' | 'maxOutputBytes' | 'signal'>

export interface ExecTarget {
  readonly names: LabNames
  readonly machine: string
  readonly hierarchies: readonly Hierarchy[]
  readonly pid: number
}

const ENV = { PATH: '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin', HOME: '/root', LANG: 'C.UTF-8', TERM: 'dumb' }

/** Length of the command line in error messages. */
const SHOWN_CHARACTERS = 80

/** Joins the machine's cgroups before its namespaces, so that the command is accounted and frozen with it. */
const JOIN = 'while [ "$1" != -- ]; do echo 0 >"$1/cgroup.procs" || exit 1; shift; done; shift; exec nsenter "$@"'

export function execIn(target: ExecTarget, argv: readonly string[], options: ExecOptions): Promise<CommandResult> {
  const directories = target.hierarchies.map((hierarchy) =>
    joinable(machineCgroupPath(hierarchy, target.names, target.machine)),
  )
  const namespaces = ['-t', String(target.pid), '-m', '-p', '-u', '-i', '-n', '-C', '--']
  const what = `${target.machine}: ${argv.join(' ').slice(0, SHOWN_CHARACTERS)}`
  return run('/bin/sh', ['-c', JOIN, 'sh', ...directories, '--', ...namespaces, ...argv], {
    ...options,
    env: ENV,
    what,
  })
}

/** In v2, a process cannot join a cgroup whose children have controllers, so this uses init.scope like PID 1. */
function joinable(directory: string): string {
  const init = join(directory, 'init.scope')
  return existsSync(init) ? init : directory
}

/** `degraded` means booted with failed units. */
export type BootState = 'running' | 'degraded'

interface BootProbeTarget {
  /** The host PID of the machine's PID 1, while it is on. */
  pid(): number | undefined
  exec(argv: readonly string[], options: ExecOptions): Promise<CommandResult>
}

/** systemctl fails until this socket exists. */
const MANAGER_SOCKET = 'run/systemd/private'

/**
 * Returns undefined if systemd is not reachable yet, or is rebooting. `--wait` blocks on a signal from systemd, so one
 * process per boot is enough.
 */
async function queryBootState(
  machine: BootProbeTarget,
  timeoutMs: number,
  signal?: AbortSignal,
): Promise<BootState | undefined> {
  const pid = machine.pid()
  if (pid === undefined || !existsSync(join('/proc', String(pid), 'root', MANAGER_SOCKET))) return undefined
  const options = { timeoutMs, ...(signal && { signal }) }
  const { stdout } = await machine.exec(['systemctl', 'is-system-running', '--wait'], options)
  const word = stdout.trim()
  return word === 'running' || word === 'degraded' ? word : undefined
}
