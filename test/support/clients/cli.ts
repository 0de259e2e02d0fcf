/** The command run inside the test's process, with streams of its own. */
import { PassThrough, Readable } from 'node:stream'
import type { Command } from 'commander'
import type { InputStream, Io, OutputStream } from '../../../bin/cli/terminal/io.ts'
import { createProgram } from '../../../bin/program.ts'
import { type UntilOptions, until } from '../until.ts'

export interface CommandResult {
  readonly code: number
  readonly stdout: string
  readonly stderr: string
}
export interface RunningCommand {
  readonly stdout: () => string
  readonly stderr: () => string
  readonly lines: () => string[]
  /** Waits until the output so far matches. */
  waitForOutput(pattern: RegExp, options?: Partial<UntilOptions>): Promise<RegExpExecArray>
  /** Simulates Ctrl-C. */
  interrupt(): Promise<CommandResult>
  readonly ended: Promise<CommandResult>
}
export interface CommandOptions {
  readonly kubeconfig?: string
  readonly env?: Readonly<Record<string, string>>
  readonly stdin?: string | Readable
}

export function programWith(io: Io): Command {
  const program = createProgram(io)
  const withDescendants = (command: Command): Command[] => [command, ...command.commands.flatMap(withDescendants)]
  for (const each of withDescendants(program)) {
    each.exitOverride()
    each.configureOutput({ writeOut: (text) => io.stdout.write(text), writeErr: (text) => io.stderr.write(text) })
  }
  return program
}

export function startCommand(
  args: readonly string[],
  { kubeconfig, env = {}, stdin = '' }: CommandOptions,
): RunningCommand {
  const [stdout, stderr] = [collect(), collect()]
  const stop = new AbortController()
  let code = 0
  const io: Io = {
    stdin: (typeof stdin === 'string' ? Readable.from([Buffer.from(stdin)]) : stdin) as InputStream,
    stdout: stdout.stream,
    stderr: stderr.stream,
    env: { ...(kubeconfig && { KUBECONFIG: kubeconfig }), ...env },
    setExitCode: (value) => {
      code = value
    },
    interruption: () => ({ signal: stop.signal, release: () => {} }),
  }
  const ended = programWith(io)
    .parseAsync(args, { from: 'user' })
    .then(
      () => ({ code, stdout: stdout.text(), stderr: stderr.text() }),
      (error: { exitCode?: number }) => ({ code: error.exitCode ?? 1, stdout: stdout.text(), stderr: stderr.text() }),
    )
  return {
    stdout: stdout.text,
    stderr: stderr.text,
    lines: () => stdout.text().split('\n').slice(0, -1),
    waitForOutput: (pattern, options) =>
      until(() => pattern.exec(stdout.text() + stderr.text()), {
        what: `${args.join(' ')} to print ${pattern}`,
        ...options,
      }),
    interrupt: () => {
      stop.abort(new Error('interrupted'))
      return ended
    },
    ended,
  }
}

export function runCommand(args: readonly string[], options: CommandOptions): Promise<CommandResult> {
  return startCommand(args, options).ended
}

function collect() {
  const chunks: Buffer[] = []
  const stream: OutputStream & PassThrough = new PassThrough()
  stream.on('data', (chunk: Buffer) => chunks.push(chunk))
  return { stream, text: () => Buffer.concat(chunks).toString('utf8') }
}
