/**
 * The interface between the agent and the service manager of the machine.
 *
 * Every driver meets this contract, which test/suites/unit-driver-suite.ts verifies:
 * - Operations are idempotent. They return once the manager has accepted the job, not once the service is up: `observe`
 *   reports the outcome, and `changes` signals when to call it.
 * - An operation on several units reports a separate outcome for each.
 * - Every call has a timeout, and rejects with `DriverUnavailableError` while the manager is unreachable.
 */

import type { LogLine } from '../../lib/domain/agent-api/journal-entry.ts'
import type { ObservedUnit } from '../../lib/domain/agent-api/observed-unit.ts'
import type { Usage } from '../stats/usage.ts'

export interface UnitDriver extends UnitControl, UnitObservation, UnitAccess {
  readonly kind: 'system' | 'user' | 'process' | 'fake'
  /** Returns a message naming the option that the driver does not support, if there is one. */
  unsupported(file: UnitFile): string | undefined
  /**
   * Returns the manager's warnings about ignored lines, by unit name. A driver without this method honors everything
   * that it does not reject.
   */
  readonly ignored?: (files: readonly UnitFile[]) => Promise<ReadonlyMap<string, readonly string[]>>
  /** Stops exclusive units in time, even without the agent. Required to run exclusive units. */
  readonly fence?: (times: FenceTimes) => Fence
  /** Only the system instance of systemd confines workloads. */
  readonly slices?: Slices
  /** Disconnects from the manager. `stopUnits` (used when `up --here` exits) first removes all installed units. */
  close(options?: { readonly stopUnits?: boolean }): Promise<void>
}

/** The slices of lib/os/slices.ts. */
export interface Slices {
  /** The manager's own cgroup. */
  readonly root: string
  /** Creates and starts the slices. Idempotent. */
  prepare(): Promise<void>
  setBudget(budget: Budget): Promise<void>
}

/** What all workloads may use together. */
export interface Budget {
  readonly memoryBytes: number
  readonly tasks: number
}

export interface UnitControl {
  /**
   * Writes and links the files and their drop-ins, and removes obsolete drop-ins. Reloads the manager once, and only if
   * a loaded file changed.
   */
  install(files: readonly UnitFile[]): Promise<readonly Outcome[]>
  /** Stops the units, resets their failed state and removes links and files. Resolves once they have stopped. */
  remove(names: readonly string[]): Promise<readonly Outcome[]>
  start(names: readonly string[]): Promise<readonly Outcome[]>
  stop(names: readonly string[]): Promise<readonly Outcome[]>
  /** Restarts the units with the installed content, starting those that are not running. */
  restart(names: readonly string[]): Promise<readonly Outcome[]>
}

interface UnitObservation {
  /** Returns an entry for every name. Unknown units have loadState `not-found`. */
  observe(names: readonly string[]): Promise<ReadonlyMap<string, ObservedUnit>>
  /**
   * Resource usage of the installed units that have processes. Loads no unit, so it can be polled. A driver may reuse
   * the entry in `known` for a unit that has been idle since.
   */
  usage(known?: ReadonlyMap<string, Usage>): Promise<ReadonlyMap<string, Usage>>
  /** The listening sockets of the machine, or undefined if they cannot be determined. Never rejects. */
  readonly listening?: (signal: AbortSignal) => Promise<readonly ListeningSocket[] | undefined>
  /** Files that this driver has installed, by name. */
  installed(): Promise<ReadonlyMap<string, UnitFile>>
  /** Yields the names of units that may have changed, until `signal` aborts. '' requests a full resync. */
  changes(signal: AbortSignal): AsyncIterable<readonly string[]>
  /** The manager's explanation for a rejected or failed unit, or ''. */
  explain(name: string): Promise<string>
  journal(name: string, options: JournalOptions): AsyncIterable<LogLine>
}

export interface ListeningSocket {
  readonly port: number
  readonly protocol: 'TCP' | 'UDP'
  readonly address: string
  /** The manager's unit that owns the socket, if any. */
  readonly unit?: string
  /** ID of the Docker container that owns the socket. */
  readonly container?: string
}

/** Operator access to running units. */
export interface UnitAccess {
  /** Refused if no such process is running. */
  signal(name: string, signal: NodeJS.Signals, who: KillTarget): Promise<Outcome>
  /** Runs ExecReload= and waits for it to finish. */
  reload(name: string): Promise<Outcome>
  /** The invocation ID, which changes with each start; '' if the unit is unknown or has never run. */
  invocation(name: string): Promise<string>
  /**
   * Streams the log as JSON lines in journal format (journal-entry.ts); chunks need not end at a line break. Without a
   * name, streams the whole machine's log. Applies backpressure and ends when the signal aborts. Rejects with
   * DriverUnavailableError if the log cannot be read.
   */
  log(name: string | undefined, options: JournalOptions): AsyncIterable<Uint8Array>
}

/**
 * The targets of a signal, as in systemctl: the main process, the control process (ExecStartPre=, ExecReload= and so
 * on), or all processes of the unit.
 */
export const KILL_TARGETS = ['main', 'control', 'all'] as const
export type KillTarget = (typeof KILL_TARGETS)[number]

/** `refused` is the manager's error message, and is absent on success. */
export interface Outcome {
  readonly name: string
  readonly refused?: string
}

export interface DropIn {
  /** A file name ending in `.conf`. Drop-ins apply in name order. */
  readonly name: string
  readonly content: string
}

export interface UnitFile {
  readonly name: string
  readonly content: string
  /** Absent is equivalent to empty. `installed` returns them sorted by name. */
  readonly dropIns?: readonly DropIn[]
}

export interface JournalOptions {
  /** Number of most recent lines to start with. Defaults to all. */
  readonly lines?: number
  readonly follow?: boolean
  /** Resume after this cursor. */
  readonly after?: string
  /** Start time in µs since the epoch; a driver without an index may return older lines. Excludes `after`. */
  readonly sinceUs?: number
  readonly signal: AbortSignal
}

/** The manager is unreachable. The agent changes nothing and retries. */
export class DriverUnavailableError extends Error {}

/**
 * Prevents an exclusive unit from running twice (docs/design/units.md): the service manager stops the unit shortly before
 * the machine's lease expires, whether or not the agent is alive.
 *
 * Contract:
 * - Unless the fence is extended, no exclusive unit runs or can be started, even manually.
 * - `extend` is one message with an absolute deadline, so a delayed message cannot prolong a run.
 * - Each exclusive unit has a gate. All gates close when the fence expires, and extending it does not reopen them.
 */
export interface Fence {
  /** Returns the reason if a unit with this file cannot be exclusive. */
  unsupported(file: UnitFile): string | undefined
  /** The drop-in that ties the unit to its gate. */
  dropIn(file: UnitFile, claim: FencedClaim): DropIn
  /** Installs the fence. An extension by a previous agent stays valid, for at most one lease from now. */
  prepare(): Promise<void>
  /**
   * Lets running units continue until `untilUs`, even while the manager is unresponsive. Has no effect once the fence
   * has expired; that requires `extend`.
   */
  keepRunning(untilUs: number): void
  /** Lets exclusive units run until `untilUs` on the monotonic clock. Rejects unless the manager confirms it. */
  extend(untilUs: number): Promise<void>
  /** Allows the unit to start. Returns the manager's error if the fence has expired. */
  open(uid: string): Promise<string | undefined>
  /** Stops the unit and prevents it from starting. */
  close(uid: string): Promise<void>
  /** UIDs of the units whose gates are open. */
  openGates(): Promise<ReadonlySet<string>>
}

export interface FencedClaim {
  readonly uid: string
  /** Increases with each holder; undefined before the first claim. */
  readonly token: string | undefined
}

export interface FenceTimes {
  /** Time from sending a renewal until the units are stopped. */
  readonly stopAfterMs: number
  /** Grace period for a unit to exit. */
  readonly graceMs: number
  /** Maximum delay of the manager's timers. */
  readonly accuracyMs: number
}

/** For an 8 s lease: 6 s, 1 s and 0.1 s, so units are gone 0.9 s before another machine may claim them. */
export function fenceTimes(leaseDurationMs: number): FenceTimes {
  return {
    stopAfterMs: (leaseDurationMs * 6) / 8,
    graceMs: leaseDurationMs / 8,
    accuracyMs: leaseDurationMs / 80,
  }
}
