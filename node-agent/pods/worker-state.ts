import type { Step } from './plan.ts'
import type { ResizeFailure } from './resize/plan.ts'
import type { StartFailure } from './start-failure.ts'
import type { StatusInputs } from './status.ts'

/** In-memory state of a pod. An agent restart loses it, so failed steps are then retried immediately. */
export interface PodWorkerState {
  readonly startFailures: Map<string, StartFailure>
  readonly backoffsMs: Map<string, number>
  readonly resizeFailures: Map<string, ResizeFailure>
  /** Steps in flight, by container name; '' is the sandbox. */
  readonly inFlight: Map<string, StepInFlight>
  /** Containers being created while the sandbox starts, by name. */
  readonly pendingCreates: Map<string, PendingCreate>
  /** Termination messages by container ID. */
  terminationMessages: ReadonlyMap<string, string>
  /** How often removing containers or files has failed, for the backoff. */
  cleanupFailures: number
  /** The faults that have been reported as Events. */
  reportedFaults: readonly string[]
  /** Why the pod is being evicted. */
  evictionMessage?: string
  isPressureVictim?: boolean
  /** When the agent first saw the deletion; the grace period starts then. */
  deletedAtMs?: number
  /** What the pod's current status was computed from, once the API shows that status. */
  reportedInputs?: StatusInputs
  /** The first observation that reflects the latest step. Planning from an earlier one would repeat the step. */
  minObservation: number
}

interface PendingCreate {
  readonly sandboxId: string
  readonly attempt: number
  readonly id: Promise<string>
}

export interface StepInFlight {
  readonly do: Step['do']
  /** The step's deadline, or infinity. */
  readonly untilMs: number
}

export function createPodWorkerState(): PodWorkerState {
  return {
    startFailures: new Map(),
    backoffsMs: new Map(),
    resizeFailures: new Map(),
    inFlight: new Map(),
    pendingCreates: new Map(),
    terminationMessages: new Map(),
    cleanupFailures: 0,
    reportedFaults: [],
    minObservation: 0,
  }
}
