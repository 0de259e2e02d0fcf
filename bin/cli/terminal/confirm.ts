/** Asks the user at a terminal before a step that is hard to take back. */
import { createInterface } from 'node:readline/promises'
import type { Io } from './io.ts'

/** Resolves with true only for the answer "yes". The caller checks that standard input is a terminal. */
export async function askToContinue({ stdin, stderr }: Io, question: string, signal: AbortSignal): Promise<boolean> {
  // Without line editing, the terminal itself turns Ctrl-C into a signal.
  const prompt = createInterface({ input: stdin, output: stderr, terminal: false })
  const ended = new Promise<string>((resolve) => prompt.once('close', () => resolve('')))
  const asked = prompt.question(`${question} Type "yes" to continue: `, { signal })
  const answer = await Promise.race([asked, ended]).finally(() => prompt.close())
  return answer.trim().toLowerCase() === 'yes'
}
