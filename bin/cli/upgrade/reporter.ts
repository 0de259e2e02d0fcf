/** Prints the progress of an upgrade. The checks, the upload and the status overlap, so each line is printed once. */
import { describeProblem, type HostProgress } from '../../../lib/domain/upgrade/progress.ts'
import { printable } from '../../../lib/util/printable.ts'
import type { Output } from '../terminal/output.ts'

export interface Reporter {
  line(text: string): Promise<void>
  error(...lines: string[]): void
  host(progress: HostProgress, version: string): Promise<void>
}

export function createReporter(out: Pick<Output, 'line' | 'note'>): Reporter {
  const printed = new Set<string>()

  async function line(text: string): Promise<void> {
    if (printed.has(text)) return
    printed.add(text)
    await out.line(printable(text))
  }

  function error(...lines: string[]): void {
    const text = `error: ${lines.map(printable).join('\n  ')}`
    if (printed.has(text)) return
    printed.add(text)
    out.note(text)
  }

  async function host(progress: HostProgress, version: string): Promise<void> {
    const { name, phase, message } = progress
    switch (phase) {
      case 'Preparing':
        return line(`${name}: ${message ?? 'copying the package'}`)
      case 'Installing':
        return line(`${name}: installing ${version} and checking its health`)
      case 'Upgraded':
        return line(`${name}: upgraded and healthy`)
      case 'Staged':
      case 'UpToDate':
      case 'Skipped':
        return
      default:
        error(...describeProblem(progress))
    }
  }

  return { line, error, host }
}
