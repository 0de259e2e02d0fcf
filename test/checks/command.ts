import { resolve } from 'node:path'
import { runProcess } from '../support/processes/process.ts'
import type { Outcome } from './check.ts'

const TIMEOUT_MS = 120_000
const ROOT = resolve(import.meta.dirname, '../..')

/** Runs a command from the project's packages as a check. If it fails, its output is the problem. */
export async function commandOutcome(argv: readonly string[], looked: string): Promise<Outcome> {
  // tsc is a Go program that keeps most of what it allocates, so frequent garbage collection frees little.
  const env = { NO_COLOR: '1', FORCE_COLOR: '0', GOGC: '400' }
  const { code, signal, stdout, stderr } = await runProcess(argv, { cwd: ROOT, env, timeoutMs: TIMEOUT_MS })
  if (code === 0) return { problems: [], looked }
  const printed = `${stdout}${stderr}`.trim()
  return { problems: [printed === '' ? `${argv.join(' ')}: ${signal ?? `exit code ${code}`}` : printed], looked }
}
