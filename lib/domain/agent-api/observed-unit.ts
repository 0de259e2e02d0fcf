/** The observed state of a unit. Every driver reports it in systemd's terms. */

import {
  type FieldValues,
  SYSTEMD_PROPERTIES,
  SYSTEMD_STATUS_FIELDS,
  type SystemdProperty,
  type SystemdStates,
  type SystemdStatus,
} from '../../../crds/unit/unit-systemd.ts'

export interface UnitState extends SystemdStates {
  readonly name: string
}

/** The properties of `status.systemd`, and those that only the agent uses. */
const PROPERTIES = {
  ...SYSTEMD_PROPERTIES,
  /** When the unit became active, in µs since the epoch; 0 if it is not active. */
  activeEnterTimestampUs: {
    property: 'ActiveEnterTimestamp',
    of: 'Unit',
    empty: 0,
    implied: (unit) => (isActive(unit) ? undefined : 0),
  },
} satisfies Readonly<Record<string, SystemdProperty>>

export type ObservedFacts = FieldValues<typeof PROPERTIES>

export interface ObservedUnit extends UnitState, ObservedFacts {
  /**
   * How the last job failed (failed, dependency, timeout, assert, unsupported), for an inactive unit whose state does
   * not show it. Absent if only a previous agent saw the job.
   */
  readonly jobResult?: string
  /** The unit is starting, and its previous start failed. The failed state in between may be too brief to observe. */
  readonly isRetry?: true
  /** Why the unit is inactive, if it has not failed. */
  readonly rest?: InactiveReason
}

export interface InactiveReason {
  /**
   * skipped: a condition failed and nothing ran; done: a oneshot service completed; exited: the main process of another
   * service exited on its own; stopped: the unit was stopped.
   */
  readonly how: 'skipped' | 'done' | 'exited' | 'stopped'
  /** The failed condition as written in the unit file: `ConditionPathExists=/etc/app`. */
  readonly unmet?: string
  /** An ExecCondition= did not run, because systemd could not set up its user, directory or sandbox. */
  readonly isSetupFailure?: boolean
  /** The manager has unloaded the unit, so `how` is inferred from the unit file. */
  readonly isGuess?: boolean
}

export async function readFacts(read: (property: SystemdProperty) => Promise<unknown>): Promise<ObservedFacts> {
  const values = Object.entries<SystemdProperty>(PROPERTIES).map(async ([name, property]) => {
    const value = await read(property)
    return [name, typeof property.empty === 'number' ? Number(value) : String(value)]
  })
  return Object.fromEntries(await Promise.all(values)) as ObservedFacts
}

export const EMPTY_UNIT_FACTS = Object.fromEntries(
  Object.entries(PROPERTIES).map(([name, { empty }]) => [name, empty]),
) as ObservedFacts

export function toSystemdStatus(unit: ObservedUnit): SystemdStatus {
  const names = Object.keys(SYSTEMD_STATUS_FIELDS) as (keyof SystemdStatus)[]
  return Object.fromEntries(names.map((name) => [name, unit[name]])) as SystemdStatus
}

export function isActive({ activeState }: Pick<SystemdStates, 'activeState'>): boolean {
  return activeState === 'active' || activeState === 'reloading'
}

/** True in every state that `stop` would change. */
export function isRunning(seen: ObservedUnit | undefined): boolean {
  return seen !== undefined && seen.activeState !== 'inactive' && seen.activeState !== 'failed'
}

export function isStopping(seen: ObservedUnit | undefined): boolean {
  return seen?.activeState === 'deactivating'
}

/** systemd's names for the exit statuses that mean it failed to execute the program. */
const EXIT_NAMES: Readonly<Record<number, string>> = {
  200: 'CHDIR',
  202: 'FDS',
  203: 'EXEC',
  205: 'LIMITS',
  206: 'OOM_ADJUST',
  208: 'STDIN',
  209: 'STDOUT',
  214: 'SETSCHEDULER',
  216: 'GROUP',
  217: 'USER',
  218: 'CAPABILITIES',
  219: 'CGROUP',
  222: 'STDERR',
  226: 'NAMESPACE',
  227: 'NO_NEW_PRIVILEGES',
  228: 'SECCOMP',
  233: 'RUNTIME_DIRECTORY',
  238: 'STATE_DIRECTORY',
  239: 'CACHE_DIRECTORY',
  240: 'LOGS_DIRECTORY',
  241: 'CONFIGURATION_DIRECTORY',
  243: 'CREDENTIALS',
}

export function describeResult(result: string, exitStatus: number): string {
  const exitName = EXIT_NAMES[exitStatus]
  if (result === 'exit-code' && exitStatus !== 0)
    return `exit-code: status ${exitStatus}${exitName ? `/${exitName}` : ''}`
  if (result === 'signal' || result === 'core-dump') return `${result}: killed by signal ${exitStatus}`
  return result
}

const JOB_RESULTS: Readonly<Record<string, string>> = {
  unsupported: 'units of this type are not supported on this machine',
  dependency: 'a dependency failed to start',
  timeout: 'the start job timed out',
  assert: 'an assertion failed',
}

/** Describes a job that failed before the unit had a result. */
export function describeJobResult(jobResult: string): string {
  return `not started: ${JOB_RESULTS[jobResult] ?? jobResult}`
}

const RESTS: Readonly<Record<InactiveReason['how'], string>> = {
  skipped: 'skipped because of an unmet condition check',
  done: 'finished successfully',
  exited: 'the main process exited successfully and is not restarted',
  stopped: 'stopped on the machine: manually, or by another unit (BindsTo=, PartOf=, Conflicts= …)',
}

export function describeInactiveReason({ how, unmet }: InactiveReason, exitStatus = 0): string {
  if (how === 'exited' && exitStatus !== 0)
    return `the main process ended with signal or exit code ${exitStatus} and is not restarted`
  return unmet ? `${RESTS[how]} (${unmet})` : RESTS[how]
}

/** The response body of a unit's `action` subresource: one line of JSON. */
export interface ActionResponse {
  /** Why the action was refused or left the unit failed. */
  readonly refused?: string
  readonly before?: ObservedUnit
  readonly after?: ObservedUnit
}
