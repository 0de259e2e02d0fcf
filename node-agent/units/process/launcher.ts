/** The interface between a service's supervisor and the operating system. The fake driver simulates it. */
import type { Exit } from './service-state.ts'

export interface LaunchRequest {
  readonly unit: string
  /** 32 hex digits, unique per start, passed to every process as $INVOCATION_ID. */
  readonly invocation: string
  readonly path: string
  readonly argv0: string
  readonly args: readonly string[]
  readonly environment: ReadonlyMap<string, string>
  readonly workingDirectory: string
  readonly uid: number | undefined
  readonly gid: number | undefined
  readonly umask: number
  readonly limits: readonly string[]
  readonly discardsOutput: { readonly stdout: boolean; readonly stderr: boolean }
}

export interface RunningProcess {
  readonly pid: number
  readonly startTicks: number
  readonly exited: Promise<Exit>
}

export interface Launcher {
  /** Resolves when the program runs; rejects with LaunchError when it could not be executed. */
  launch(request: LaunchRequest): Promise<RunningProcess>
  /** Finds a previous agent's process by PID and start time, or else by invocation ID. */
  adopt(process: Pick<RunningProcess, 'pid' | 'startTicks'>, invocation: string): RunningProcess | undefined
  /** The live processes of the invocation, including the main process. */
  membersOf(invocation: string, leaderPid: number): Promise<readonly number[]>
  /** Ignores processes that have already exited. */
  signal(pid: number, signal: NodeJS.Signals): void
}

/** A failure before exec, with systemd's exit status (200 CHDIR, 203 EXEC, 217 USER …; 0 for result `resources`). */
export class LaunchError extends Error {
  readonly status: number
  constructor(status: number, message: string) {
    super(message)
    this.status = status
  }
}
