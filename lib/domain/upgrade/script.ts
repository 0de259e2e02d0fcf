/** Runs upgrade-host.sh on a host: through its agent, or directly on a server that has none. */
// biome-ignore lint/style/noRestrictedImports: packages are streamed, and the script cleans up after SIGTERM
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { type Captured, captureOutput, type OutputSink, runOnMachine, type Streams } from '../../client/exec.ts'
import type { Sockets } from '../../client/websocket.ts'
import { shippedFiles } from '../../os/installation.ts'
import { withDeadline } from '../../time/deadline.ts'

/** The host of this process. */
export const LOCAL_HOST = Symbol('this host')
/** The name of a Machine, or `LOCAL_HOST`. */
export type HostName = string | typeof LOCAL_HOST

export interface ScriptCall {
  /** An operation of the script and its arguments. */
  readonly args: readonly (string | number | boolean)[]
  readonly timeoutMs: number
  readonly input?: Iterable<Buffer> | AsyncIterable<Buffer>
  /** Receives the standard output, which is then not captured. */
  readonly stdout?: OutputSink
}

/** Resolves with any exit status. */
export type RunScript = (host: HostName, call: ScriptCall, signal: AbortSignal) => Promise<Captured>

const SCRIPT_FILES = ['remote/installed-build.sh', 'upgrade-host.sh']

export function createScriptRunner(api: Sockets): RunScript {
  let script: Buffer | undefined
  return async (host, call, signal) => {
    // Read once, because this program's own files may be replaced during the upgrade.
    script ??= Buffer.concat(SCRIPT_FILES.map((file) => readFileSync(join(shippedFiles('install'), file))))
    // The script arrives on standard input, because a 0.2.0 agent lets systemd expand variables in arguments.
    const loader = `script=$(head -c ${script.length}) && eval "$script"`
    const args = ['-c', loader, 'flotilla-upgrade', ...call.args.map(String)]
    const stdin = Readable.from(prepend(script, call.input))
    return withDeadline(signal, call.timeoutMs, (deadline) =>
      captureOutput(({ stdout, stderr }) => {
        const streams = { stdin, stdout: call.stdout ?? stdout, stderr }
        if (host === LOCAL_HOST) return runBashLocally(args, streams, deadline)
        return runOnMachine(api, { machine: host, command: ['bash', ...args], ...streams }, deadline)
      }),
    )
  }
}

/** The error for an exit status that the operation does not define, as after a signal. */
export function scriptError({ code, stderr }: Captured): Error {
  return new Error(stderr.trim().split('\n').at(-1)?.slice(0, 300) || `exit status ${code}`)
}

async function* prepend(script: Buffer, input: ScriptCall['input'] = []): AsyncGenerator<Buffer> {
  yield script
  yield* input
}

async function runBashLocally(args: readonly string[], streams: Streams, signal: AbortSignal): Promise<number> {
  const child = spawn('bash', args, { signal })
  signal.addEventListener('abort', () => child.stdout.destroy())
  pipeline(streams.stdin ?? [], child.stdin).catch(() => {}) // EPIPE: the script's output says why it exited
  await Promise.all([forward(child.stdout, streams.stdout), forward(child.stderr, streams.stderr), once(child, 'exit')])
  return child.exitCode ?? 1
}

async function forward(source: Readable, sink: OutputSink): Promise<void> {
  for await (const chunk of source) await sink(chunk)
}
