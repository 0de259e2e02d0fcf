/** Combines the remedies of several findings, so that one command covers all hosts, or all of an application. Pure. */
import { groupBy } from '../../lib/util/group-by.ts'

/** The parts with the same prefix and suffix become one command, which has the arguments of all of them. */
export interface CommandPart {
  readonly prefix: string
  readonly args: readonly string[]
  /** Between the arguments. Defaults to a space. */
  readonly separator?: string
  readonly suffix?: string
  /** The ID of another item, which could fail after the command without this part. Skipping that item omits the part. */
  readonly anticipates?: string
}

/** A string is a complete command. */
export type Remedy = string | CommandPart

export function execOn(machine: string, command: string): CommandPart {
  return { prefix: 'flotilla exec', args: [machine], separator: ',', suffix: `-- ${command}` }
}

/** Returns a function that gives the complete command for any of the remedies. */
export function combineRemedies(remedies: readonly Remedy[]): (remedy: Remedy) => string {
  const keyOf = ({ prefix, suffix }: CommandPart): string => JSON.stringify([prefix, suffix])
  const parts = remedies.filter((remedy): remedy is CommandPart => typeof remedy !== 'string')
  const groups = groupBy(parts, keyOf)
  return (remedy) => {
    if (typeof remedy === 'string') return remedy
    const { prefix, separator = ' ', suffix } = remedy
    const args = new Set(groups.get(keyOf(remedy))?.flatMap((part) => part.args))
    return [prefix, [...args].join(separator), suffix].filter(Boolean).join(' ')
  }
}
