/** What the server, the controller and the commands agree on about a Rollout (docs/design/rollouts.md). Pure. */
import type { Metadata } from '../../../crds/kind/kind.ts'
import type { Rollout, RolloutSpec, RolloutStatus } from '../../../crds/rollout/rollout.ts'

export type RolloutPhase = NonNullable<RolloutStatus['phase']>

/** The content of `spec.sealedPlan`. */
export type Plan = Pick<RolloutSpec, 'steps' | 'command'>

export interface LogEntry {
  /** A command ends with the `result` of a failure. The `cause` repeats its explanation, for the diagnosis. */
  readonly to: 'stdout' | 'stderr' | 'result' | 'cause'
  /** Only on `stdout` does it include its line ends. */
  readonly text: string
}

/** The response of `rollouts/NAME/log?from=INDEX`. Without `from`, the response is text. */
export interface LogPage {
  readonly entries: readonly LogEntry[]
  readonly phase?: RolloutPhase | undefined
  readonly message?: string | undefined
}

const USER_PREFIX = 'flotilla:rollout:'

export function isFinalPhase(phase: RolloutPhase | undefined): boolean {
  return phase !== undefined && phase !== 'Progressing' && phase !== 'Reverting'
}

export function isFinished({ status }: Readonly<Rollout>): boolean {
  return isFinalPhase(status?.phase)
}

export function isCanceled({ metadata, spec }: Readonly<Rollout>): boolean {
  return spec.canceled === true || metadata.deletionTimestamp !== undefined
}

/** The user that the controller impersonates. The server replaces it with the Rollout's creator. */
export function formatRolloutUser({ namespace, name, uid }: Metadata): string {
  return `${USER_PREFIX}${namespace}/${name}/${uid}`
}

/** Undefined for any other user. */
export function parseRolloutUser(user: string): Required<Pick<Metadata, 'namespace' | 'name' | 'uid'>> | undefined {
  if (!user.startsWith(USER_PREFIX)) return undefined
  const [namespace = '', name = '', uid = ''] = user.slice(USER_PREFIX.length).split('/')
  return { namespace, name, uid }
}
