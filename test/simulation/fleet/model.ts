/** The interfaces through which the tasks, hosts, invariants and substitutes of a fleet see each other. */
import type { UnitDriver } from '../../../node-agent/units/driver.ts'
import type { Violation } from '../protocol.ts'
import type { Disk, Files, Inode } from '../runtime/disk.ts'
import type { Network } from '../runtime/network.ts'
import type { Daemon } from './daemon.ts'
import type { Server } from './server.ts'

export interface TaskSpec {
  /** The name of the pod or unit. */
  readonly name: string
  readonly workload: string
  readonly version: string
  readonly dataPath: string | undefined
  /** Undefined if the task never becomes ready. */
  readonly startupMs: number | undefined
  /** The task then exits with code 0. Without it, the task runs until it is stopped. */
  readonly durationMs?: number | undefined
  /** Called when the task has become ready or has exited. */
  readonly onChange: () => void
}

export interface Task {
  readonly host: Host
  readonly spec: TaskSpec
  readonly directory: Inode | undefined
  readonly startedMs: number
  readonly pid: number
  readonly state: 'starting' | 'ready' | 'stopping' | 'exited'
  /** When it has finished its work, and exited with code 0. */
  readonly completedMs: number | undefined
  stop(): void
  kill(): void
}

export interface Host {
  readonly fleet: FleetView
  readonly name: string
  readonly dataDir: string
  readonly machineID: string
  readonly bootID: string
  readonly disk: Disk
  readonly agent: Daemon
  readonly systemd: UnitDriver
  readonly tasks: Set<Task>
  readonly containers: Map<string, Task>
  onContainerChange: (() => void) | undefined
  powerOn(): void
  powerOff(): void
}

export interface SavedDirectory {
  readonly path: string
  readonly files: Files
}

export type Defect = 'no fence' | 'no final pass'

/** The fleet without the faults that a scenario injects. */
export interface FleetView {
  readonly network: Network
  readonly server: Server
  readonly hosts: readonly Host[]
  readonly snapshots: Map<string, readonly SavedDirectory[]>
  readonly startedTasks: Task[]
  readonly defects: ReadonlySet<Defect>
  readonly data: { onStart(task: Task): void; appendRow(task: Task): void; checkStored(): void }
  readonly exclusivity: { onStart(task: Task): void }
  readonly budgets: { onStop(task: Task): void; suspend(): void }
  host(name: string): Host
  listTasks(workload: string): Task[]
  report(violation: Violation): void
  onWrite(place: string, description: string): void
}
