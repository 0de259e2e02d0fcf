/**
 * A lab runs several machines on one Linux host. Each has its own namespaces, systemd, D-Bus, journal, identity and
 * address, and shares the host's kernel and read-only /usr. Machines die with the process that opened the lab.
 */
import { randomUUID } from 'node:crypto'
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { limiter } from '../../lib/async/limiter.ts'
import { type Lock, tryLock } from '../../lib/os/socket-lock.ts'
import { bootChoice } from '../os/host/boot-choice.ts'
import type { BootSpec } from './boot.ts'
import { findHierarchies, type Hierarchy, removeCgroups } from './cgroups.ts'
import { removeMachines, removeRunDir, sweep } from './cleanup.ts'
import { hostInit } from './host-init.ts'
import { type Machine, machine as machineOf } from './machine.ts'
import { buildDisk, buildLayer } from './machine-disk.ts'
import { type Bind, bindLines, checkSources, type MachineFile, type MachineUnit } from './machine-files.ts'
import { checkMachineName, type LabNames, labNames } from './names.ts'
import { address, type Cable, type Cables, cables, createUnderlay, freeHostNumber, plugIn, unplug } from './network.ts'
import { type LabLog, type Power, power } from './power.ts'
import { prepareSlots } from './slots.ts'

export interface LabOptions {
  /** Created if missing. Only one lab can use it at a time. */
  readonly dataDir: string
  readonly log: LabLog
  readonly signal?: AbortSignal
}

export interface CreateOptions {
  /**
   * A root file system on which the machine gets its own overlay, sharing only the kernel with the host. By default,
   * the machine shares the host's /usr.
   */
  readonly system?: string
  /**
   * A file system image, which only this machine mounts. With `system`, it is a copy of that tree and replaces the
   * overlay. Otherwise it holds /var.
   */
  readonly diskImage?: string | undefined
  /** Adds A/B slots for OS updates. Cannot be combined with `system`. */
  readonly slots?: boolean
  readonly binds?: readonly Bind[]
  readonly files?: readonly MachineFile[]
  readonly units?: readonly MachineUnit[]
  readonly signal?: AbortSignal
}

export interface Lab {
  /** Six hex digits. The names of all the lab's resources start with `fl<id>`. */
  readonly id: string
  /** The host's address on the lab network: 10.77.k.1. */
  readonly hostAddress: string
  readonly cidr: string
  /** In creation order. */
  machines(): readonly Machine[]
  /**
   * Creates and boots a machine, reusing its disk if there is one. Resolves once PID 1 exists; see `waitRunning`. On
   * failure or abort, removes everything but the disk.
   */
  create(name: string, options?: CreateOptions): Promise<Machine>
  /** Kills and removes all machines. Keeps their disks unless `removeData` is set. Idempotent. */
  close(options?: { readonly removeData?: boolean }): Promise<void>
}

interface Entry {
  readonly cable: Cable
  readonly power: Power
  machine: Machine | undefined
}

interface LabState {
  readonly names: LabNames
  readonly hierarchies: readonly Hierarchy[]
  readonly network: number
  readonly log: LabLog
  readonly lock: Lock
  readonly entries: Map<string, Entry>
  readonly cables: Cables
  /** Creations in progress. `close` waits for them, so that none leaks resources. */
  readonly creating: Set<Promise<unknown>>
}

/** Opens the lab of a data directory and cleans up after any earlier crash. Rejects if another process has it open. */
export async function openLab({ dataDir, log, signal }: LabOptions): Promise<Lab> {
  await mkdir(dataDir, { recursive: true })
  const names = await labNames(dataDir)
  const lock = await tryLock(names.prefix)
  if (!lock) throw new Error(`the machines of ${names.dataDir} are in use by another process`)
  try {
    await sweep(names)
    await mkdir(names.runDir, { recursive: true, mode: 0o700 })
    await writeFile(join(names.runDir, 'host-init'), hostInit)
    await writeFile(join(names.runDir, 'boot-choice'), bootChoice)
    const network = await createUnderlay(names, signal)
    const entries = new Map<string, Entry>()
    const reach = cables(names, network, () => [...entries.values()].map(({ cable }) => cable))
    const hierarchies = await findHierarchies()
    return createLabHandle({ names, hierarchies, network, log, lock, entries, cables: reach, creating: new Set() })
  } catch (error) {
    await sweep(names)
    await lock.release()
    throw error
  }
}

function createLabHandle(lab: LabState): Lab {
  let closing: Promise<void> | undefined
  return {
    id: lab.names.id,
    hostAddress: address(lab.network, 1),
    cidr: `${address(lab.network, 0)}/24`,
    machines: () => [...lab.entries.values()].flatMap(({ machine }) => machine ?? []),
    create: async (name, options = {}) => {
      if (closing !== undefined) throw new Error('the lab is closed')
      const creation = create(lab, name, options)
      lab.creating.add(creation)
      return creation.finally(() => lab.creating.delete(creation))
    },
    close: ({ removeData = false } = {}) => {
      closing ??= close(lab, removeData)
      return closing
    },
  }
}

async function create(lab: LabState, name: string, options: CreateOptions): Promise<Machine> {
  checkMachineName(name)
  if (lab.entries.has(name)) throw new Error(`machine ${name} already exists`)
  const binds = bindLines(options.binds ?? [])
  // Reserved before the first await, so that concurrent calls get addresses in call order.
  const spec = bootSpec(lab, name, binds, options)
  const entry = reserve(lab, spec)
  try {
    await checkSources(options.binds ?? [])
    const home = address(lab.network, entry.cable.plug.hostNumber)
    const machineId = await prepareDisk(lab, { name, address: home }, options)
    options.signal?.throwIfAborted()
    await entry.power.start()
    options.signal?.throwIfAborted()
    const machine = machineOf({
      spec,
      address: home,
      machineId,
      power: entry.power,
      settled: () => entry.cable.queue(async () => {}),
      cut: () => lab.cables.cut(entry.cable),
      heal: () => lab.cables.heal(entry.cable),
      isolate: (peers) => lab.cables.isolate(entry.cable, peersOf(lab, peers)),
      destroy: () => remove(lab, name, entry, true),
    })
    entry.machine = machine
    return machine
  } catch (error) {
    await remove(lab, name, entry, false)
    throw error
  }
}

function reserve(lab: LabState, spec: BootSpec): Entry {
  const name = spec.machine
  const taken = new Set([...lab.entries.values()].map(({ cable }) => cable.plug.hostNumber))
  const plug = { name, hostNumber: freeHostNumber(taken) }
  const cable: Cable = { plug, faults: { cut: false, blocked: new Set() }, queue: limiter(1) }
  const plugMe = () => plugIn(lab.names, lab.network, plug, cable.faults)
  const entry: Entry = {
    cable,
    power: power({ spec, queue: cable.queue, plugIn: plugMe, log: lab.log }),
    machine: undefined,
  }
  lab.entries.set(name, entry)
  return entry
}

function bootSpec({ names, hierarchies }: LabState, machine: string, binds: string, options: CreateOptions): BootSpec {
  const { system, diskImage, slots: hasSlots = false } = options
  const dataDir = join(names.dataDir, 'machines', machine)
  const runDir = join(names.runDir, machine)
  return { names, machine, hierarchies, dataDir, system, diskImage, hasSlots, runDir, binds }
}

function diskOf({ names }: LabState, machine: string): string {
  return join(names.dataDir, 'machines', machine)
}

/** Resolves with the machine ID. */
async function prepareDisk(
  lab: LabState,
  machine: { readonly name: string; readonly address: string },
  options: CreateOptions,
): Promise<string> {
  const disk = diskOf(lab, machine.name)
  const directory = options.system === undefined ? disk : join(disk, 'disk')
  const build = options.system === undefined ? buildDisk : buildLayer
  const machineId = await machineIdOf(directory)
  await build(directory, { ...machine, machineId, hostAddress: address(lab.network, 1) }, options)
  if (options.slots) await prepareSlots(disk)
  return machineId
}

async function machineIdOf(disk: string): Promise<string> {
  const kept = await readFile(join(disk, 'etc/machine-id'), 'utf8').catch(() => '')
  return /^[0-9a-f]{32}$/.test(kept.trim()) ? kept.trim() : randomUUID().replaceAll('-', '')
}

function peersOf({ entries }: LabState, peers?: readonly string[]): Cable[] {
  if (!peers) return [...entries.values()].filter(({ machine }) => machine).map(({ cable }) => cable)
  return peers.map((peer) => {
    const entry = entries.get(peer)
    if (!entry) throw new Error(`machine ${peer} not found`)
    return entry.cable
  })
}

async function remove(lab: LabState, name: string, entry: Entry, removeDisk: boolean): Promise<void> {
  await entry.power.retire()
  if (lab.entries.get(name) !== entry) return // already destroyed
  await Promise.all([
    lab.cables.heal(entry.cable).catch(() => {}), // a partition must not affect the next machine with this address
    removeCgroups(lab.hierarchies, lab.names, name),
  ])
  await unplug(lab.names, entry.cable.plug)
  await removeRunDir(join(lab.names.runDir, name))
  if (removeDisk) await rm(diskOf(lab, name), { recursive: true, force: true })
  lab.entries.delete(name)
}

async function close(lab: LabState, removeData: boolean): Promise<void> {
  await Promise.allSettled([...lab.entries.values()].map(({ power }) => power.retire()))
  await Promise.allSettled(lab.creating)
  await sweep(lab.names) // kills anything that retire() missed
  if (removeData) await removeMachines(lab.names)
  await lab.lock.release()
}
