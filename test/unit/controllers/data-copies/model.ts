/**
 * A fleet with one claim or Unit, and disks on which each directory is a set of writes. The controllers, the scheduler
 * and the agent's decisions are the real plans; only the file operations are modeled.
 */
import { plan as schedule } from '../../../../controllers/scheduler/plan.ts'
import { DataCopy, Machine, Unit, VolumeTransfer } from '../../../../crds/index.ts'
import { AGENT_FEATURES, UNDO_PERIODS } from '../../../../crds/machine/agent-features.ts'
import { heldBy } from '../../../../crds/machine/volume-directories.ts'
import {
  hasInstalledState,
  isAwaitingMachine,
  newVolumeName,
  readsFromSource,
  replacedStateSuffix,
  TRANSFER_VERSION,
} from '../../../../crds/machine/volume-transfer.ts'
import { isMachineReady } from '../../../../lib/domain/machines/state.ts'
import { sameJson } from '../../../../lib/encoding/same-json.ts'
import type { Entry } from '../../../../node-agent/state-copies/ledger.ts'
import { buildReport, findStartObstacle, learnRole } from '../../../../node-agent/state-copies/plan.ts'
import { type Action, Simulation } from '../volume-transfer/simulation.ts'

export type Subject = 'claim' | 'none' | 'reschedule'
export const UNIT = 'db.service'
export const MACHINES = ['m1', 'm2', 'm3']

export interface Directory {
  readonly machine: string
  entry: Entry
  writes: number[]
  suffix?: string | undefined
  isErased?: boolean
  /** The agent has not looked at the directory since it was erased. */
  isUnnoticed?: boolean
}

export class Model extends Simulation {
  readonly subject: Subject
  /** By the name of the copy. */
  readonly directories = new Map<string, Directory>()
  readonly backups = new Map<string, number[]>()
  onDelete = (_: Directory) => {}
  /** The directory on which the Unit runs, by machine. */
  readonly #running = new Map<string, Directory>()
  #scheduled = { inputs: [] as object[], actions: [] as ReturnType<typeof schedule> }
  #created = 0

  constructor(subject: Subject) {
    super()
    this.subject = subject
    // The modeled agent erases at once, as that of release 0.5.0 does. The simulation runs the real one.
    const names = AGENT_FEATURES.filter((feature) => feature !== UNDO_PERIODS)
    const status = { agentVersion: '1', agentFeatures: { version: '1', names } }
    for (const name of MACHINES) this.put(Machine, name, { status })
    if (subject === 'claim') {
      this.addClaim('data')
      this.#create('m1', [], 'old-data')
    } else {
      const content = '[Service]\nStateDirectory=db\n'
      this.put(Unit, UNIT, { spec: { content, desiredState: 'launched', failover: subject } })
    }
  }

  isUp(machine: string | undefined) {
    return isMachineReady(this.get(Machine, machine))
  }

  /** The directory to which the application writes. */
  findUsed() {
    const used =
      this.subject === 'claim'
        ? this.directories.get(this.mountable('data') ?? '')
        : this.#running.get(this.get(Unit, UNIT)?.status?.machineName ?? '')
    return used && !used.isErased && this.isUp(used.machine) ? used : undefined
  }

  powerOff(machine: string) {
    this.setReady(machine, false)
    this.#running.delete(machine)
  }

  protected override removeVolume(name: string) {
    this.#erase(name)
    super.removeVolume(name)
  }

  protected override *agentActions(): Iterable<Action> {
    for (const transfer of this.list(VolumeTransfer)) yield* this.#transferActions(transfer)
    for (const copy of this.list(DataCopy)) if (this.isUp(copy.spec.machineName)) yield* this.#reportActions(copy)
    const unit = this.get(Unit, UNIT)
    if (unit === undefined) return
    yield* this.#placementActions(unit)
    for (const machine of MACHINES) if (this.isUp(machine)) yield* this.#unitActions(unit, machine)
  }

  *#placementActions(unit: Unit): Iterable<Action> {
    const bind = (machineName: string) => () => this.put(Unit, UNIT, { spec: { machineName } })
    for (const action of this.#schedule(unit))
      if (action.do !== 'explain') yield bind(action.do === 'bind' ? action.machine : '')
    const isReleased = (machine: string | undefined) =>
      machine && !this.isUp(machine) && (this.subject === 'reschedule' || unit.status?.state?.machineName !== machine)
    if (isReleased(unit.spec.machineName)) yield bind('')
    if (isReleased(unit.status?.machineName)) yield () => this.put(Unit, UNIT, { status: { machineName: '' } })
  }

  /** Building the scheduler's cache would take most of the test's time. */
  #schedule(unit: Unit) {
    const machines = this.list(Machine)
    const inputs = [unit, ...machines]
    if (inputs.some((input, index) => input !== this.#scheduled.inputs[index]))
      this.#scheduled = { inputs, actions: schedule({ machines, units: [unit], assumed: new Map() }) }
    return this.#scheduled.actions
  }

  *#unitActions(unit: Unit, machine: string): Iterable<Action> {
    const local = [...this.directories.values()].filter((directory) => directory.machine === machine)
    const spec = { owner: { kind: 'Unit', namespace: 'kube-system', name: UNIT }, machineName: machine }
    for (const { entry } of local)
      if (!this.get(DataCopy, entry.name))
        yield () => this.put(DataCopy, entry.name, { metadata: { namespace: 'kube-system' }, spec })

    const holder = unit.status?.machineName
    const setHolder = (machineName: string) => () => this.put(Unit, UNIT, { status: { machineName } })
    if (unit.spec.machineName !== machine || unit.spec.desiredState === 'inactive' || heldBy(unit)) {
      if (this.#running.has(machine)) yield () => this.#stop(machine)
      else if (holder === machine) yield setHolder('')
      return
    }
    if (!holder) yield setHolder(machine)
    if (holder !== machine || this.#running.has(machine)) return
    const inPlace = this.#findInPlace(machine)
    const copies = local.map((directory) => locate(directory, directory.isErased))
    const facts = {
      unit,
      machineName: machine,
      location: unit.status?.state ?? {},
      copies,
      filled: inPlace ? ['db'] : [],
      isPinned: this.subject === 'none',
    }
    if (!findStartObstacle(facts)) yield () => this.#running.set(machine, inPlace ?? this.#create(machine, []))
  }

  #stop(machine: string) {
    const directory = this.#running.get(machine)
    if (directory) directory.isUnnoticed = false
    this.#running.delete(machine)
  }

  *#reportActions(copy: DataCopy): Iterable<Action> {
    const { name } = copy.metadata
    const { role, checkID, report: stored = {} } = copy.status ?? {}
    const directory = this.directories.get(name)
    const write = (report: object) => this.put(DataCopy, name, { status: { report } })
    const inUse = directory !== undefined && this.#running.get(directory.machine) === directory
    if (role === 'Discarded') {
      if (this.subject === 'claim' || stored.state === 'Removed') return
      yield () => {
        if (!inUse) this.#erase(name)
        write({ state: 'Removed' })
      }
      return
    }
    const report = { ...this.#inspect(directory, copy, inUse), checkID }
    if (!sameJson(report, stored))
      yield () =>
        write({
          ...Object.fromEntries(Object.keys(stored).map((key) => [key, null])),
          ...JSON.parse(JSON.stringify(report)),
        })
  }

  #inspect(directory: Directory | undefined, copy: DataCopy, inUse: boolean) {
    if (directory === undefined) return { state: 'Missing' }
    if (copy.status?.checkID !== copy.status?.report?.checkID) directory.isUnnoticed = false
    const isMissing = directory.isErased && !directory.isUnnoticed
    if (this.subject === 'claim') return { state: isMissing ? 'Missing' : 'Present' }
    directory.entry = learnRole(directory.entry, copy)
    return buildReport(locate(directory, isMissing), inUse && !isMissing, directory.writes.length > 0)
  }

  *#transferActions(transfer: VolumeTransfer): Iterable<Action> {
    const { phase, progress, machineName, sourceMachine = '' } = transfer.status ?? {}
    const report = (change: object) =>
      this.put(VolumeTransfer, transfer.metadata.name, { status: { progress: change } })
    if (isAwaitingMachine(transfer) && this.isUp(machineName))
      yield () =>
        report({ version: TRANSFER_VERSION, compared: true, ...(this.#receive(transfer) ?? { completed: phase }) })
    if (transfer.spec.unitName && hasInstalledState(transfer) && !progress?.replacedState && this.isUp(sourceMachine))
      yield () => {
        this.#setAside(sourceMachine, transfer)
        report({ replacedState: 'Kept' })
      }
  }

  #receive(transfer: VolumeTransfer) {
    const { unitName, copyName, backupName } = transfer.spec
    const { phase, machineName = '', sourceMachine = '', sourceVolume = '' } = transfer.status ?? {}
    const moved = unitName ? this.#findInPlace(sourceMachine) : this.directories.get(sourceVolume)
    const source = readsFromSource(transfer) ? moved : this.directories.get(copyName ?? '')
    if ((readsFromSource(transfer) || copyName) && (!source || source.isErased)) return { error: 'it is missing' }
    if (phase !== (unitName ? 'Switching' : 'Finishing')) return undefined

    if (unitName) this.#setAside(machineName, transfer)
    const writes = source?.writes ?? this.backups.get(backupName ?? '') ?? []
    const isReverted = source && !readsFromSource(transfer)
    const installed = isReverted
      ? source
      : this.#create(machineName, writes, unitName ? undefined : newVolumeName(transfer))
    installed.suffix = undefined
    installed.entry = { ...installed.entry, installedBy: transfer.metadata.uid }
    return undefined
  }

  #setAside(machine: string, transfer: VolumeTransfer) {
    const directory = this.#findInPlace(machine)
    if (directory) directory.suffix = replacedStateSuffix(transfer)
  }

  #findInPlace(machine: string) {
    return [...this.directories.values()].find((one) => one.machine === machine && !one.suffix && !one.isErased)
  }

  #create(machine: string, writes: readonly number[], name = `copy-${this.#created++}`): Directory {
    const directory = { machine, writes: [...writes], entry: { name, unitName: UNIT, directories: [{ name: 'db' }] } }
    this.directories.set(name, directory)
    return directory
  }

  #erase(name: string) {
    const directory = this.directories.get(name)
    this.directories.delete(name)
    if (directory && !directory.isErased) this.onDelete(directory)
  }
}

function locate({ entry, suffix }: Directory, isMissing = false) {
  if (isMissing)
    return { entry, paths: [], displaced: ['db'], missing: { message: 'it was deleted', isUnmounted: false } }
  return { entry, paths: ['/var/lib/db'], displaced: suffix ? ['db'] : [], suffix }
}
