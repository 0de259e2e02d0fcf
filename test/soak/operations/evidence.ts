/** What the clients and the operator saw. Times are Unix milliseconds, because Flotilla reports its own that way. */
import type { ApplicationName, NameWithRows, StoreName } from './applications.ts'

export interface Span {
  readonly fromMs: number
  readonly toMs: number
}

/** The requests to one application do not overlap, and are in order. */
export interface HttpResult extends Span {
  readonly application: ApplicationName
  /** The machine whose Ingress proxy got the request. Undefined if the application's name did not resolve. */
  readonly host: string | undefined
  /** The row that it wrote, which is acknowledged unless there is an error. */
  readonly row?: number
  readonly error?: string
}

/** The rows that a running application returned. */
export interface Reading extends Span {
  readonly store: NameWithRows
  readonly rows: readonly number[]
}

/** A Completed backup that the test has restored and started. It spans the time from its snapshot to its completion. */
export interface RestoredBackup extends Reading {
  readonly store: StoreName
  /** One for each volume of the store. */
  readonly snapshots: readonly string[]
  readonly error?: string
}

/** `report` is for a command that describes a problem, and may therefore exit with 1 or 3, but not with an error. */
export type Expectation = 'success' | 'failure' | 'report' | 'any'

export interface CommandResult extends Span {
  readonly step: number
  readonly text: string
  readonly expects: Expectation
  readonly exitCode: number
  readonly output: string
  /** The command that printed this one, or the notification that did. */
  readonly remedyFor?: string
}

/** An observation after a command that exited with 0, or that reported a revert. */
export interface Effect {
  readonly step: number
  readonly command: string
  readonly subject: string
  readonly expected: string
  readonly observed: string
}

/** From the command with which its owner stopped an application until it answered again. */
export interface Stop extends Span {
  readonly application: ApplicationName
}

/** It lasts until the fleet has settled. */
export interface PlayedStep extends Span {
  readonly number: number
  readonly name: string
  /** Whether a process or a host crashed, or a disk or a link failed. */
  readonly hasCrash: boolean
  readonly hasReboot: boolean
  /** Whether an operation may have evicted the primary of the replicated database. */
  readonly hasEvictions: boolean
  /** The stores whose machine was destroyed, or that were deployed again without their data. */
  readonly lostStores: readonly StoreName[]
  /** Why an operation could not be completed, or the fleet did not settle. */
  readonly failures: readonly string[]
  /** The load average of the test's host at the end. */
  readonly load: number
}

export interface Notification {
  readonly atMs: number
  readonly type: string
  readonly id?: string | undefined
  readonly object: string
  readonly text: string
  readonly undo?: string | undefined
}

export interface StatusReport extends Span {
  readonly output: string
}

export interface Evidence {
  readonly leaseMs: number
  /** The receiver's `--after`. */
  readonly notifyAfterMs: number
  readonly steps: PlayedStep[]
  readonly requests: HttpResult[]
  readonly stops: Stop[]
  readonly readings: Reading[]
  readonly backups: RestoredBackup[]
  readonly commands: CommandResult[]
  readonly effects: Effect[]
  readonly notifications: Notification[]
  readonly reports: StatusReport[]
}

/** The exit code of `timeout`. */
export const TIMED_OUT = 124

export function overlaps(a: Span, b: Span): boolean {
  return a.fromMs <= b.toMs && b.fromMs <= a.toMs
}

export function isDuringStop(request: HttpResult, stops: readonly Stop[]): boolean {
  return stops.some((stop) => stop.application === request.application && overlaps(stop, request))
}

export function formatTime(ms: number): string {
  return new Date(ms).toISOString().slice(11, 21)
}
