/** The processes and machines of one run, their faults, and the invariants that watch them. */
import { runControllers } from '../../../controllers/main.ts'
import { connect } from '../../../lib/client/client.ts'
import { Budgets } from '../invariants/budgets.ts'
import { DataSurvival } from '../invariants/data.ts'
import { Exclusivity } from '../invariants/exclusivity.ts'
import type { Crash, Victim, Violation } from '../protocol.ts'
import { Disk, type Files } from '../runtime/disk.ts'
import { elapse, kernel } from '../runtime/kernel.ts'
import { createTraceLog } from '../runtime/log.ts'
import { Network } from '../runtime/network.ts'
import { randomUUID } from '../substitutes/crypto.ts'
import { setActiveFleet } from './active.ts'
import { Daemon } from './daemon.ts'
import { ModeledHost } from './host.ts'
import type { Defect, FleetView, Host, SavedDirectory, Task } from './model.ts'
import { Server } from './server.ts'
import type { StoreContent } from './storage.ts'

export const MACHINE_NAMES = ['m1', 'm2', 'm3'] as const
/** One is shorter than the lease, and one is longer. */
const REBOOT_MS = [3_000, 15_000]
/** Covers a reboot, and the election of a new leader. */
const RECOVERY_MS = 16_000
/** A script starts the server as soon as the restore has finished. */
const RESTORE_MS = 100
const DAY_MS = 86_400_000

export class Fleet implements FleetView {
  readonly network = new Network()
  readonly server: Server
  readonly controllers = new Daemon('controllers', new Disk('controllers'), startControllers)
  readonly hosts: readonly Host[] = MACHINE_NAMES.map((name) => new ModeledHost(this, name))
  /** The backup repository: the saved directories, by snapshot ID. */
  readonly snapshots = new Map<string, readonly SavedDirectory[]>()
  readonly startedTasks: Task[] = []
  /** The protections that a control has removed. */
  readonly defects = new Set<Defect>()

  readonly data: DataSurvival = new DataSurvival(this)
  readonly exclusivity: Exclusivity = new Exclusivity(this)
  readonly budgets: Budgets = new Budgets(this)
  readonly violations: Violation[] = []

  /** The place of each write since `planCrash`: `store`, or the name of a machine. */
  writes: string[] = []
  readonly crashed: Victim[] = []
  /** The time by which the victim of the last crash is running again. */
  recoveredAtMs = 0
  /** What the running command does when its terminal hangs up. */
  onHangUp: (() => Promise<unknown>) | undefined
  #crash: Crash | undefined

  constructor(pki: Files) {
    this.server = new Server(pki, {
      onWrite: (description) => this.onWrite('store', description),
      onKeyViolation: (message) => this.report({ invariant: 'keys', message }),
    })
    setActiveFleet(this)
  }

  host(name: string): Host {
    const host = this.hosts.find((candidate) => candidate.name === name)
    if (host === undefined) throw new Error(`the fleet has no machine "${name}"`)
    return host
  }

  listTasks(workload: string): Task[] {
    return this.hosts.flatMap(({ tasks }) => [...tasks]).filter(({ spec }) => spec.workload === workload)
  }

  report(violation: Violation): void {
    kernel.record(`VIOLATION ${violation.invariant}: ${violation.message}`)
    this.violations.push(violation)
  }

  /** Restarts the count of writes, and replaces the planned crash. */
  planCrash(crash: Crash | undefined): void {
    this.writes = []
    this.#crash = crash
  }

  onWrite(place: string, description: string): void {
    const count = this.writes.push(place)
    kernel.record(`write ${count} ${place}: ${description}`)
    if (count === this.#crash?.afterWrite) this.#kill(this.#crash.victim)
  }

  partition(machine: string): void {
    kernel.record(`host ${machine}: is cut off`)
    this.budgets.suspend()
    this.network.isolated.add(machine)
  }

  reconnect(machine: string): void {
    kernel.record(`host ${machine}: is connected again`)
    this.network.isolated.delete(machine)
  }

  restoreServer(backup: StoreContent): void {
    kernel.record(`server: is restored to revision ${backup.revision}`)
    this.budgets.suspend()
    const outageMs = RESTORE_MS + this.server.storage.restore(backup)
    this.server.daemon.start(outageMs)
    this.controllers.start(outageMs)
  }

  /** Lets the time pass with everything switched off, which costs no work. A timer is limited to 24 days. */
  async skipDays(days: number): Promise<void> {
    const running = this.hosts.filter(({ agent }) => agent.process)
    for (const host of running) host.powerOff()
    this.controllers.stop()
    this.server.daemon.stop()
    await elapse(days * DAY_MS)
    this.server.daemon.start()
    this.controllers.start()
    for (const host of running) host.powerOn()
  }

  #kill(victim: Victim): void {
    kernel.record(`crash: ${victim}`)
    this.crashed.push(victim)
    this.recoveredAtMs = Date.now() + RECOVERY_MS
    const [component, machine = ''] = victim.split('-')
    if (component === 'server') this.server.daemon.crash()
    else if (component === 'controllers') this.controllers.crash()
    else if (component === 'leader') this.#rebootLeader()
    else if (component === 'terminal') kernel.root.post(0, () => this.onHangUp?.())
    else if (component === 'agent') this.host(machine).agent.crash()
    else {
      const host = this.host(machine)
      host.powerOff()
      kernel.root.post(kernel.random.pick(REBOOT_MS), () => host.powerOn())
    }
  }

  #rebootLeader(): void {
    const outageMs = kernel.random.pick(REBOOT_MS)
    this.server.daemon.start(outageMs)
    this.controllers.start(outageMs)
  }
}

function startControllers(): Promise<void> {
  const client = connect({ kubeconfigPath: 'controllers', dropsManagedFields: true })
  return runControllers({ client, identity: randomUUID(), log: createTraceLog(), signal: new AbortController().signal })
}
