/** Parses the values of Compose's flags, and refuses those that have no meaning on a fleet. */
import { type Command, InvalidArgumentError, Option } from 'commander'

export function parseCount(text: string): number {
  if (!/^\d{1,6}$/.test(text)) throw new InvalidArgumentError('expected a whole number')
  return Number(text)
}

export function appendScaleValue(text: string, earlier: ReadonlyMap<string, number> = new Map()): Map<string, number> {
  const [, service, count] = /^([^=]+)=(\d{1,6})$/.exec(text) ?? []
  if (service === undefined) throw new InvalidArgumentError('expected SERVICE=COUNT, such as web=3')
  return new Map([...earlier, [service, Number(count)]])
}

export function pullOption(): Option {
  return new Option('--pull <policy>', 'override pull_policy').choices(['always', 'missing', 'never'])
}

export function stopTimeoutOption(): Option {
  const description = 'time until a container is killed (default: its stop_grace_period)'
  return new Option('-t, --timeout <seconds>', description).argParser(parseCount)
}

export function waitTimeoutOption(): Option {
  return new Option('--wait-timeout <seconds>', 'how long to wait; 0 means no limit (default: 300)').argParser(
    parseCount,
  )
}

/** Accepts flags that the help omits: other spellings, and requests for what the command does anyway. */
export function acceptFlags(command: Command, flags: readonly string[]): void {
  for (const each of flags) command.addOption(new Option(each).hideHelp())
}

/** `alternatives` has the advice for each flag. */
export function refuseFlags(command: Command, alternatives: Readonly<Record<string, string>>): void {
  for (const [flags, alternative] of Object.entries(alternatives)) {
    const option = new Option(flags).hideHelp()
    command.addOption(option)
    command.on(`option:${option.name()}`, () => command.error(`error: ${option.long} is not supported; ${alternative}`))
  }
}
