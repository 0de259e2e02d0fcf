/** The error that the Compose code throws for every failure. */
import { CommandFailure, type FailureOptions } from '../client/command-failure.ts'

/** A sentence with a remedy, or a message that already has its prefix, such as a refusal by the server. */
export type Problem = string | { readonly formatted: string }

export class ProjectError extends CommandFailure {
  readonly problems: readonly Problem[]

  constructor(problems: string | readonly Problem[], options?: FailureOptions) {
    const list = typeof problems === 'string' ? [problems] : problems
    super(list.map(formatProblem), options)
    this.problems = list
    // Callers that quote the message add their own prefix.
    this.message = list.map((problem) => (typeof problem === 'string' ? problem : problem.formatted)).join('\n')
  }
}

/** Waits for all, so that the user sees every problem at once. */
export async function collectProblems<T>(tasks: readonly Promise<T>[]): Promise<T[]> {
  const outcomes = await Promise.allSettled(tasks)
  const errors: unknown[] = outcomes.flatMap((outcome) => (outcome.status === 'rejected' ? [outcome.reason] : []))
  if (errors.length > 0 && errors.every((error) => error instanceof ProjectError))
    throw new ProjectError(errors.flatMap(({ problems }) => problems))
  return await Promise.all(tasks)
}

function formatProblem(problem: Problem): string {
  return typeof problem === 'string' ? `error: ${problem}` : problem.formatted
}
