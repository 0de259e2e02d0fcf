/** A background command, such as a watch, that must print its expected lines in order. */
import { startProcess } from '../processes/process.ts'
import { until } from '../until.ts'
import { ANY_LINES, linesOf, matches } from './match.ts'
import type { Step } from './parse.ts'

export interface BackgroundCommand {
  /** Waits for the expected output and returns any differences. */
  settle(): Promise<string[]>
  stop(): Promise<void>
}

interface Place {
  readonly directory: string
  readonly env: Readonly<Record<string, string | undefined>>
}

const TIMEOUT_MS = 10_000

/** Merges stdout and stderr. Returns after the first expected line, so that the command observes later steps. */
export async function startInBackground(step: Step, { directory, env }: Place): Promise<BackgroundCommand> {
  const expected = [...step.stderr, ...step.stdout]
  const running = await startProcess(['bash', '-c', `exec ${step.command}`], { cwd: directory, env })
  const printed = () => running.lines.join('\n')
  const has = (lines: readonly string[]) => () => matches(lines, printed())
  const seen = (lines: readonly string[]) =>
    until(has(lines), { what: step.command, timeoutMs: TIMEOUT_MS }).then(
      () => [],
      () => [`$& ${step.command}   # line ${step.line}\n${linesOf(printed()).join('\n')}`],
    )
  const begins = expected.findIndex((line) => line !== ANY_LINES)
  await seen([...expected.slice(0, begins + 1), ANY_LINES])
  return {
    settle: () => seen(expected),
    stop: async () => {
      await running.stop()
    },
  }
}
