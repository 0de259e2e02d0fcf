/** Condition types and reasons of a Unit. Scripts depend on these values. */

/** Set to False by the scheduler, with the reason, and to True by the agent that claims the unit. */
export const SCHEDULED = 'Scheduled'
export type ScheduledReason = 'Bound' | 'NoMachineFits' | 'NoMachines'

/** Whether the unit is running. Set by the agent that holds it. */
export const ACTIVE = 'Active'
export type ActiveReason =
  | 'Running'
  /** A oneshot service finished successfully. */
  | 'Completed'
  /** Another type of service exited successfully and is not restarted. */
  | 'Exited'
  /** A Condition…= setting in the unit file was not met. */
  | 'Skipped'
  | 'Starting'
  | 'Failed'
  | 'Refused'
  | 'Stopped'
  | 'NotSupported'
  | 'ConfigMissing'
  | 'StateMissing'

/** Whether the readiness probe succeeds. Set by the agent, and only on units that have a probe. */
export const READY = 'Ready'

/**
 * Only on unit sets. False means that the rollout is stalled. The reason Complete means that all instances are up to
 * date.
 */
export const PROGRESSING = 'Progressing'
/** A reason of Progressing: no instance was updated or became available for `progressDeadlineSeconds`. */
export const DEADLINE_EXCEEDED = 'ProgressDeadlineExceeded'
/** The reason of a rollout that waits because its next step would lose traffic. */
export const BLOCKED = 'Blocked'

interface TriggeredStatus {
  readonly trigger?: { readonly name: string } | undefined
  readonly systemd?: { readonly activeState?: string | undefined } | undefined
  readonly conditions?: readonly { readonly type: string; readonly reason: string }[] | undefined
}

const IDLE_REASONS: ReadonlySet<string> = new Set<ActiveReason>(['Stopped', 'Completed', 'Exited'])

/** The timer, socket or path unit that an idle unit is waiting for, if any. */
export function findAwaitedTrigger(status: TriggeredStatus | undefined): string | undefined {
  if (status?.trigger === undefined || status.systemd?.activeState !== 'inactive') return undefined
  const isIdle = status.conditions?.some(({ type, reason }) => type === ACTIVE && IDLE_REASONS.has(reason))
  return isIdle ? status.trigger.name : undefined
}
