/** Parses an unfinished command line. Pure. */
import type { Argument, Command, Option } from 'commander'
import type { KubeconfigChoice } from '../cli/client/kubeconfig.ts'
import { LINE_COUNT } from '../cli/client/namespace-options.ts'

export interface TypedLine {
  /** The innermost command so far. */
  readonly command: Command
  /** Its name, after those of its groups. Aliases are resolved. */
  readonly path: readonly string[]
  /** Its arguments before the word that is being typed. */
  readonly before: readonly string[]
  readonly current: string
  /** The option that takes the current word as its value. */
  readonly option: Option | undefined
  /** The values of the options, by long flag if there is one. */
  readonly values: readonly (readonly [flag: string, value: string])[]
}

/** `words` follows the program's name and ends with the word under the cursor, which may be empty. */
export function readLine(words: readonly string[], program: Command): TypedLine {
  let command = program
  let option: Option | undefined
  const path: string[] = []
  const before: string[] = []
  const values: [string, string][] = []
  for (const word of words.slice(0, -1)) {
    const subcommand = command.commands.find((each) => [each.name(), ...each.aliases()].includes(word))
    if (option) {
      values.push([option.long ?? option.short ?? '', word])
      option = undefined
    } else if (word.startsWith('--') && word.includes('=')) {
      const at = word.indexOf('=')
      values.push([word.slice(0, at), word.slice(at + 1)])
    } else if (word.startsWith('-')) {
      option = command.options.find(({ long, short, required }) => required && [long, short].includes(word))
    } else if (subcommand && before.length === 0) {
      command = subcommand
      path.push(subcommand.name())
    } else before.push(word)
  }
  return { command, path, before, current: words.at(-1) ?? '', option, values }
}

/** The argument that the current word would be. */
export function findArgument({ command: { registeredArguments }, before }: TypedLine): Argument | undefined {
  return registeredArguments[before.length] ?? registeredArguments.find(({ variadic }) => variadic)
}

export function valuesOf({ values }: TypedLine, flag: string): string[] {
  return values.filter(([name]) => name === flag).map(([, value]) => value)
}

export function readChoice({ values }: TypedLine): KubeconfigChoice {
  return Object.assign({}, ...values.map(([flag, value]) => toChoice(flag, value)))
}

function toChoice(flag: string, value: string): KubeconfigChoice {
  if (flag === '--kubeconfig') return { kubeconfig: value }
  if (flag === '--data-dir') return { dataDir: value }
  const isNamespace = ['--namespace', '--project-name'].includes(flag) || (flag === '-n' && !LINE_COUNT.test(value))
  return isNamespace ? { namespace: value } : {}
}
