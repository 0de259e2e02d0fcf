/** The messages between the simulator and its worker. */

/**
 * A `machine` loses power, and boots again. So does the `leader`, which is the host of the server and the controllers.
 * The `terminal` of a command hangs up.
 */
export type Victim = 'server' | 'controllers' | 'leader' | 'terminal' | `agent-${string}` | `machine-${string}`

export interface Crash {
  readonly victim: Victim
  /** The number of the write in the trace. */
  readonly afterWrite: number
}

export interface RunRequest {
  readonly scenario: string
  readonly seed: number
  readonly crash?: Crash | undefined
}

export interface Violation {
  /** `scenario` is a failed expectation, or an exception in any process. */
  readonly invariant: 'erased' | 'stale' | 'exclusive' | 'budget' | 'convergence' | 'keys' | 'scenario'
  readonly message: string
}

export interface RunResult {
  readonly violations: readonly Violation[]
  /** The place of each write that a crash can follow: `store`, or the name of a machine. */
  readonly writes: readonly string[]
  readonly trace: readonly string[]
}

export interface ScenarioInfo {
  readonly name: string
  /** The processes that a sweep kills. */
  readonly victims?: readonly Victim[]
  /** For a control: the run passes only if it has exactly these violations. */
  readonly expected?: readonly RegExp[]
}

export const RANDOM_SCENARIO = 'random'
