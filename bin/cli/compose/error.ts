/** The error that the Compose code throws for every failure. */
import { CommandFailure } from '../terminal/failure.ts'

/** A sentence with a remedy, or a message that already has its prefix, such as a refusal by the server. */
export type Problem = string | { readonly formatted: string }

export class ProjectError extends CommandFailure {
  readonly problems: readonly Problem[]

  constructor(problems: string | readonly Problem[], options?: ErrorOptions) {
    const list = typeof problems === 'string' ? [problems] : problems
    super(list.map(formatProblem), options)
    this.problems = list
    // Callers that quote the message add their own prefix.
    this.message = list.map((problem) => (typeof problem === 'string' ? problem : problem.formatted)).join('\n')
  }
}

function formatProblem(problem: Problem): string {
  return typeof problem === 'string' ? `error: ${problem}` : problem.formatted
}
