/** The systemd unit driver. Uses the system manager as root and the user manager otherwise. */

import { readdir, readFile } from 'node:fs/promises'
import { constants } from 'node:os'
import { join } from 'node:path'
import type { Logger } from 'pino'
import { isEssentialHostUnit } from '../../../crds/unit/unit-name.ts'
import { parseUnitFile } from '../../../crds/unit/unit-syntax.ts'
import { openCgroups } from '../../stats/cgroups.ts'
import { coalesce } from '../changes.ts'
import type { FenceTimes, Outcome, UnitAccess, UnitDriver, UnitFile } from '../driver.ts'
import { LIMITS_DROP_IN } from '../render.ts'
import { openUnitDirectory, type UnitDirectory, validateDropIns } from '../unit-directory.ts'
import { isConcreteUnitName, isUnitName } from '../unit-name.ts'
import { type BusAddress, catchRefusal, openSystemdBus, pathOfUnit, type SystemdBus } from './bus.ts'
import { BusRefusedError } from './dbus-connection.ts'
import { systemdFence } from './fence.ts'
import { installFiles, removeFiles } from './files.ts'
import {
  inStages,
  reloadUnit,
  restartUnit,
  STOP_DEADLINE_MS,
  startUnit,
  stopCompletely,
  stopUnit,
  unrefUnit,
} from './jobs.ts'
import { readJournal, streamJournal } from './journal.ts'
import { listeningSockets } from './listening.ts'
import { createUnitObserver, explainUnit } from './observe.ts'
import { openSlices } from './slices.ts'
import { isMachineOwned, readUnitSearchPath } from './takeover.ts'
import { findIgnoredSettings, removeStaleCandidates, verifier } from './verify.ts'

interface SystemdDriverOptions {
  readonly kind: 'system' | 'user'
  /** `<data-dir>/agent/units`, owned by the agent. systemd gets links to the files in it. */
  readonly unitDir: string
  readonly log: Logger
  /** The bus socket; default: the system's, or the user's own. */
  readonly address?: BusAddress
  /** Timeout for the first connection. Defaults to 5,000. */
  readonly connectTimeoutMs?: number
  /** How long `remove` waits for a unit to stop before it kills all of its processes. */
  readonly stopDeadlineMs?: number
}

/** Rejects with DriverUnavailableError if systemd does not respond in time. */
export async function openSystemdDriver(options: SystemdDriverOptions): Promise<UnitDriver> {
  const { kind, log, connectTimeoutMs = 5000, stopDeadlineMs = STOP_DEADLINE_MS } = options
  const dir = await openUnitDirectory(options.unitDir)
  await removeStaleCandidates(options.unitDir)
  const bus = await openSystemdBus({ address: options.address ?? defaultAddress(kind), log, connectTimeoutMs })
  const controllers = await availableControllers(bus, kind)
  const observer = createUnitObserver(bus)
  const isSpared = async (name: string) =>
    isEssentialHostUnit(name) && isMachineOwned(name, { bus, dir, searchPath: await readUnitSearchPath(bus) })
  const remove = (names: readonly string[]) =>
    removeUnits(bus, dir, names, stopDeadlineMs).finally(() => observer.forget(names))
  const install = (files: readonly UnitFile[]) =>
    installFiles(bus, dir, files, verifier({ kind, scratchDir: options.unitDir, log })).finally(() =>
      observer.forget(files.map(({ name }) => name)),
    )
  return {
    kind,
    install,
    remove,
    start: (names) => applyInStages(names, (name) => startUnit(bus, name, log)),
    stop: (names) => applyToEach(names, async (name) => (await isSpared(name)) || stopUnit(bus, name)),
    restart: (names) =>
      applyInStages(names, async (name) => ((await isSpared(name)) ? refuse(name) : restartUnit(bus, name, log))),
    observe: observer.observe,
    usage: await unitUsage(bus, dir),
    listening: await listening(bus),
    installed: dir.read,
    changes: (signal) => coalesce(bus.onHint, signal),
    explain: (name) => explainUnit(bus, name, kind === 'user' ? 'USER_UNIT' : 'UNIT'),
    journal: (name, options) => readJournal([`${kind === 'user' ? '--user-unit' : '--unit'}=${name}`], options),
    ...(kind === 'system' && { fence: (times: FenceTimes) => systemdFence(bus, times), slices: await openSlices(bus) }),
    ...createSystemdAccess(bus, kind),
    ignored: (files) =>
      findIgnoredSettings(
        files.filter((file) => isUnitName(file.name) && validateDropIns(file) === undefined),
        { kind, scratchDir: options.unitDir },
      ),
    unsupported: (file) => unsupportedUnitType(file.name) ?? unenforceableLimit(file, controllers),
    async close({ stopUnits = false } = {}) {
      if (stopUnits) await remove([...(await dir.read()).keys()])
      await bus.close()
    },
  }
}

export function defaultAddress(kind: 'system' | 'user'): BusAddress {
  if (kind === 'system') return { socketPath: '/run/dbus/system_bus_socket', isBus: true }
  return { socketPath: `${process.env.XDG_RUNTIME_DIR ?? `/run/user/${process.getuid?.()}`}/bus`, isBus: true }
}

/** Reads cgroups directly, because querying systemd would load inactive units. */
async function unitUsage(bus: SystemdBus, dir: UnitDirectory): Promise<UnitDriver['usage']> {
  const cgroups = openCgroups()
  const own = String(await bus.managerProperty('ControlGroup'))
  return async (known) => {
    const groups = cgroups.units(own)
    return new Map(
      (await dir.names()).flatMap((name) => {
        const group = groups.get(name)
        return group ? [[name, cgroups.usageOf(group, known?.get(name))] as const] : []
      }),
    )
  }
}

async function listening(bus: SystemdBus): Promise<NonNullable<UnitDriver['listening']>> {
  const own = String(await bus.managerProperty('ControlGroup'))
  return (signal) => listeningSockets(own, signal)
}

async function applyToEach(
  names: readonly string[],
  act: (name: string) => Promise<unknown>,
): Promise<readonly Outcome[]> {
  return Promise.all(
    names.map(async (name) => {
      const refused = isUnitName(name) ? await catchRefusal(act(name)) : `'${name}' is not a unit name`
      return refused === undefined ? { name } : { name, refused }
    }),
  )
}

async function applyInStages(
  names: readonly string[],
  act: (name: string) => Promise<unknown>,
): Promise<readonly Outcome[]> {
  const outcomes = new Map<string, Outcome>()
  for (const stage of inStages(names))
    for (const outcome of await applyToEach(stage, act)) outcomes.set(outcome.name, outcome)
  return names.map((name) => outcomes.get(name) ?? { name })
}

function refuse(name: string): never {
  throw new BusRefusedError('Refused', `${name} is an essential unit of the machine and cannot be replaced`)
}

/** Removes only units that this driver installed: any other name may be one of the host's own services. */
async function removeUnits(
  bus: SystemdBus,
  dir: UnitDirectory,
  names: readonly string[],
  deadlineMs: number,
): Promise<readonly Outcome[]> {
  const installed = await dir.read()
  const ours = names.filter((name) => installed.has(name))
  if (ours.length === 0) return names.map((name) => ({ name }))
  const ground = { bus, dir, searchPath: await readUnitSearchPath(bus) }
  const outcomes = await applyToEach(ours, async (name) => {
    if (!(await isMachineOwned(name, ground))) await stopCompletely(bus, name, deadlineMs)
    await unrefUnit(bus, name)
  })
  await removeFiles(
    bus,
    dir,
    outcomes.filter(({ refused }) => refused === undefined).map(({ name }) => name),
  )
  const refusedOf = new Map(outcomes.map((outcome) => [outcome.name, outcome]))
  return names.map((name) => refusedOf.get(name) ?? { name })
}

/** Signals and logs of systemd's units. */
function createSystemdAccess(bus: SystemdBus, kind: 'system' | 'user'): UnitAccess {
  const unitOption = kind === 'user' ? '--user-unit' : '--unit'
  const reach = async (name: string, act: () => Promise<unknown>): Promise<Outcome> => {
    const refused = isConcreteUnitName(name)
      ? await catchRefusal(act())
      : `'${name}' is not the name of a runnable unit`
    return refused === undefined ? { name } : { name, refused }
  }
  return {
    signal: (name, signal, who) =>
      reach(name, () => bus.manager('KillUnit', 'ssi', [name, who, constants.signals[signal]])),
    reload: (name) => reach(name, () => reloadUnit(bus, name)),
    async invocation(name) {
      let id = ''
      // systemd rejects the call for a unit that is not loaded, which has no invocation.
      await reach(name, async () => {
        const bytes = await bus.property(pathOfUnit(name), 'org.freedesktop.systemd1.Unit', 'InvocationID')
        id = Buffer.from(bytes as readonly number[]).toString('hex')
      })
      return id
    },
    log: (name, options) => streamJournal(name === undefined ? [] : [`${unitOption}=${name}`], options),
  }
}

const UNSUPPORTED_TYPES: Readonly<Record<string, string>> = {
  scope: 'a scope unit cannot be created from a file: systemd creates scopes at the request of a program',
  snapshot: 'snapshot units were removed in systemd 228',
  busname: 'busname units were removed in systemd 236',
}

/** Returns a message for the unit types that fleet accepted but systemd cannot load from a file. */
function unsupportedUnitType(name: string): string | undefined {
  return UNSUPPORTED_TYPES[name.slice(name.lastIndexOf('.') + 1)]
}

const CGROUPS = '/sys/fs/cgroup'
const CONTROLLERS: Readonly<Record<string, string>> = { CPUQuota: 'cpu', MemoryMax: 'memory', TasksMax: 'pids' }

/**
 * The cgroup controllers with which this systemd can enforce limits. A user manager has only those delegated to it, and
 * none on cgroup v1 or a hybrid hierarchy. `root` is the cgroup mount point.
 */
export async function availableControllers(
  bus: Pick<SystemdBus, 'managerProperty'>,
  kind: 'system' | 'user',
  root = CGROUPS,
): Promise<ReadonlySet<string>> {
  const ownGroup = kind === 'user' ? String(await bus.managerProperty('ControlGroup')) : ''
  const listed = await readFile(join(root, ownGroup, 'cgroup.controllers'), 'utf8').catch(() => '')
  if (listed.trim() !== '') return new Set(listed.trim().split(/\s+/))
  if (kind === 'user') return new Set()
  // cgroup v1 has one directory per hierarchy, named after its controllers.
  const directories = await readdir(root).catch(() => [])
  return new Set(directories.flatMap((directory) => directory.split(',')))
}

/** Returns a message if a limit requires an unavailable controller. */
export function unenforceableLimit({ dropIns = [] }: UnitFile, available: ReadonlySet<string>): string | undefined {
  const limits = dropIns.find(({ name }) => name === LIMITS_DROP_IN)
  const lacking = limits && parseUnitFile(limits.content).entries.find(({ key }) => !hasController(key, available))
  if (lacking === undefined) return undefined
  const controller = CONTROLLERS[lacking.key]
  return `spec.resources.limits: ${lacking.key}= cannot be enforced here: systemd was not given the ${controller} controller`
}

function hasController(key: string, available: ReadonlySet<string>): boolean {
  const controller = CONTROLLERS[key]
  return controller === undefined || available.has(controller)
}
