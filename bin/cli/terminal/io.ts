/** A command's access to its process, injected so that tests can substitute streams. */
import type { Readable, Writable } from 'node:stream'

export interface OutputStream extends Writable {
  readonly isTTY?: boolean
  readonly columns?: number
  readonly rows?: number
}
export interface InputStream extends Readable {
  readonly isTTY?: boolean
  setRawMode?(isRaw: boolean): unknown
}

/** Aborts on Ctrl-C or a termination signal. `release` removes the signal handlers. */
export interface Interruption {
  readonly signal: AbortSignal
  release(): void
}

export interface Io {
  readonly stdin: InputStream
  readonly stdout: OutputStream
  readonly stderr: OutputStream
  readonly env: Readonly<Record<string, string | undefined>>
  setExitCode(code: number): void
  interruption(): Interruption
}

/** For work that must outlast a closed standard output, which also aborts the signal of a session. */
export async function withInterruption<T>(io: Io, work: (interrupted: AbortSignal) => Promise<T>): Promise<T> {
  const { signal, release } = io.interruption()
  return await work(signal).finally(release)
}

/** The reason of an interruption that nobody has asked for, as when a terminal closes or a job runner stops. */
export class Termination extends Error {}

/** The shell convention for a command terminated by SIGINT. */
export const INTERRUPTED_EXIT_CODE = 130

export const processIo: Io = {
  // The streams are opened when first used: `--help` needs none of them.
  get stdin() {
    return process.stdin
  },
  get stdout() {
    return process.stdout
  },
  get stderr() {
    return process.stderr
  },
  env: process.env,
  setExitCode: (code) => {
    process.exitCode = code
  },
  interruption: () => {
    const stop = new AbortController()
    const interrupt = (name: NodeJS.Signals): void => {
      // A second Ctrl-C exits immediately.
      if (stop.signal.aborted) process.exit(INTERRUPTED_EXIT_CODE)
      stop.abort(name === 'SIGINT' ? new Error('interrupted') : new Termination('interrupted'))
    }
    for (const name of SIGNALS) process.on(name, interrupt)
    return {
      signal: stop.signal,
      release: () => {
        for (const name of SIGNALS) process.off(name, interrupt)
      },
    }
  },
}

const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const
