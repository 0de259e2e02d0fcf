/**
 * Runs a command on this machine for `exec`.
 *
 * Under systemd it runs as a transient service, so it has its own cgroup, is outside the agent's memory limit, and
 * leaves no processes behind. Elsewhere it is a child in its own process group, which is killed as a whole.
 */
// biome-ignore lint/style/noRestrictedImports: streams an interactive command
import { type ChildProcess, spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { homedir } from 'node:os'
import { run } from '../../lib/os/command.ts'
import type { UnitDriver } from '../units/driver.ts'
import { type WindowSize, withTerminal } from './terminal.ts'

export interface CommandOptions {
  readonly kind: UnitDriver['kind']
  readonly command: readonly string[]
  readonly stdin: boolean
  /** Allocates a pseudo-terminal, with this initial size if known. */
  readonly terminal?: { readonly size: WindowSize | undefined } | undefined
  /** The name of the transient service, and further options for systemd-run. */
  readonly service?: { readonly name: string; readonly options: readonly string[] }
}

export interface RunningCommand {
  readonly child: ChildProcess
  /** Kills the command and its descendants. Safe to call after it has exited. */
  kill(): void
}

const STOP_GRACE_MS = 2_000
const SYSTEMCTL_DEADLINE_MS = 5_000

export function runCommand({ terminal, ...asked }: CommandOptions): RunningCommand {
  const options = terminal ? { ...asked, command: withTerminal(asked.command, terminal.size) } : asked
  const isUnderSystemd = options.kind === 'system' || options.kind === 'user'
  return isUnderSystemd ? runAsService(options) : runAsChild(options)
}

function runAsService({ kind, command, stdin, service }: CommandOptions): RunningCommand {
  const unit = service?.name ?? `flotilla-exec-${randomBytes(6).toString('hex')}.service`
  const scope = kind === 'user' ? ['--user'] : []
  const options = ['--quiet', '--pipe', '--wait', '--collect', `--unit=${unit}`, `--setenv=HOME=${homedir()}`]
  // An interactive shell ignores SIGTERM but exits on SIGHUP.
  const stopping = ['--property=TimeoutStopSec=2s', '--property=SendSIGHUP=yes']
  // systemd expands variables in the arguments, but not in the program's path.
  const literal = command.map((word, at) => (at === 0 ? word : word.replaceAll('$', () => '$$')))
  const child = start(
    'systemd-run',
    [...scope, ...options, ...stopping, ...(service?.options ?? []), '--', ...literal],
    stdin,
  )
  const kill = once(() => {
    const stopClient = (): void => void child.kill('SIGTERM')
    const args = [...scope, '--no-block', 'stop', unit]
    run('systemctl', args, { env: process.env, timeoutMs: SYSTEMCTL_DEADLINE_MS }).then(stopClient, stopClient)
  })
  return { child, kill }
}

function runAsChild({ command, stdin }: CommandOptions): RunningCommand {
  const [program = '', ...parameters] = command
  const child = start(program, parameters, stdin)
  // Processes left in the group would hold the pipes open forever.
  child.once('exit', () => signalGroup(child, 'SIGKILL'))
  const kill = once(() => {
    signalGroup(child, 'SIGTERM')
    setTimeout(() => signalGroup(child, 'SIGKILL'), STOP_GRACE_MS).unref()
  })
  return { child, kill }
}

function start(program: string, parameters: readonly string[], stdin: boolean): ChildProcess {
  const { PATH, HOME, LANG, XDG_RUNTIME_DIR, DBUS_SESSION_BUS_ADDRESS } = process.env
  return spawn(program, parameters, {
    stdio: [stdin ? 'pipe' : 'ignore', 'pipe', 'pipe'],
    detached: true,
    cwd: '/',
    env: { PATH, HOME, LANG, XDG_RUNTIME_DIR, DBUS_SESSION_BUS_ADDRESS },
  })
}

function signalGroup(child: ChildProcess, signal: 'SIGTERM' | 'SIGKILL'): void {
  if (child.pid === undefined) return
  try {
    process.kill(-child.pid, signal)
  } catch {
    // The group has already exited.
  }
}

function once(act: () => void): () => void {
  let isDone = false
  return () => {
    if (isDone) return
    isDone = true
    act()
  }
}
