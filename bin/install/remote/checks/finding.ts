/** The result of a check that has failed, or could not run. */
import { printable } from '../../../../lib/util/printable.ts'

/** The user may know better than these checks. A duplicate identity would harm another machine. */
export const IGNORABLE_CHECKS = ['network', 'ports', 'software', 'disk', 'clock', 'ranges'] as const
export type CheckName = (typeof IGNORABLE_CHECKS)[number] | 'identity' | 'etcd'

export interface Finding {
  /** An SSH destination as the user named it, or a member of the fleet. */
  readonly host: string
  /** An error stops the command before any host is changed. */
  readonly severity: 'error' | 'warning'
  readonly cause: string
  /** Lines of text, and commands from `commandBlock`. */
  readonly remedy: readonly string[]
}

export type Problem = Omit<Finding, 'host'>

export function error(cause: string, ...remedy: string[]): Problem {
  return { severity: 'error', cause, remedy }
}

export function warning(cause: string, ...remedy: string[]): Problem {
  return { severity: 'warning', cause, remedy }
}

/** Puts each command on a line of its own, so that the user can paste the block. */
export function commandBlock(introduction: string, commands: readonly string[]): string[] {
  return [`${introduction}:`, ...commands.map((command) => `  ${command}`)]
}

export function formatFinding({ host, severity, cause, remedy }: Finding): string {
  return [`${host}: ${severity}: ${cause}`, ...remedy].map(printable).join('\n  ')
}
