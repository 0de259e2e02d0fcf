/** Shares the terminal among hosts, and obtains their sudo passwords. */
import { readFile } from 'node:fs/promises'
import { createInterface } from 'node:readline/promises'
import { type Limiter, limiter } from '../../../lib/async/limiter.ts'
import type { Io } from '../../cli/terminal/io.ts'

type PasswordCheck = (password: string) => Promise<boolean>

export interface Prompts {
  /** Gives a task exclusive use of the terminal. Undefined if there is no terminal. */
  readonly withTerminal: Limiter | undefined
  /** Resolves with a password that the host accepts. The previous host's is tried before the user is prompted. */
  sudoPassword(target: string, isAccepted: PasswordCheck): Promise<string>
}

const MAX_PROMPTS = 3
const PASSWORD_REJECTED = 'sudo rejected the password'

export async function createPrompts(io: Io, passwordFile: string | undefined, signal: AbortSignal): Promise<Prompts> {
  const oneAtATime = limiter(1)
  let password = passwordFile ? await readFirstLine(passwordFile) : undefined

  async function findPassword(target: string, isAccepted: PasswordCheck): Promise<string> {
    if (password !== undefined && (await isAccepted(password))) return password
    if (passwordFile) throw new Error(PASSWORD_REJECTED)
    if (!io.stdin.isTTY) throw new Error('sudo requires a password: use a terminal, or pass --sudo-password-file')
    for (let attempt = 1; attempt <= MAX_PROMPTS; attempt++) {
      const prefix = attempt > 1 ? 'Try again. ' : ''
      password = await promptForSecret(`${prefix}sudo password for ${target}: `, io, signal)
      if (await isAccepted(password)) return password
    }
    throw new Error(PASSWORD_REJECTED)
  }

  return {
    withTerminal: io.stdin.isTTY ? oneAtATime : undefined,
    sudoPassword: (target, isAccepted) => oneAtATime(() => findPassword(target, isAccepted)),
  }
}

/** Accepts the byte order mark and the line endings of Windows editors. */
async function readFirstLine(path: string): Promise<string> {
  const text = await readFile(path, 'utf8')
  return /^\ufeff?([^\r\n]*)/.exec(text)?.[1] ?? ''
}

/** readline echoes nothing without an output stream. It reads Ctrl-C and Ctrl-D as keys; both interrupt the command. */
async function promptForSecret(question: string, { stdin, stderr }: Io, signal: AbortSignal): Promise<string> {
  const reader = createInterface({ input: stdin, terminal: true })
  reader.on('SIGINT', interruptCommand)
  reader.on('close', interruptCommand)
  stderr.write(question)
  try {
    return await reader.question('', { signal })
  } finally {
    reader.off('close', interruptCommand)
    reader.close()
    stderr.write('\n')
  }
}

function interruptCommand(): void {
  process.kill(process.pid, 'SIGINT')
}
