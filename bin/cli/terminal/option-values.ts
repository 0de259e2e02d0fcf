/** Keeps options with a variable number of values from consuming the arguments that follow them. */
import type { Command } from 'commander'

const BOOLEAN = /^(?:true|false|yes|no|on|off|0|1)$/i

/** Applies to the command and all its subcommands. Call it after they are defined. */
export function protectArguments(command: Command): void {
  for (const subcommand of command.commands) protectArguments(subcommand)
  if (!command.options.some(({ variadic, optional }) => variadic || optional)) return
  const parseOptions = command.parseOptions.bind(command)
  command.parseOptions = (words) => {
    const { operands, unknown } = parseOptions(withExplicitBooleans(command, words))
    const missing = command.registeredArguments.filter(({ required }) => required).length - operands.length
    return { operands: [...reclaimValues(command, words, missing), ...operands], unknown }
  }
}

/** In `--wait unit web`, `unit` is an argument. In `--wait false unit web`, `false` is the option's value. */
function withExplicitBooleans({ options }: Command, words: readonly string[]): string[] {
  const flags = options.flatMap(({ flags, long }) => (flags.endsWith('[bool]') ? [long] : []))
  return words.map((word, at) => (flags.includes(word) && !BOOLEAN.test(words[at + 1] ?? '') ? `${word}=true` : word))
}

/** Takes up to `count` words back from the end of a variadic option's values. Each occurrence keeps one value. */
function reclaimValues(command: Command, words: readonly string[], count: number): string[] {
  const reclaimed: string[] = []
  for (const option of command.options.filter(({ variadic }) => variadic)) {
    const values: string[] = command.getOptionValue(option.attributeName()) ?? []
    for (let at = words.length - 1; at > 0 && reclaimed.length < count; at--) {
      const [previous = '', word = ''] = words.slice(at - 1, at + 1)
      if (values.includes(previous) && values.includes(word))
        reclaimed.unshift(...values.splice(values.lastIndexOf(word), 1))
    }
  }
  return reclaimed
}
