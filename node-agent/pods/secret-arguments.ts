/** The agent's part of lib/domain/workloads/secret-arguments.ts. Users who may not read Secrets can read its messages. Pure. */
import { isSecretArgumentName } from '../../lib/domain/workloads/secret-arguments.ts'

const START_CAUSES = ['executable file not found', 'no such file or directory', 'permission denied', 'is a directory']

/** The first word is left out, because a start error is masked by looking its program up in the environment. */
const LATER_ARGUMENT = /^FLOTILLA_(?:COMMAND|ENTRYPOINT)_[1-9]\d*=/

/** Removes the variables that only carried the container's arguments, so that its environment is as under Compose. */
export function withoutExpandedArguments(environment: readonly string[]): string[] {
  return environment.filter((line) => !LATER_ARGUMENT.test(line))
}

/** The values in a container's `NAME=value` lines, by the word `$(NAME)` that stands for each. */
export function readSecretArguments(environment: readonly string[] | null): Map<string, string> {
  const values = new Map<string, string>()
  for (const line of environment ?? []) {
    const name = line.slice(0, line.indexOf('='))
    if (isSecretArgumentName(name)) values.set(`$(${name})`, line.slice(name.length + 1))
  }
  return values
}

/** Masking would not be enough, because a program may print a part of an argument, or encode it. */
export function describeWithheldOutput(exitCode: number): string {
  return `exit code ${exitCode}; the output is withheld because the command has arguments from a Secret; run it with "flotilla exec"`
}

/** The runtime quotes the program that it cannot start, which may be a whole command line that was not split. */
export function withoutProgram(startError: string): string {
  const start = startError.search(/exec: |exec \/|executable file `/)
  if (start < 0) return startError
  const cause = START_CAUSES.find((text) => startError.includes(text)) ?? 'cannot be started'
  return `${startError.slice(0, start)}exec: the program, whose name is in a Secret: ${cause}`
}
