/** Runs shell scripts on a host, through the system's ssh with the user's configuration. */
// biome-ignore lint/style/noRestrictedImports: ssh may prompt, and its progress is streamed
import { type ChildProcess, spawn } from 'node:child_process'
import { hash } from 'node:crypto'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import type { Readable } from 'node:stream'
import { run } from '../../../lib/os/command.ts'
import { installAdvice } from '../../../lib/os/install-advice.ts'
import { withDeadline } from '../../../lib/time/deadline.ts'
import { printable } from '../../../lib/util/printable.ts'
import type { CommandContext } from '../../cli/client/session.ts'
import { loadScript } from './scripts.ts'
import { toLoginError, toScriptError } from './ssh-errors.ts'

export interface SshContext extends CommandContext {
  /** The user's options. */
  readonly sshArgs: readonly string[]
  /** Holds the control sockets through which the scripts for one host share a connection. */
  readonly socketDirectory: string
}

export interface Sudo {
  /** Absent if sudo requires none. */
  readonly password?: string
}

interface ScriptOptions {
  /** The script's standard input. Unlike an argument, it appears in no process list. */
  readonly input?: string | Buffer | undefined
  /** Without it, the script runs as the login user. */
  readonly sudo?: Sudo | undefined
  /** Lets ssh prompt on the terminal. */
  readonly isInteractive?: boolean
  /** Keeps standard input open, and is called with the output so far when the script prints `WAIT_MARKER`. */
  readonly onWaiting?: (output: string, closeInput: () => void) => void
}

/** A script that runs until its standard input closes, so that it cannot outlive the connection. */
export interface WaitingScript {
  readonly output: string
  /** Resolves when the script has exited. Never rejects. */
  stop(): Promise<void>
}

/** prelude.sh prints this on both streams before the script starts. */
const START_MARKER = 'flotilla-script-started\n'
const WAIT_MARKER = 'flotilla-script-waiting'
/** Begins the lines that `progress` in prelude.sh prints. */
const PROGRESS_PREFIX = 'progress: '
const TIMEOUT_MS = 3_600_000
const MAX_OUTPUT_LENGTH = 1024 * 1024

/** ssh uses the first value of an option, so the user's -o options take precedence over these. */
const SHARING_ARGS = ['-oControlMaster=auto', '-oControlPersist=30m', '-oServerAliveInterval=15']
const SCRIPTING_ARGS = ['-T', '-oRemoteCommand=none', '-oClearAllForwardings=yes', '-oLogLevel=INFO']
/** An interactive login has no timeout, because it would include the time spent at the prompts of a jump host. */
const UNATTENDED_ARGS = ['-oBatchMode=yes', '-oConnectTimeout=15']

/** Resolves with stdout. Rejects with a `LoginError` if the script did not start, or with the end of its output. */
export async function runScript(
  context: SshContext,
  target: string,
  body: string,
  { input = '', sudo, isInteractive = false, onWaiting }: ScriptOptions = {},
): Promise<string> {
  const { env, signal, note } = context
  signal.throwIfAborted()
  const script = Buffer.from(loadScript('prelude') + body)
  const args = [...baseArgs(context, target), ...SHARING_ARGS, ...SCRIPTING_ARGS]
  if (!isInteractive) args.push(...UNATTENDED_ARGS)
  args.push('--', target, remoteCommand(script.length, sudo))

  // A jump host ignores BatchMode, but a detached process has no terminal to prompt on.
  const child = spawn('ssh', args, { env, detached: !isInteractive })
  const showProgress = (text: string): void => note(`${target}: ${printable(text)}`)
  const stdout = collectOutput(child.stdout, showProgress, (text) => onWaiting?.(text, () => child.stdin.end()))
  const stderr = collectOutput(child.stderr, showProgress)

  child.stdin.on('error', () => undefined) // EPIPE: the exit status reports the cause
  if (sudo?.password !== undefined) child.stdin.write(`${sudo.password}\n`)
  child.stdin.write(script)
  if (onWaiting === undefined) child.stdin.end(input)
  const code = await waitForExit(child, signal)

  const scriptOutput = afterStartMarker(stdout.text)
  if (scriptOutput === undefined) throw toLoginError(stdout.text + stderr.text)
  if (code !== 0) throw toScriptError(code, afterStartMarker(stderr.text) || scriptOutput)
  return scriptOutput
}

/** Resolves when the script has printed `WAIT_MARKER`. */
export function startScript(
  context: SshContext,
  target: string,
  body: string,
  sudo: Sudo | undefined,
): Promise<WaitingScript> {
  return new Promise((resolve, reject) => {
    const onWaiting = (output: string, closeInput: () => void): void => {
      const stop = (): Promise<void> => {
        closeInput()
        return exited
      }
      resolve({ output, stop })
    }
    const exited = runScript(context, target, body, { sudo, onWaiting }).then(
      () => reject(new Error('the script exited early')),
      reject,
    )
  })
}

/** The name or address that ssh connects to, after it has applied the user's configuration. */
export async function resolveHostname(context: SshContext, target: string): Promise<string | undefined> {
  const configuration = await runLocally(context, target, '-G')
  return /^hostname (.+)$/m.exec(configuration)?.[1]
}

/** Closes the shared connection, if there is one. Never rejects. */
export async function disconnect(context: SshContext, target: string): Promise<void> {
  await runLocally(context, target, '-Oexit')
}

/** One socket per target. ssh's %C would be equal for hosts that have the same address behind different jump hosts. */
function baseArgs({ sshArgs, socketDirectory }: SshContext, target: string): string[] {
  const socketName = hash('sha256', target).slice(0, 16)
  return [`-S${socketDirectory}/${socketName}`, ...sshArgs]
}

/** Valid in every login shell, including csh and fish. dd reads the script and leaves the input that follows it. */
function remoteCommand(scriptBytes: number, sudo: Sudo | undefined): string {
  const shell = `sh -c 'eval "$(dd bs=1 count=${scriptBytes} 2>/dev/null)"'`
  if (sudo === undefined) return shell
  return sudo.password === undefined ? `sudo -k -n ${shell}` : `sudo -k -S -p '' ${shell}`
}

/** Passes progress lines to `onProgress`, and appends the others to `text`. */
function collectOutput(
  stream: Readable,
  onProgress: (text: string) => void,
  onWaiting?: (text: string) => void,
): { readonly text: string } {
  const output = { text: '' }
  createInterface(stream).on('line', (line) => {
    if (line.startsWith(PROGRESS_PREFIX)) onProgress(line.slice(PROGRESS_PREFIX.length))
    else if (line === WAIT_MARKER) onWaiting?.(output.text)
    else if (output.text.length < MAX_OUTPUT_LENGTH) output.text += `${line}\n`
  })
  return output
}

async function waitForExit(child: ChildProcess, signal: AbortSignal): Promise<number | null> {
  try {
    const [code] = await withDeadline(signal, TIMEOUT_MS, () => once(child, 'close'))
    return code
  } catch (error) {
    child.kill()
    if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error
    throw new Error(`ssh is not on your PATH; ${installAdvice('openssh-client')}`)
  }
}

function afterStartMarker(output: string): string | undefined {
  return output.split(START_MARKER)[1]
}

/** Runs ssh with an option that opens no connection. Resolves with its output, which is empty if it fails. */
async function runLocally(context: SshContext, target: string, option: string): Promise<string> {
  const args = [...baseArgs(context, target), option, '--', target]
  const result = await run('ssh', args, { env: context.env, cwd: '.' }).catch(() => undefined)
  return result?.stdout ?? ''
}
