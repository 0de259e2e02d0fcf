/**
 * Runs a command in its own process group, which is killed if this process dies.
 *
 * A killed process cannot clean up, so a separate watchdog shell reads a pipe that only this process holds open, and
 * kills the group at end of file.
 */
// biome-ignore lint/style/noRestrictedImports: the user's command is interactive and has no time limit
import { type ChildProcess, spawn } from 'node:child_process'
import { constants } from 'node:os'
import { sendSignal } from '../../../../lib/os/signals.ts'

export interface GuardedCommand {
  /** The exit code, or 128 + n for signal n. Other processes of the group may still be running. */
  readonly exited: Promise<number>
  /** Signals the whole process group, if it still exists. */
  signal(name: NodeJS.Signals): void
  /** Stops the watchdog. */
  release(): void
}

/** Exit codes of a shell for a command that could not be run. */
const NOT_FOUND = 127
const NOT_EXECUTABLE = 126
/** Uses `-s` because dash rejects `--` after `-KILL`. */
const KILL_ON_END = 'while read -r _; do :; done; kill -s KILL -- "-$1"'

/** The command could not be started. `exitCode` follows the shell convention. */
export class CannotRunError extends Error {
  readonly exitCode: number
  constructor(command: string, cause: NodeJS.ErrnoException) {
    const isMissing = cause.code === 'ENOENT'
    super(`cannot run ${command}: ${isMissing ? 'no such command' : (cause.code ?? cause.message)}`, { cause })
    this.name = 'CannotRunError'
    this.exitCode = isMissing ? NOT_FOUND : NOT_EXECUTABLE
  }
}

/** Resolves once it runs, with our standard streams. Rejects with CannotRunError. */
export async function runGuarded(argv: readonly string[], env: NodeJS.ProcessEnv): Promise<GuardedCommand> {
  const [file = '', ...args] = argv
  const child = spawn(file, args, { env, stdio: 'inherit', detached: true })
  const group = await started(child, file)
  const guard = spawn('/bin/sh', ['-c', KILL_ON_END, 'flotilla-guard', String(group)], {
    stdio: ['pipe', 'ignore', 'ignore'],
    detached: true,
  })
  const exited = exitOf(child)
  const signal = (name: NodeJS.Signals): void => sendSignal(-group, name)
  // Without a watchdog the command could outlive this process, so kill it.
  guard.once('error', () => signal('SIGKILL'))
  guard.stdin?.on('error', () => {})
  return { exited, signal, release: () => void guard.kill('SIGKILL') }
}

function started(child: ChildProcess, file: string): Promise<number> {
  return new Promise((resolve, reject) => {
    child.once('error', (error) => reject(new CannotRunError(file, error)))
    child.once('spawn', () => resolve(child.pid ?? 0))
  })
}

function exitOf(child: ChildProcess): Promise<number> {
  return new Promise((resolve) => {
    child.once('exit', (code, name) => resolve(code ?? 128 + (name === null ? 0 : constants.signals[name])))
  })
}

/** Signals are forwarded while the command runs; before and after, they stop this process. */
export interface Signals {
  /** 128 + n for the first terminating signal received, if any. */
  signalExitCode(): number | undefined
  /** Sets the one listener for terminating signals. Fires immediately if one was already received. */
  onTerminate(fn: (() => void) | undefined): void
  /** Called at every signal. One listener at a time. */
  onSignal(fn: ((name: NodeJS.Signals) => void) | undefined): void
  /** Removes the signal handlers. */
  close(): void
}

const FORWARDED = ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT', 'SIGUSR1', 'SIGUSR2'] as const
const ENDING: ReadonlySet<NodeJS.Signals> = new Set(['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT'])

export function listenForSignals(): Signals {
  let ended: NodeJS.Signals | undefined
  let terminateListener: (() => void) | undefined
  let forward: ((name: NodeJS.Signals) => void) | undefined
  const onSignal = (name: NodeJS.Signals): void => {
    if (ENDING.has(name)) ended ??= name
    forward?.(name)
    if (ended !== undefined) terminateListener?.()
  }
  for (const name of FORWARDED) process.on(name, onSignal)
  process.on('SIGTSTP', ignore)
  return {
    signalExitCode: () => (ended === undefined ? undefined : 128 + constants.signals[ended]),
    onTerminate: (fn) => {
      terminateListener = fn
      if (ended !== undefined) fn?.()
    },
    onSignal: (fn) => {
      forward = fn
    },
    close: () => {
      for (const name of FORWARDED) process.off(name, onSignal)
      process.off('SIGTSTP', ignore)
    },
  }
}

/** Ctrl-Z would suspend renewals but not the command, which has its own process group. */
function ignore(): void {}
