/** A workload's process, in a container or a systemd service. With a data directory, it appends rows until it exits. */
import type { Inode } from '../runtime/disk.ts'
import { kernel, SimulatedProcess } from '../runtime/kernel.ts'
import type { Host, Task, TaskSpec } from './model.ts'

const WRITE_EVERY_MS = 700
const SHUTDOWN_MS = 600

export class ModeledTask implements Task {
  readonly host: Host
  readonly spec: TaskSpec
  /** It stays open if it is renamed or removed. */
  readonly directory: Inode | undefined
  readonly startedMs = Date.now()
  readonly pid: number
  readonly #process: SimulatedProcess
  state: Task['state'] = 'starting'
  completedMs: number | undefined

  constructor(host: Host, spec: TaskSpec) {
    this.host = host
    this.spec = spec
    this.directory = spec.dataPath === undefined ? undefined : host.disk.get(spec.dataPath)
    this.pid = host.fleet.startedTasks.push(this)
    this.#process = new SimulatedProcess(spec.name, host.disk)
    this.#record(`starts version ${spec.version} in ${spec.dataPath ?? '/'}`)
    host.tasks.add(this)
    host.fleet.exclusivity.onStart(this)
    if (this.directory) {
      host.fleet.data.onStart(this)
      this.#keepWriting()
    }
    if (spec.startupMs !== undefined) this.#process.post(spec.startupMs, () => this.#becomeReady())
    if (spec.durationMs !== undefined) this.#process.post(spec.durationMs, () => this.#complete())
  }

  /** Sends SIGTERM. Like a database, the task writes once more before it exits. */
  stop(): void {
    if (this.state === 'stopping' || this.state === 'exited') return
    const wasReady = this.state === 'ready'
    this.state = 'stopping'
    this.#record('stops')
    if (wasReady) this.host.fleet.budgets.onStop(this)
    this.#process.post(SHUTDOWN_MS, () => {
      this.host.fleet.data.appendRow(this)
      this.kill()
      this.spec.onChange()
    })
  }

  kill(): void {
    this.state = 'exited'
    this.#process.kill()
    this.host.tasks.delete(this)
    this.#record('has exited')
  }

  #becomeReady(): void {
    if (this.state !== 'starting') return
    this.state = 'ready'
    this.spec.onChange()
  }

  #complete(): void {
    if (this.state === 'stopping') return
    this.completedMs = Date.now()
    this.kill()
    this.spec.onChange()
  }

  #keepWriting(): void {
    this.host.fleet.data.appendRow(this)
    this.#process.post(WRITE_EVERY_MS, () => this.#keepWriting())
  }

  #record(text: string): void {
    kernel.record(`task ${this.host.name}: ${this.spec.name} ${text}`)
  }
}
