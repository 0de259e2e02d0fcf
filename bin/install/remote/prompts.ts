/** Shares the terminal among hosts, and obtains their sudo passwords. */
import { readFile } from 'node:fs/promises'
import { createInterface } from 'node:readline/promises'
import { limiter } from '../../../lib/async/limiter.ts'
import type { Io } from '../../cli/terminal/io.ts'

export type Prompts = Awaited<ReturnType<typeof createPrompts>>

/** A password that one host has accepted is tried on the next before the user is prompted again. */
export async function createPrompts(io: Io, passwordFile: string | undefined, signal: AbortSignal) {
  const oneAtATime = limiter(1)
  let known = passwordFile && /^\ufeff?([^\r\n]*)/.exec(await readFile(passwordFile, 'utf8'))?.[1]
  const sudoPassword = (target: string, isAccepted: (password: string) => Promise<boolean>) =>
    oneAtATime(async () => {
      for (let prompts = 0; known === undefined || !(await isAccepted(known)); prompts++) {
        if (passwordFile || prompts === 3) throw new Error('sudo rejected the password')
        if (!io.stdin.isTTY) throw new Error('sudo requires a password: use a terminal, or pass --sudo-password-file')
        known = await prompt(`${prompts > 0 ? 'Try again. ' : ''}sudo password for ${target}: `, io, signal)
      }
      return known
    })
  return { withTerminal: io.stdin.isTTY ? oneAtATime : undefined, sudoPassword }
}

/** readline echoes nothing without an output stream. It reads Ctrl-C and Ctrl-D as keys; both interrupt the command. */
function prompt(question: string, { stdin, stderr }: Io, signal: AbortSignal): Promise<string> {
  const interrupt = () => process.kill(process.pid, 'SIGINT')
  const reader = createInterface({ input: stdin, terminal: true }).on('SIGINT', interrupt).on('close', interrupt)
  stderr.write(question)
  return reader.question('', { signal }).finally(() => {
    reader.off('close', interrupt).close()
    stderr.write('\n')
  })
}
