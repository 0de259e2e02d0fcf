/** Progress output of the long `os` commands. It goes to stderr, so that stdout holds only the results. */
import type { CommandContext } from '../client/session.ts'

const REPORT_INTERVAL_MS = 10_000

/** Announces a step, and reports every ten seconds that it is still running, with the text of `detail`. */
export async function step<T>(
  { note }: Pick<CommandContext, 'note'>,
  title: string,
  work: () => Promise<T>,
  detail: () => string | undefined = () => undefined,
): Promise<T> {
  const startMs = performance.now()
  note(title)
  const timer = setInterval(() => {
    const seconds = `${Math.round((performance.now() - startMs) / 1000)} s`
    note(`  ${[seconds, detail()].filter(Boolean).join(': ')}`)
  }, REPORT_INTERVAL_MS)
  try {
    return await work()
  } finally {
    clearInterval(timer)
  }
}
