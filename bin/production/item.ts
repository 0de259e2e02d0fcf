/** An item of the checklist, and the findings that it reports. */
import type { FactName, Facts, ObservedByName } from './facts.ts'
import type { Remedy } from './remedies.ts'

/** In the report, the remedies have been combined into strings. */
export interface Finding<Command extends Remedy = Remedy> {
  /** `exempt`: the item does not apply to the subject, which the user should know. */
  readonly state: 'failed' | 'unknown' | 'exempt' | 'skipped'
  /** A machine, an object or a host name, as `--skip` accepts it. Absent if the finding is about the fleet. */
  readonly subject?: string
  readonly message: string
  /** The `flotilla` commands that fix it, in order. The user replaces the words in capitals. */
  readonly commands: readonly Command[]
}

export interface Item<Needed extends FactName = FactName> {
  /** Part of the command line and of the JSON output, so it never changes. */
  readonly id: string
  /** States what is true if the item passes. */
  readonly title: string
  /** The item is unknown unless all of these were read. */
  readonly needs: readonly Needed[]
  /** Pure. */
  readonly judge: (facts: Pick<Facts, Needed>) => readonly Finding[]
}

export const ADD_MACHINE_COMMAND = 'flotilla machine add root@HOST'
export const UPGRADE = 'flotilla upgrade PACKAGE'

/** Lets `judge` use only the facts in `needs`. */
export function defineItem<Needed extends FactName>(item: Item<Needed>): Item {
  return item
}

export function failed(message: string, ...commands: Remedy[]): Finding {
  return { state: 'failed', message, commands }
}

export function unknown(message: string): Finding {
  return { state: 'unknown', message, commands: [] }
}

export function exempt(message: string): Finding {
  return { state: 'exempt', message, commands: [] }
}

export function about(subject: string, finding: Finding | undefined): Finding[] {
  return finding ? [{ ...finding, subject }] : []
}

/** A subject that could not be observed is unknown. */
export function judgeEach<T>(
  subjects: ObservedByName<T>,
  judge: (value: T, name: string) => Finding | undefined,
): Finding[] {
  return [...subjects].flatMap(([name, observed]) =>
    about(name, 'error' in observed ? unknown(observed.error) : judge(observed.value, name)),
  )
}
