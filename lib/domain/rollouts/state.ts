/** What the server, the controller and the commands agree on about a Rollout (docs/design/rollouts.md). Pure. */
import type { Metadata } from '../../../crds/kind/kind.ts'
import type { Rollout, RolloutSpec, RolloutStatus } from '../../../crds/rollout/rollout.ts'
import { toJson } from '../../encoding/json.ts'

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
  /** The name of the Rollout that must end before this one starts. */
  readonly waitsFor?: string | undefined
  /** No controller has ever led this fleet, so it is futile to wait for one. */
  readonly lacksControllers?: boolean | undefined
  /** It was rejected only because its project has changed since it was planned. */
  readonly isOutdated?: boolean | undefined
}

const USER_PREFIX = 'flotilla:rollout:'

/** The reason of the condition `Failed`, for a Rollout whose project has changed since it was planned. */
export const OUTDATED = 'Outdated'

/** In bytes. */
export function measurePlan({ steps, command }: Plan): number {
  return Buffer.byteLength(toJson([steps, command?.compose ?? null]))
}

/** Starts the identity with which a Rollout holds the lock of a Compose project. The origin of its plan follows. */
export function formatHolderPrefix({ namespace, name }: Metadata): string {
  return `rollout/${namespace}/${name} of `
}

export function isFinalPhase(phase: RolloutPhase | undefined): boolean {
  return phase !== undefined && phase !== 'Progressing' && phase !== 'Reverting'
}

export function isFinished({ status }: Readonly<Rollout>): boolean {
  return isFinalPhase(status?.phase)
}

export function isCanceled({ metadata, spec }: Readonly<Rollout>): boolean {
  return spec.canceled === true || metadata.deletionTimestamp !== undefined
}

/** Such Rollouts of a namespace run one at a time. Otherwise a revert could restore the other one's failed values. */
export function overlap({ spec: one }: Readonly<Rollout>, { spec: other }: Readonly<Rollout>): boolean {
  if (one.project !== undefined && one.project === other.project) return true
  const targets = new Set(one.targetDigests)
  return other.targetDigests?.some((target) => targets.has(target)) === true
}

/** Creation times have whole seconds. The version of an unchanged object tells the rest. */
export function byCreation({ metadata: one }: Readonly<Rollout>, { metadata: other }: Readonly<Rollout>): number {
  const byTime = (one.creationTimestamp ?? '').localeCompare(other.creationTimestamp ?? '')
  return byTime || Number(one.resourceVersion) - Number(other.resourceVersion)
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
