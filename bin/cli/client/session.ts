/** Runs a command: sets up the client and output, prints errors and sets the exit code. */

import { setMaxListeners } from 'node:events'
import type { Command } from 'commander'
import { CommandFailure } from '../../../lib/domain/operations/client/command-failure.ts'
import type { ApiSession } from '../../../lib/domain/operations/client/session.ts'
import { INTERRUPTED_EXIT_CODE, type Io } from '../terminal/io.ts'
import { createOutput, type Output } from '../terminal/output.ts'
import type { Api } from './api.ts'
import type { KubeconfigChoice } from './kubeconfig.ts'

export interface Session extends ApiSession {
  readonly io: Io
  readonly out: Output
  readonly api: Api
  /** Aborts on Ctrl-C, or when standard output is closed. */
  readonly signal: AbortSignal
}

/** Resolves to the exit code; undefined means 0. */
export type CommandHandler = (session: Session) => Promise<number | undefined> | Promise<void>

/** `--kubeconfig` and `--data-dir`, on every command that talks to a server. */
export function withKubeconfig(command: Command): Command {
  return command
    .option('--kubeconfig <file>', 'path to the kubeconfig (default: $KUBECONFIG, else the one in the data directory)')
    .option('--data-dir <dir>', 'data directory of the "flotilla up" fleet to connect to (default: $FLOTILLA_DATA_DIR)')
}

/** Accepts these flags and `--namespace` before the verb, as kubectl does. A flag after the verb takes precedence. */
export function acceptBeforeVerb(program: Command): Command {
  withKubeconfig(program).option('-n, --namespace <name>', 'namespace of the objects')
  program.hook('preAction', (_, action) => {
    if (action.name() === 'help') return
    for (const [name, value] of Object.entries(program.opts())) {
      if (!action.options.some((option) => option.attributeName() === name))
        throw new Error(`${formatPath(action)} takes no --${name === 'dataDir' ? 'data-dir' : name}`)
      if (action.getOptionValueSource(name) !== 'cli') action.setOptionValueWithSource(name, value, 'cli')
    }
  })
  return program
}

function formatPath(command: Command): string {
  return command.parent ? `${formatPath(command.parent)} ${command.name()}` : command.name()
}

export function withExamples(command: Command, examples: readonly string[]): Command {
  return command.addHelpText('after', `\nExamples:\n${examples.map((example) => `  ${example}`).join('\n')}`)
}

/** Never rejects: errors go to stderr and the exit code. */
export async function runClient(io: Io, choice: KubeconfigChoice, work: CommandHandler): Promise<void> {
  const interruption = io.interruption()
  const stop = new AbortController()
  // Each in-flight request adds a listener; callers bound their own concurrency.
  setMaxListeners(0, stop.signal)
  const onInterrupt = (): void => stop.abort(interruption.signal.reason)
  interruption.signal.addEventListener('abort', onInterrupt, { once: true })
  const out = createOutput(io, () => stop.abort(new Error('standard output was closed')))
  let api: Api | undefined
  try {
    const { openApi } = await import('./api.ts')
    api = openApi(choice, io.env, out.warn)
    const code = await work({ io, out, api, signal: stop.signal })
    io.setExitCode(typeof code === 'number' ? code : 0)
  } catch (error) {
    io.setExitCode(await exitCodeOf(error, out, interruption.signal))
  } finally {
    out.release()
    interruption.release()
    await api?.close()
  }
}

async function exitCodeOf(error: unknown, out: Output, interrupted: AbortSignal): Promise<number> {
  // It may describe a partial change, which also matters after an interruption or a closed pipe.
  if (error instanceof CommandFailure) {
    for (const message of error.messages) out.note(message)
    return interrupted.aborted ? INTERRUPTED_EXIT_CODE : error.exitCode
  }
  if (out.isBroken) return 0
  if (interrupted.aborted) return INTERRUPTED_EXIT_CODE
  const { describeFailure } = await import('../../../lib/domain/operations/client/failure.ts')
  out.note(describeFailure(error))
  return 1
}

export interface CommandContext {
  readonly env: Readonly<Record<string, string | undefined>>
  /** Fires on Ctrl-C. */
  readonly signal: AbortSignal
  print(text: string): Promise<void>
  /** To stderr. */
  note(text: string): void
}

/** Runs a command that needs no API client. Never rejects: errors go to stderr and the exit code. */
export async function runLocalCommand(io: Io, work: (context: CommandContext) => Promise<void>): Promise<void> {
  const { signal, release } = io.interruption()
  const out = createOutput(io, () => undefined)
  try {
    await work({ env: io.env, signal, print: out.line, note: out.note })
  } catch (error) {
    io.setExitCode(signal.aborted ? INTERRUPTED_EXIT_CODE : 1)
    if (!signal.aborted) {
      const { describeFailure } = await import('../../../lib/domain/operations/client/failure.ts')
      out.note(describeFailure(error))
    }
  } finally {
    out.release()
    release()
  }
}
