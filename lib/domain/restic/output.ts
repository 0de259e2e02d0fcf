/** Interprets the standard output of restic's commands with `--json`. */
import * as z from 'zod'

/** Such as `[0:00] 100.00%  2 / 2 snapshots`, which restic 0.19.0 prints before the result of `stats`. */
const PROGRESS_LINE = /^\[\d+:/
const Status = z.object({
  message_type: z.literal('status'),
  total_files: z.number().default(0),
  files_done: z.number().default(0),
})

/** For a command that prints one value. Throws if it is not JSON. */
export function parseResult(output: string): unknown {
  const lines = output.split('\n').filter((line) => !PROGRESS_LINE.test(line))
  return JSON.parse(lines.join('\n'))
}

/** A number that grows with every file that restic finds or finishes. It is 0 unless the line is a status message. */
export function countFiles(line: string): number {
  if (!line.includes('"status"')) return 0
  try {
    // restic 0.14 may start the line with a terminal's escape sequence.
    const status = Status.parse(JSON.parse(line.slice(line.indexOf('{'))))
    return status.total_files + status.files_done
  } catch {
    return 0
  }
}
