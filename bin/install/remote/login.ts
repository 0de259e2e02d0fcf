/** Logs in to a host and finds out how to become root on it. */
import type { Prompts } from './prompts.ts'
import { loadScript, parseFields } from './scripts.ts'
import { runScript, type SshContext, type Sudo, startScript, type WaitingScript } from './ssh.ts'
import { LoginError } from './ssh-errors.ts'

export interface LoginContext extends SshContext {
  readonly prompts: Prompts
}

export interface Connection {
  /** The host as the user named it. */
  readonly target: string
  /** The host's own address on this connection. */
  readonly address: string
  /** Runs a script as root, with `input` as its standard input. Resolves with stdout. */
  run(script: string, input?: string | Buffer): Promise<string>
  /** Starts a script as root that keeps running until it is stopped. */
  start(script: string): Promise<WaitingScript>
}

/** Prompts if necessary. Later scripts share the connection, so they need no prompts. */
export async function logIn(target: string, context: LoginContext): Promise<Connection> {
  const { access, address = '' } = parseFields(await probe(target, context))
  const sudo = await prepareSudo(access, target, context)
  return {
    target,
    address,
    run: (script, input) => runScript(context, target, script, { input, sudo }),
    start: (script) => startScript(context, target, script, sudo),
  }
}

/** Tries without the terminal first, because only one host at a time can use it. */
async function probe(target: string, context: LoginContext): Promise<string> {
  const script = loadScript('probe')
  try {
    return await runScript(context, target, script)
  } catch (error) {
    const { withTerminal } = context.prompts
    const needsTerminal = error instanceof LoginError && error.needsTerminal
    if (!needsTerminal || withTerminal === undefined) throw error
    return withTerminal(() => runScript(context, target, script, { isInteractive: true }))
  }
}

/** `access` is the result of probe.sh. Resolves with undefined if the login user is root. */
async function prepareSudo(
  access: string | undefined,
  target: string,
  context: LoginContext,
): Promise<Sudo | undefined> {
  if (access === 'root') return undefined
  if (access !== 'password') return {}
  const isAccepted = async (password: string): Promise<boolean> => {
    const output = await runScript(context, target, loadScript('check-password'), { input: `${password}\n` })
    return parseFields(output).accepted === 'yes'
  }
  return { password: await context.prompts.sudoPassword(target, isAccepted) }
}
