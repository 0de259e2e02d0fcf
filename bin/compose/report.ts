/** Prints the output of the Compose commands: results to standard output, and everything else to standard error. */
import type { ApiObject } from '../../crds/kind/kind.ts'
import { type OutputOption, printObjects, printOutcome } from '../../lib/domain/operations/apply/apply.ts'
import type { ObjectOutcome } from '../../lib/domain/operations/client/wording.ts'
import type { Session } from '../cli/client/session.ts'
import { step } from '../cli/terminal/progress.ts'

export interface Reporter {
  /** Progress, or a hint. */
  note(text: string): void
  /** Prints each text once, because a project can be planned several times. */
  warn(text: string): void
  /** Announces long work, and shows that it is still running. */
  step<T>(title: string, work: () => Promise<T>): Promise<T>
  /** Like `step`, but silent unless the work takes noticeable time. */
  progress<T>(work: () => Promise<T>, describe: () => string): Promise<T>
  /** Passes on the progress output of another program. */
  relay(chunk: Buffer): void
  /** A line of the command's result. */
  line(text: string): Promise<void>
  /** Reports what happened to an object. `-o name` lists only those with an `after`. */
  outcome(result: ObjectOutcome & { readonly after?: ApiObject }): Promise<void>
  /** Prints only with `-o json` and `-o yaml`. */
  objects(objects: readonly ApiObject[]): Promise<void>
}

const FIRST_PROGRESS_MS = 1_000
const PROGRESS_INTERVAL_MS = 5_000

export function createReporter(session: Session, options: OutputOption = {}): Reporter {
  const { out } = session
  const warned = new Set<string>()
  return {
    note: out.note,
    warn: (text) => {
      if (!warned.has(text)) out.note(`Warning: ${text}`)
      warned.add(text)
    },
    step: (title, work) => step(out, title, work),
    progress: (work, describe) => {
      const print = (): void => {
        out.note(describe())
        timer = setTimeout(print, PROGRESS_INTERVAL_MS)
      }
      let timer = setTimeout(print, FIRST_PROGRESS_MS)
      return work().finally(() => clearTimeout(timer))
    },
    relay: (chunk) => void session.io.stderr.write(chunk),
    line: out.line,
    outcome: ({ after, ...result }) =>
      printOutcome(
        session,
        { result, type: result.type, ...(after && { object: after }), notes: [], isFailed: false },
        options,
      ),
    objects: (objects) => printObjects(session, objects, options),
  }
}
