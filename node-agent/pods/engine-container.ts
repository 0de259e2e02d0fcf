/** A container as the agent sees it. */
import type { ContainerSize } from './sandbox/resources.ts'

/** A volume that Docker has created for a `VOLUME` of the image. */
export interface AnonymousVolume {
  /** In the container. */
  readonly path: string
  readonly name: string
  /** On the machine. */
  readonly source: string
  /** That of the container. */
  readonly createdAt: string
}

export interface EngineContainer {
  readonly id: string
  readonly labels: Readonly<Record<string, string>>
  readonly state: 'created' | 'running' | 'paused' | 'restarting' | 'removing' | 'exited' | 'dead'
  readonly image: string
  readonly imageId: string
  /** ISO timestamps; undefined until the container has started or exited. */
  readonly startedAt: string | undefined
  readonly finishedAt: string | undefined
  readonly exitCode: number
  readonly isOutOfMemory: boolean
  /** Why Docker could not start it. */
  readonly error: string
  /** In the machine's PID namespace; 0 unless the container is running. */
  readonly pid: number
  readonly address: string | undefined
  /** Docker's log file, once the container has been started. */
  readonly logPath?: string | undefined
  /** As Docker has applied it. Absent until the container is inspected. */
  readonly size?: ContainerSize | undefined
  /** Absent if it has none. */
  readonly anonymousVolumes?: readonly AnonymousVolume[]
  /** Docker no longer has it; it is known from the agent's record (history.ts). */
  readonly isRemoved?: true
  /** Why the container is broken. Its state is then derived from Docker's list and the process table. */
  readonly fault?: string
  /** Docker may still report another state, so this one is not recorded. */
  readonly isUncertain?: true
  /** When something other than its program began to stop it. From the agent's record (docker-restarts.ts). */
  readonly interruptedAt?: string
  /** How many runs of the container have failed by themselves, up to this one. Also from the record. */
  readonly failures?: number
}

/** The state of a container that has not run yet. */
export const NOT_STARTED = {
  state: 'created',
  startedAt: undefined,
  finishedAt: undefined,
  exitCode: 0,
  isOutOfMemory: false,
  error: '',
  pid: 0,
  address: undefined,
} as const
