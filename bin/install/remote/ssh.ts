/** Runs shell scripts as root on a host, through the system's ssh with the user's configuration. */
import { spawn } from 'node:child_process'
import { hash } from 'node:crypto'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import { run } from '../../../lib/os/command.ts'
import { withDeadline } from '../../../lib/time/deadline.ts'
import type { CommandContext } from '../../cli/client/session.ts'
import { printable } from '../../cli/terminal/output.ts'
import type { Prompts } from './prompts.ts'

export interface SshContext extends CommandContext, Prompts {
  /** The user's options. */
  readonly sshArgs: readonly string[]
  readonly socketDirectory: string
}

/** Resolves with stdout, or rejects with the end of stderr. Unlike an argument, `input` is in no process list. */
export type RunScript = (script: string, input?: string | Buffer) => Promise<string>

/** Separates a script's output from login banners and the output of shell startup files. */
const MARKER = 'flotilla-script-started\n'
const PRELUDE = `printf '${MARKER}'; printf '${MARKER}' >&2; set -e; cd /; umask 022
export LC_ALL=C.UTF-8 PATH=/usr/sbin:/usr/bin:/sbin:/bin:/usr/local/sbin:/usr/local/bin
progress() { echo "progress: $*" >&2; }; fail() { printf '%s\\n' "$@" >&2; exit 1; }\n`
const PROBE = `if [ "$(id -u)" = 0 ]; then access=root
elif ! command -v sudo >/dev/null; then fail "$(id -un) is not root, and sudo is not installed: log in as root"
elif sudo -k -n sh -c true 2>/dev/null; then access=sudo
else access=password; fi; echo $access $SSH_CONNECTION`
/** Runs on its own, because after a wrong password sudo would take a script for the next attempt. */
const CHECK_PASSWORD = `text=$(sudo -k -S -p '' sh -c true 2>&1) && echo accepted ||
case $text in *'incorrect password'* | *'try again'*) ;; *) fail "sudo failed: $text" ;; esac`
const TIMEOUT_MS = 3_600_000
const MAX_OUTPUT = 1 << 20
/** ssh uses the first value of an option, so the user's -o options take precedence over these. */
const SHARING = ['-oControlMaster=auto', '-oControlPersist=30m', '-oServerAliveInterval=15']
const SCRIPTING = ['-T', '-oRemoteCommand=none', '-oClearAllForwardings=yes', '-oLogLevel=INFO']
/** With a jump host, the timeout would include the time that the user spends at its prompts. */
const UNATTENDED = ['-oBatchMode=yes', '-oConnectTimeout=15']
/** `$&` is the matched text. */
const LOGIN_ERRORS: readonly (readonly [RegExp, string])[] = [
  [/IDENTIFICATION HAS CHANGED/, 'its host key has changed: if it was reinstalled, remove the old key (ssh-keygen -R)'],
  [/Host key verification failed/, 'unknown host key: use a terminal, or pass -o StrictHostKeyChecking=accept-new'],
  [/Permission denied \([\w,@.-]{1,200}\)/, 'cannot log in: $&; check the user name and your key'],
  [/^ssh: .*/m, 'unreachable: $&; check the address (a port is given as ssh://HOST:PORT)'],
  [/timed out during banner exchange/, 'unreachable: no response from sshd; check the address and any jump host'],
  // ssh discards the messages of a jump host when it shares the connection.
  [/closed by UNKNOWN/, 'cannot log in through the jump host or proxy: run "ssh" with this host to see why'],
]

/** Logs in once, with prompts if necessary; scripts share that connection. `address` is the host's end of it. */
export async function connect(target: string, context: SshContext): Promise<{ address: string; run: RunScript }> {
  const output = await runScript(context, target, PROBE).catch((error: Error) => {
    if (!context.withTerminal || !/^(?:unknown host key|cannot log in)/.test(error.message)) throw error
    return context.withTerminal(() => runScript(context, target, PROBE, { isInteractive: true }))
  })
  const [access, , , address = ''] = output.split(/\s/)
  const isAccepted = async (password: string) =>
    (await runScript(context, target, CHECK_PASSWORD, { input: `${password}\n` })).startsWith('accepted')
  const password = access === 'password' ? `${await context.sudoPassword(target, isAccepted)}\n` : ''
  const sudo = access === 'root' ? '' : `sudo -k ${password ? "-S -p ''" : '-n'} `
  return { address, run: (script, input = '') => runScript(context, target, script, { input, sudo, password }) }
}

async function runScript(
  context: SshContext,
  target: string,
  body: string,
  { input = '' as string | Buffer, sudo = '', password = '', isInteractive = false } = {},
): Promise<string> {
  const { env, signal, note } = context
  signal.throwIfAborted()
  const script = Buffer.from(PRELUDE + body)
  // Valid in every login shell, including csh and fish. dd reads the script and leaves the input that follows it.
  const command = `${sudo}sh -c 'eval "$(dd bs=1 count=${script.length} 2>/dev/null)"'`
  const args = [...argsFor(context, target), ...SHARING, ...SCRIPTING, ...(isInteractive ? [] : UNATTENDED)]
  // A jump host ignores BatchMode, but a detached process has no terminal to prompt on.
  const child = spawn('ssh', [...args, '--', target, command], { env, detached: !isInteractive })
  const output = { stdout: '', stderr: '' }
  for (const stream of ['stdout', 'stderr'] as const)
    createInterface(child[stream]).on('line', (line) => {
      if (line.startsWith('progress: ')) note(`${target}: ${printable(line.replace('progress: ', ''))}`)
      else if (output[stream].length < MAX_OUTPUT) output[stream] += `${line}\n`
    })
  child.stdin.on('error', () => undefined) // EPIPE: the exit status reports the cause
  for (const part of [password, script]) child.stdin.write(part)
  child.stdin.end(input)
  const [code] = await withDeadline(signal, TIMEOUT_MS, () => once(child, 'close')).catch((error) => {
    child.kill()
    throw error.code === 'ENOENT' ? new Error('ssh is not installed here: apt install openssh-client') : error
  })
  const [stdout, stderr = ''] = [output.stdout, output.stderr].map((text) => text.split(MARKER)[1])
  if (stdout === undefined) throw new Error(describeLoginFailure(output.stdout + output.stderr))
  if (code === 0) return stdout
  throw new Error(code === 255 ? 'the SSH connection was lost' : lastLines(stderr || stdout) || `exit status ${code}`)
}

/** One socket per target. ssh's %C would be equal for hosts that have the same address behind different jump hosts. */
function argsFor({ sshArgs, socketDirectory }: SshContext, target: string): string[] {
  return [`-S${socketDirectory}/${hash('sha256', target).slice(0, 16)}`, ...sshArgs]
}

function describeLoginFailure(output: string): string {
  const [known] = LOGIN_ERRORS.flatMap(([pattern, text]) => pattern.exec(output)?.[0].replace(pattern, text) ?? [])
  return known ?? `cannot run commands over SSH: ${lastLines(output)}`
}

const lastLines = (text: string): string => text.trim().split('\n').slice(-8).join('\n')

/** Runs ssh with an option that opens no connection. Resolves with its output, which is empty if it fails. */
export async function runSshOption(context: SshContext, option: string, target: string): Promise<string> {
  const args = [...argsFor(context, target), option, '--', target]
  const result = await run('ssh', args, { env: context.env, cwd: '.' }).catch(() => undefined)
  return result?.stdout ?? ''
}
