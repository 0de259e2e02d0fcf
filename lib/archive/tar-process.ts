/** Runs tar on a stream. */
// biome-ignore lint/style/noRestrictedImports: streams an archive
import { spawn } from 'node:child_process'
import type { Readable, Writable } from 'node:stream'
import { toolEnv } from '../os/command.ts'

export interface TarOptions {
  readonly cwd: string
  /** Defaults to `toolEnv`. */
  readonly env?: NodeJS.ProcessEnv
  /** If true, tar is killed as soon as it has printed a warning or an error. */
  readonly stopsAtDiagnostic?: boolean
  /** A warning that does not count as a diagnostic, with its line break. */
  readonly ignoredWarning?: string
  /** Kills tar. */
  readonly signal: AbortSignal
}

export interface TarResult {
  /** -1 if tar was killed or could not start. */
  readonly code: number
  /** The first line that tar has printed to standard error, or ''. */
  readonly diagnostic: string
}

export interface TarProcess {
  readonly stdin: Writable
  /** The caller must read it. */
  readonly stdout: Readable
  /** Resolves when tar has exited and its output has been read. Never rejects. */
  readonly ended: Promise<TarResult>
}

const MAX_DIAGNOSTIC_CHARS = 500

/** `argv` starts with tar, or with a wrapper that executes it. The C locale keeps file names and messages unchanged. */
export function startTar([program = 'tar', ...args]: readonly string[], options: TarOptions): TarProcess {
  const { cwd, env = toolEnv, stopsAtDiagnostic, ignoredWarning = '', signal } = options
  signal.throwIfAborted()
  const child = spawn(program, args, { cwd, env: { LC_ALL: 'C', ...env }, stdio: 'pipe' })
  const kill = (): void => {
    child.kill('SIGKILL')
    child.stdin.destroy()
    child.stdout.destroy()
  }
  signal.addEventListener('abort', kill)

  let errors = ''
  child.stdin.on('error', () => {}) // EPIPE: the result reports the cause
  child.stderr.setEncoding('utf8').on('data', (text: string) => {
    errors = (errors + text).replace(ignoredWarning, '').trimStart().slice(0, MAX_DIAGNOSTIC_CHARS)
    const hasLine = errors.includes('\n') || errors.length === MAX_DIAGNOSTIC_CHARS
    if (stopsAtDiagnostic && hasLine) kill()
  })
  const ended = new Promise<TarResult>((resolve) => {
    child.once('error', (error) => resolve({ code: -1, diagnostic: `cannot run ${program}: ${error.message}` }))
    child.once('close', (code) => resolve({ code: code ?? -1, diagnostic: errors.split('\n')[0] ?? '' }))
  })
  return {
    stdin: child.stdin,
    stdout: child.stdout,
    ended: ended.finally(() => signal.removeEventListener('abort', kill)),
  }
}

export function describeTarFailure({ code, diagnostic }: TarResult): string {
  return diagnostic || (code === -1 ? 'tar was killed' : `tar exited with status ${code}`)
}
