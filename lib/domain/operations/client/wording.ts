/** Lets a command report the progress of an apply or a deletion in its own terms instead of kubectl's. */
import type { ResourceType } from '../../../client/resources.ts'

export interface Subject {
  readonly type: ResourceType
  readonly name: string
}

export interface ObjectOutcome extends Subject {
  /** Such as `created`, `unchanged` or `deleted`. */
  readonly outcome: string
  readonly isDryRun?: boolean
}

export interface Wording {
  /** Undefined if the command has no term for the object. */
  name(subject: Subject): string | undefined
  printOutcome(outcome: ObjectOutcome): void
}

export function formatOutcome(subject: string, { outcome, isDryRun }: ObjectOutcome): string {
  return `${subject} ${outcome}${isDryRun ? ' (server dry run)' : ''}`
}
