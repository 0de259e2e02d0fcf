/** The log search API: the container logs of a namespace's current and deleted pods. Runs in browsers too. */

/** GET takes a `LogQuery` as URL parameters, and streams one `LogRecord` per line as JSON. */
export const LOGS_PATH = '/flotilla.dev/logs'
/** The reason of a warning, or of a cause of a log's 503, if the machine is known to be down. */
export const MACHINE_NOT_READY = 'MachineNotReady'
export const MAX_TAIL = 10_000

export interface LogQuery {
  readonly namespace: string
  /** With `name`: a pod or any of its owners, which may have been deleted. If absent, the whole namespace. */
  readonly kind?: string | undefined
  readonly name?: string | undefined
  readonly labelSelector?: string | undefined
  readonly container?: string | undefined
  /** In RFC 3339 format. */
  readonly since?: string | undefined
  readonly until?: string | undefined
  /** An RE2 pattern. */
  readonly grep?: string | undefined
  /** Returns only this many of the newest matching lines. */
  readonly tail?: number | undefined
}

export interface ContainerLine {
  readonly type: 'Line'
  /** In RFC 3339 format, with nine fractional digits. */
  readonly time: string
  readonly machine: string
  readonly pod: string
  readonly container: string
  readonly message: string
}

/** Explains why lines may be missing. */
export interface LogWarning {
  /** `Unanswered`: the machine could not be searched. `Incomplete`: lines in the period were discarded or are damaged. */
  readonly type: 'Unanswered' | 'Incomplete'
  /** `AgentTooOld`: it cannot search, but `pods/log` reads its current pods. Such a warning precedes all lines. */
  readonly reason?: 'AgentTooOld' | typeof MACHINE_NOT_READY | undefined
  readonly machine: string
  readonly message: string
}

/** Lines are ordered by time. */
export type LogRecord = ContainerLine | LogWarning
