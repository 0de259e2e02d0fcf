/** A machine: its disk, its workloads' processes and its agent. */
import { Disk } from '../runtime/disk.ts'
import { kernel } from '../runtime/kernel.ts'
import { randomBytes, randomUUID } from '../substitutes/crypto.ts'
import { runAgent } from './agent.ts'
import { Daemon } from './daemon.ts'
import type { FleetView, Host, Task } from './model.ts'
import { ModeledSystemd } from './systemd.ts'

export class ModeledHost implements Host {
  readonly fleet: FleetView
  readonly name: string
  readonly dataDir = '/var/lib/flotilla'
  readonly machineID = randomBytes(16).toString('hex')
  readonly disk: Disk
  readonly agent: Daemon
  readonly tasks = new Set<Task>()
  /** By the UID of the pod. */
  readonly containers = new Map<string, Task>()
  onContainerChange: (() => void) | undefined
  systemd: Host['systemd'] = new ModeledSystemd(this)
  bootID = ''

  constructor(fleet: FleetView, name: string) {
    this.fleet = fleet
    this.name = name
    this.disk = new Disk(name)
    this.disk.createDirectory(this.dataDir)
    this.disk.replaceFiles('/proc/self', { mountinfo: '1 0 8:1 / / rw - ext4 /dev/sda1 rw\n' })
    this.disk.onChange = (description) => {
      fleet.onWrite(name, description)
      if (description.startsWith('remove')) fleet.data.checkStored()
    }
    this.agent = new Daemon(`agent-${name}`, this.disk, () => runAgent(this))
  }

  powerOn(): void {
    if (this.agent.process) return
    kernel.record(`host ${this.name}: boots`)
    this.bootID = randomUUID()
    this.agent.start()
  }

  powerOff(): void {
    kernel.record(`host ${this.name}: loses power`)
    this.fleet.budgets.suspend()
    this.agent.stop()
    for (const task of this.tasks) task.kill()
    this.containers.clear()
    this.systemd = new ModeledSystemd(this)
  }
}
