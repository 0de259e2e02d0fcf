/** Runs a program to completion, with a deadline, an output limit and cancellation. */
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process'
import { scaledTimeout } from '../time/timeouts.ts'
import { tryKill } from './signals.ts'

export interface CommandResult {
  /** The exit status, or 128 + n for signal n. */
  readonly code: number
  /** Present if a signal terminated the command. */
  readonly killedBy?: NodeJS.Signals
  readonly stdout: string
  readonly stderr: string
}

export interface CommandOptions {
  /** For a host of normal speed; it is scaled by the lease. */
  readonly timeoutMs?: number
  /** Written to standard input, which is then closed. */
  readonly input?: string | Uint8Array
  /** Limit on stdout and stderr combined. If it is exceeded, the command is killed and the call rejects. */
  readonly maxOutputBytes?: number
  /** Discards the output beyond the limit instead, and lets the command finish. */
  readonly truncateOutput?: boolean
  /** Of the output. Latin-1 preserves bytes that are not valid UTF-8. */
  readonly encoding?: 'utf8' | 'latin1'
  /** Keeps the command in the caller's process group, so that Ctrl-C reaches it. Its children are then never killed. */
  readonly isForeground?: boolean
  /** Defaults to `toolEnv`. */
  readonly env?: NodeJS.ProcessEnv
  /** Defaults to `/`. */
  readonly cwd?: string
  /** The name to use in errors. Defaults to the program's path. */
  readonly what?: string
  readonly signal?: AbortSignal
}

const DEFAULT_TIMEOUT_MS = 10_000
const DEFAULT_MAX_OUTPUT_BYTES = 4 * 1024 * 1024
const SYSTEM_PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin'

/** A minimal environment that inherits nothing from the caller. */
export const toolEnv: NodeJS.ProcessEnv = { PATH: SYSTEM_PATH, LANG: 'C.UTF-8' }

/** For commands on a workstation, where programs may be anywhere on the user's PATH, as with Homebrew or Nix. */
export function userToolEnv({ PATH }: NodeJS.ProcessEnv = process.env): NodeJS.ProcessEnv {
  return { ...toolEnv, PATH: PATH ? `${PATH}:${SYSTEM_PATH}` : SYSTEM_PATH }
}

/**
 * Resolves with any exit status. Rejects if the command cannot start, times out, exceeds the output limit or is
 * aborted; its process group is then killed.
 */
export function run(file: string, args: readonly string[], options: CommandOptions = {}): Promise<CommandResult> {
  const timeoutMs = scaledTimeout(options.timeoutMs ?? DEFAULT_TIMEOUT_MS)
  const { signal, input = '', cwd = '/', env = toolEnv, what = file, isForeground = false } = options
  return new Promise((resolve, reject) => {
    if (signal?.aborted) return reject(signal.reason)
    // A separate process group, so that its children (nsenter forks one) are killed with it.
    const child = spawn(file, [...args], { env, cwd, detached: !isForeground, stdio: 'pipe' })
    const output = collect(child, options, () => stop(new Error(`${what} exceeded its output limit`)))
    const timer = setTimeout(() => stop(new Error(`${what}: timed out after ${Math.round(timeoutMs)} ms`)), timeoutMs)
    const onAbort = (): void => stop(signal?.reason)
    const stopWaiting = (): void => {
      clearTimeout(timer)
      signal?.removeEventListener('abort', onAbort)
    }
    // Does not wait for the exit, because a process in a frozen cgroup exits only when thawed.
    const stop = (reason: unknown): void => {
      stopWaiting()
      if (child.pid !== undefined) tryKill(isForeground ? child.pid : -child.pid)
      abandon(child)
      reject(reason)
    }
    signal?.addEventListener('abort', onAbort, { once: true })
    child.once('error', (cause) => {
      stopWaiting()
      reject(new Error(`cannot run ${what}`, { cause }))
    })
    child.once('close', (code, signalName) => {
      stopWaiting()
      resolve({
        code: code ?? 128 + signalNumber(signalName),
        ...(signalName && { killedBy: signalName }),
        ...output(),
      })
    })
    child.stdin.on('error', () => {}) // EPIPE: the exit status reports the cause
    child.stdin.end(input)
  })
}

/**
 * Like `run`, but rejects if a signal terminates the command. For callers that draw a conclusion from a failure, because
 * systemd also signals the children of a service that it stops.
 */
export async function runToExit(
  file: string,
  args: readonly string[],
  options?: CommandOptions,
): Promise<CommandResult> {
  const result = await run(file, args, options)
  if (result.killedBy) throw new Error(`${file} ${args.join(' ')} was terminated by ${result.killedBy}`)
  return result
}

/** Like `run`, but rejects on a nonzero exit status. Resolves with stdout. */
export async function runOrThrow(file: string, args: readonly string[], options: CommandOptions = {}): Promise<string> {
  const { code, stdout, stderr } = await run(file, args, options)
  if (code !== 0) throw new Error(`${file} ${args.join(' ')} failed (${code}): ${(stderr || stdout).trim()}`)
  return stdout
}

/** Whether `run` rejected because the program is not installed. */
export function isProgramMissing(error: unknown): boolean {
  const cause = error instanceof Error ? (error.cause as NodeJS.ErrnoException | undefined) : undefined
  return cause?.code === 'ENOENT'
}

function collect(
  child: ChildProcessWithoutNullStreams,
  options: CommandOptions,
  onOverflow: () => void,
): () => Pick<CommandResult, 'stdout' | 'stderr'> {
  const { maxOutputBytes: maxBytes = DEFAULT_MAX_OUTPUT_BYTES, truncateOutput, encoding } = options
  const chunks = { stdout: [] as Buffer[], stderr: [] as Buffer[] }
  let bytes = 0
  for (const stream of ['stdout', 'stderr'] as const) {
    child[stream].on('data', (chunk: Buffer) => {
      bytes += chunk.length
      if (bytes <= maxBytes) chunks[stream].push(chunk)
      else if (!truncateOutput && bytes - chunk.length <= maxBytes) onOverflow()
    })
  }
  return () => ({
    stdout: Buffer.concat(chunks.stdout).toString(encoding),
    stderr: Buffer.concat(chunks.stderr).toString(encoding),
  })
}

function abandon(child: ChildProcessWithoutNullStreams): void {
  for (const stream of [child.stdin, child.stdout, child.stderr]) stream.destroy()
  child.unref()
}

function signalNumber(name: NodeJS.Signals | null): number {
  return { SIGHUP: 1, SIGINT: 2, SIGKILL: 9, SIGTERM: 15 }[name as string] ?? 0
}
