/** Models systemd during one boot. A service is `ExecStart=/bin/app WORKLOAD VERSION`, and outlives the agent. */
import { EventEmitter, on } from 'node:events'
import { join } from 'node:path'
import { EMPTY_UNIT_FACTS, type ObservedUnit } from '../../../lib/domain/agent-api/observed-unit.ts'
import { STATE_ROOT } from '../../../lib/domain/backups/state-directories.ts'
import type { Outcome, UnitDriver, UnitFile } from '../../../node-agent/units/driver.ts'
import { withSortedDropIns } from '../../../node-agent/units/unit-directory.ts'
import { elapse, kernel, rejectUnmodeled } from '../runtime/kernel.ts'
import { ModeledFence } from './fence.ts'
import type { Host, Task } from './model.ts'
import { ModeledTask } from './task.ts'

const STARTUP_MS = 200
const STOP_POLL_MS = 50
const STATES = {
  starting: { activeState: 'activating', subState: 'start' },
  ready: { activeState: 'active', subState: 'running' },
  stopping: { activeState: 'deactivating', subState: 'stop-sigterm' },
  exited: { activeState: 'inactive', subState: 'dead' },
} as const

const unmodeled = (): never => rejectUnmodeled("an operator's access to systemd")

export class ModeledSystemd implements UnitDriver {
  readonly kind = 'system'
  readonly #host: Host
  readonly #files = new Map<string, UnitFile>()
  readonly #tasks = new Map<string, Task>()
  /** The units that start once their previous process has exited. */
  readonly #startJobs = new Set<string>()
  readonly #fence = new ModeledFence(() => this.#stopFencedUnits())
  #notify: ((name: string) => void) | undefined

  readonly usage = unmodeled
  readonly journal = unmodeled
  readonly signal = unmodeled
  readonly reload = unmodeled
  readonly log = unmodeled
  readonly close = unmodeled
  readonly fence = (): ModeledFence => this.#fence

  constructor(host: Host) {
    this.#host = host
  }

  unsupported(): undefined {
    return undefined
  }

  async explain(): Promise<string> {
    return ''
  }

  async installed(): Promise<ReadonlyMap<string, UnitFile>> {
    return new Map(this.#files)
  }

  async invocation(name: string): Promise<string> {
    return String(this.#tasks.get(name)?.pid ?? '')
  }

  async observe(names: readonly string[]): Promise<ReadonlyMap<string, ObservedUnit>> {
    return new Map(names.map((name) => [name, this.#observeOne(name)]))
  }

  changes(signal: AbortSignal): AsyncIterable<readonly string[]> {
    const subscriber = kernel.current
    const emitter = new EventEmitter()
    this.#notify = (name) => subscriber.post(1, () => emitter.emit('change', name))
    return on(emitter, 'change', { signal })
  }

  async install(files: readonly UnitFile[]): Promise<readonly Outcome[]> {
    await elapse(1)
    for (const file of files) this.#files.set(file.name, withSortedDropIns(file))
    return files.map(({ name }) => ({ name }))
  }

  async remove(names: readonly string[]): Promise<readonly Outcome[]> {
    await this.stop(names)
    while (names.some((name) => this.#stateOf(name) !== 'exited')) await elapse(STOP_POLL_MS)
    return this.#submit('remove', names, (name) => this.#files.delete(name))
  }

  start(names: readonly string[]): Promise<readonly Outcome[]> {
    return this.#submit('start', names, (name) => this.#start(name))
  }

  stop(names: readonly string[]): Promise<readonly Outcome[]> {
    return this.#submit('stop', names, (name) => this.#stop(name))
  }

  restart(names: readonly string[]): Promise<readonly Outcome[]> {
    return this.#submit('restart', names, (name) => {
      this.#stop(name)
      this.#start(name)
    })
  }

  async #submit(verb: string, names: readonly string[], job: (name: string) => void): Promise<readonly Outcome[]> {
    await elapse(1)
    for (const name of names) {
      job(name)
      this.#notify?.(name)
    }
    this.#host.fleet.onWrite(this.#host.name, `systemctl ${verb} ${names.join(' ')}`)
    return names.map((name) => ({ name }))
  }

  #start(name: string): void {
    if (this.#stateOf(name) === 'stopping') this.#startJobs.add(name)
    const file = this.#files.get(name)
    if (this.#stateOf(name) !== 'exited' || file === undefined || !this.#fence.allows(file)) return
    const [, workload = '', version = ''] = /^ExecStart=\S+ (\S+) (\S+)$/m.exec(file.content) ?? []
    const stateDirectory = /^StateDirectory=(\S+)$/m.exec(file.content)?.[1]
    const dataPath = stateDirectory && join(STATE_ROOT, stateDirectory)
    if (dataPath) this.#host.disk.createDirectory(dataPath)
    const onChange = (): void => {
      if (this.#startJobs.delete(name)) this.#start(name)
      this.#notify?.(name)
    }
    this.#tasks.set(
      name,
      new ModeledTask(this.#host, { name, workload, version, dataPath, startupMs: STARTUP_MS, onChange }),
    )
  }

  #stop(name: string): void {
    this.#startJobs.delete(name)
    this.#tasks.get(name)?.stop()
  }

  #stopFencedUnits(): void {
    for (const file of this.#files.values()) if (!this.#fence.allows(file)) this.#stop(file.name)
  }

  #stateOf(name: string): Task['state'] {
    return this.#tasks.get(name)?.state ?? 'exited'
  }

  #observeOne(name: string): ObservedUnit {
    const loadState = this.#files.has(name) ? 'loaded' : 'not-found'
    const unit = { ...EMPTY_UNIT_FACTS, ...STATES[this.#stateOf(name)], name, loadState, result: 'success' }
    const task = this.#tasks.get(name)
    if (task === undefined) return unit
    if (task.state === 'exited') return { ...unit, rest: { how: 'stopped' } }
    return { ...unit, mainPID: task.pid, activeEnterTimestampUs: task.startedMs * 1_000 }
  }
}
