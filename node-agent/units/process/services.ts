/** A unit driver for services, on top of a real or simulated process launcher. */
import { setTimeout as delay } from 'node:timers/promises'
import type { Logger } from 'pino'
import { parseUnit, type UnitEntry, UnitFileError } from '../../../crds/unit/unit-syntax.ts'
import { formatJournalEntry, type LogLine } from '../../../lib/domain/agent-api/journal-entry.ts'
import {
  describeResult,
  EMPTY_UNIT_FACTS,
  type InactiveReason,
  type ObservedUnit,
} from '../../../lib/domain/agent-api/observed-unit.ts'
import type { Usage } from '../../stats/usage.ts'
import { coalesce } from '../changes.ts'
import {
  DriverUnavailableError,
  type JournalOptions,
  type Outcome,
  type UnitAccess,
  type UnitDriver,
  type UnitFile,
} from '../driver.ts'
import { type UnitDirectory, validateDropIns, withSortedDropIns } from '../unit-directory.ts'
import { isUnitName, splitUnitName } from '../unit-name.ts'
import { type Host, specifierExpander } from './command-line.ts'
import type { Launcher } from './launcher.ts'
import { parseService, type ServiceSpec } from './service-spec.ts'
import { NEVER_STARTED, type ServiceState } from './service-state.ts'
import { createSupervisor, type Supervisor } from './supervisor.ts'

const STOP_DEADLINE_MS = 120_000

interface ServiceBackend {
  readonly kind: 'process' | 'fake'
  readonly files: Pick<UnitDirectory, 'write' | 'remove' | 'read'>
  readonly launcher: Launcher
  /** The combined resource usage of these processes. */
  readonly usageOf: (pids: readonly number[]) => Usage
  readonly logs: {
    note(unit: string, message: string): void
    read(unit: string, identifier: string, options: JournalOptions): AsyncIterable<LogLine>
    remove(unit: string): void
  }
  readonly records: {
    load(): ReadonlyMap<string, ServiceState>
    save(unit: string, state: ServiceState): void
    remove(unit: string): void
  }
  readonly host: Host
  readonly log: Logger
  /** Called after the last service is detached. */
  readonly onClose: () => void
  /** How long `remove` waits for a service to stop before it kills all of its processes. */
  readonly stopDeadlineMs?: number
}

export async function superviseServices(backend: ServiceBackend): Promise<UnitDriver> {
  const contents = new Map(await backend.files.read())
  const hints = hintListeners()
  const supervisors = createSupervisors(backend, contents, hints.tell)
  const remove = (names: readonly string[]) => removeServices(backend, contents, supervisors, names, hints.tell)
  const perform = (names: readonly string[], act: (supervisor: Supervisor) => void) =>
    names.map((name) => applyToService(name, contents, supervisors, act))
  return {
    kind: backend.kind,
    unsupported: unsupportedOption,
    install: (files) => installServices(backend, contents, files, hints.tell),
    remove,
    start: async (names) => perform(names, (supervisor) => supervisor.start()),
    restart: async (names) => perform(names, (supervisor) => supervisor.restart()),
    async stop(names) {
      for (const name of names) supervisors.existing(name)?.stop()
      return names.map((name) => ({ name }))
    },
    observe: async (names) => new Map(names.map((name) => [name, observe(name, contents, supervisors)])),
    usage: () => usageOfServices(backend, contents, supervisors),
    installed: async () => new Map(contents),
    changes: (signal) => coalesce(hints.listen, signal),
    explain: async (name) => explain(name, contents, supervisors),
    journal: (name, options) => backend.logs.read(name, identifierOf(name, contents, supervisors), options),
    ...createServiceAccess(
      backend,
      (name) => supervisors.existing(name),
      (name) => identifierOf(name, contents, supervisors),
    ),
    async close({ stopUnits = false } = {}) {
      if (stopUnits) await remove([...contents.keys()])
      for (const supervisor of supervisors.all()) supervisor.detach()
      backend.onClose()
    },
  }
}

type Supervisors = ReturnType<typeof createSupervisors>

function createSupervisors(
  backend: ServiceBackend,
  contents: ReadonlyMap<string, UnitFile>,
  notify: (name: string) => void,
) {
  const { host, launcher, log, logs, records } = backend
  const supervisors = new Map<string, Supervisor>()
  const load = (unit: string): ServiceSpec =>
    parseService(contents.get(unit) ?? { content: '' }, specifierExpander(unit, host))
  const create = (unit: string, earlier?: ServiceState): Supervisor => {
    const supervisor = createSupervisor(
      {
        unit,
        host,
        launcher,
        load: () => load(unit),
        nowUs: () => Date.now() * 1000,
        note: (message) => logs.note(unit, message),
        save(state) {
          records.save(unit, state)
          notify(unit)
        },
      },
      earlier,
    )
    supervisors.set(unit, supervisor)
    return supervisor
  }
  for (const [unit, state] of records.load()) {
    if (contents.has(unit)) create(unit, state)
    else records.remove(unit)
  }
  if (supervisors.size > 0) log.info({ units: [...supervisors.keys()] }, 'adopted the services of a previous agent')
  return {
    load,
    all: () => supervisors.values(),
    existing: (unit: string) => supervisors.get(unit),
    of: (unit: string) => supervisors.get(unit) ?? create(unit),
    forget: (unit: string) => supervisors.delete(unit),
  }
}

async function installServices(
  { files: store, host }: ServiceBackend,
  contents: Map<string, UnitFile>,
  files: readonly UnitFile[],
  notify: (name: string) => void,
): Promise<readonly Outcome[]> {
  const outcomes = files.map((file): Outcome => {
    const refused = isUnitName(file.name)
      ? (validateDropIns(file) ?? unsupportedOption(file) ?? validateReplacement(file, contents, host))
      : `'${file.name}' is not a unit name`
    return refused === undefined ? { name: file.name } : { name: file.name, refused }
  })
  const accepted = files.filter((_, index) => outcomes[index]?.refused === undefined)
  await store.write(accepted)
  for (const file of accepted) {
    contents.set(file.name, withSortedDropIns(file))
    notify(file.name)
  }
  return outcomes
}

/** An invalid first file is installed and fails to start, but an invalid update must not replace an installed file. */
function validateReplacement(file: UnitFile, contents: ReadonlyMap<string, UnitFile>, host: Host): string | undefined {
  const { name } = file
  if (!contents.has(name)) return undefined
  try {
    parseService(file, specifierExpander(name, host))
    return undefined
  } catch (error) {
    return badSetting(name, error as Error)
  }
}

function badSetting(name: string, { message }: Error): string {
  return `Unit ${name} has a bad unit file setting. ${message}`
}

function applyToService(
  name: string,
  contents: ReadonlyMap<string, UnitFile>,
  supervisors: Supervisors,
  act: (supervisor: Supervisor) => void,
): Outcome {
  if (!contents.has(name)) return { name, refused: `Unit ${name} not found.` }
  if (splitUnitName(name).isTemplate) return { name, refused: `Unit name ${name} is missing the instance name.` }
  const wrong = loadError(name, supervisors)
  if (wrong) return { name, refused: wrong }
  act(supervisors.of(name))
  return { name }
}

function loadError(name: string, supervisors: Supervisors): string {
  try {
    supervisors.load(name)
    return ''
  } catch (error) {
    return badSetting(name, error as Error)
  }
}

async function removeServices(
  backend: ServiceBackend,
  contents: Map<string, UnitFile>,
  supervisors: Supervisors,
  names: readonly string[],
  notify: (name: string) => void,
): Promise<readonly Outcome[]> {
  const ours = names.filter((name) => contents.has(name))
  await Promise.all(ours.map((name) => stopCompletely(backend, supervisors.existing(name))))
  await backend.files.remove(ours)
  for (const name of ours) {
    contents.delete(name)
    supervisors.forget(name)
    backend.records.remove(name)
    backend.logs.remove(name)
    notify(name)
  }
  return names.map((name) => ({ name }))
}

async function stopCompletely(
  { launcher, stopDeadlineMs = STOP_DEADLINE_MS }: ServiceBackend,
  supervisor: Supervisor | undefined,
): Promise<void> {
  if (!supervisor) return
  supervisor.stop()
  const waiting = new AbortController()
  const late = delay(stopDeadlineMs, true, { signal: waiting.signal }).catch(() => false)
  const isLate = await Promise.race([supervisor.idle(), late])
  waiting.abort()
  if (!isLate) return
  const { invocation, mainPID } = supervisor.state()
  for (const pid of await launcher.membersOf(invocation, mainPID)) launcher.signal(pid, 'SIGKILL')
  await supervisor.idle()
}

function observe(name: string, contents: ReadonlyMap<string, UnitFile>, supervisors: Supervisors): ObservedUnit {
  const { activeState, subState, result, mainPID, restarts, activeEnterTimestampUs, exitStatus, invocation } =
    supervisors.existing(name)?.state() ?? NEVER_STARTED
  const known = contents.has(name) && !splitUnitName(name).isTemplate
  const loadState = !known ? 'not-found' : loadError(name, supervisors) ? 'bad-setting' : 'loaded'
  return {
    ...EMPTY_UNIT_FACTS,
    name,
    loadState,
    activeState,
    subState,
    result: known ? result : '',
    mainPID,
    restarts,
    activeEnterTimestampUs,
    exitStatus,
    ...(loadState === 'loaded' &&
      activeState === 'inactive' && { rest: inactiveCause(invocation, supervisors.load(name)) }),
  }
}

/** Only a service with RemainAfterExit= can be reported as stopped; any other is reported by how its process ended. */
function inactiveCause(invocation: string, { type, remainAfterExit }: ServiceSpec): InactiveReason {
  if (invocation === '' || remainAfterExit) return { how: 'stopped' }
  return { how: type === 'oneshot' ? 'done' : 'exited' }
}

async function usageOfServices(
  { launcher, usageOf }: ServiceBackend,
  contents: ReadonlyMap<string, UnitFile>,
  supervisors: Supervisors,
): Promise<ReadonlyMap<string, Usage>> {
  const each = [...contents.keys()].map(async (name): Promise<[string, Usage][]> => {
    const { invocation = '', mainPID = 0 } = supervisors.existing(name)?.state() ?? {}
    const pids = mainPID > 0 ? await launcher.membersOf(invocation, mainPID) : []
    return pids.length > 0 ? [[name, usageOf(pids)]] : []
  })
  return new Map((await Promise.all(each)).flat())
}

function explain(name: string, contents: ReadonlyMap<string, UnitFile>, supervisors: Supervisors): string {
  if (!contents.has(name)) return ''
  const { result, exitStatus, detail } = supervisors.existing(name)?.state() ?? NEVER_STARTED
  const failure = result === 'success' ? '' : [describeResult(result, exitStatus), detail].filter(Boolean).join('; ')
  return [loadError(name, supervisors), failure].filter(Boolean).join('; ')
}

/** As in journald: SyslogIdentifier=, or else the program name. */
function identifierOf(name: string, contents: ReadonlyMap<string, UnitFile>, supervisors: Supervisors): string {
  if (!contents.has(name) || loadError(name, supervisors)) return splitUnitName(name).prefix
  const { identifier, start } = supervisors.load(name)
  return identifier ?? start[0]?.path.split('/').at(-1) ?? splitUnitName(name).prefix
}

/** Signals and logs of services that are child processes. */
interface Services {
  readonly launcher: Pick<Launcher, 'membersOf' | 'signal'>
  readonly logs: { read(unit: string, identifier: string, options: JournalOptions): AsyncIterable<LogLine> }
}

function createServiceAccess(
  { launcher, logs }: Services,
  supervisorOf: (name: string) => Pick<Supervisor, 'state' | 'reload'> | undefined,
  identifierOf: (name: string) => string,
): UnitAccess {
  return {
    async signal(name, signal, who) {
      const { mainPID = 0, invocation = '' } = supervisorOf(name)?.state() ?? {}
      if (who === 'control') return { name, refused: 'signaling the control process requires systemd' }
      if (mainPID === 0) return { name, refused: `No main process to kill: ${name} is not running.` }
      const pids = who === 'main' ? [mainPID] : await launcher.membersOf(invocation, mainPID)
      for (const pid of pids) launcher.signal(pid, signal)
      return { name }
    },
    async reload(name) {
      const supervisor = supervisorOf(name)
      const refused = supervisor ? await supervisor.reload() : `${name} is not active, cannot reload.`
      return refused === undefined ? { name } : { name, refused }
    },
    invocation: async (name) => supervisorOf(name)?.state().invocation ?? '',
    log: (name, options) => {
      if (name === undefined)
        throw new DriverUnavailableError(
          'this machine has no journal because it does not run systemd; request the log of a single unit',
        )
      return asJournal(logs.read(name, identifierOf(name), options))
    },
  }
}

async function* asJournal(lines: AsyncIterable<LogLine>): AsyncGenerator<Uint8Array> {
  for await (const line of lines) yield Buffer.from(`${formatJournalEntry(line)}\n`)
}

const REQUIRES_SYSTEMD = 'needs systemd, which does not run on this machine'

const SUPPORTED_OPTIONS: Readonly<Record<string, ReadonlySet<string>>> = {
  Unit: words('StartLimitIntervalSec StartLimitInterval StartLimitBurst'),
  Service: words(`Type ExecStart ExecStartPre ExecStartPost ExecReload ExecStop ExecStopPost RemainAfterExit
    Environment EnvironmentFile PassEnvironment UnsetEnvironment WorkingDirectory User Group UMask
    Restart RestartSec StartLimitInterval StartLimitBurst SuccessExitStatus RestartPreventExitStatus RestartForceExitStatus
    KillSignal KillMode SendSIGKILL TimeoutSec TimeoutStartSec TimeoutStopSec SyslogIdentifier
    StandardOutput StandardError StandardInput
    LimitCPU LimitFSIZE LimitDATA LimitSTACK LimitCORE LimitRSS LimitNOFILE LimitAS LimitNPROC LimitMEMLOCK LimitLOCKS
    LimitSIGPENDING LimitMSGQUEUE LimitNICE LimitRTPRIO LimitRTTIME`),
}

/** Safe to ignore: descriptions have no effect, and every unit is started explicitly, so ordering has none either. */
const IGNORED_OPTIONS: Readonly<Record<string, ReadonlySet<string>>> = {
  Unit: words(`Description Documentation After Before Wants DefaultDependencies IgnoreOnIsolate CollectMode SourcePath
    StopWhenUnneeded RefuseManualStart RefuseManualStop AllowIsolate`),
  Service: words('GuessMainPID SyslogFacility SyslogLevel SyslogLevelPrefix LogRateLimitIntervalSec LogRateLimitBurst'),
}

/** Options for which only some values are supported. */
const VALUES: Readonly<Record<string, ReadonlySet<string>>> = {
  Type: words('simple exec oneshot idle'),
  KillMode: words('control-group process mixed'),
  StandardOutput: words('inherit null journal syslog journal+console'),
  StandardError: words('inherit null journal syslog journal+console'),
  StandardInput: words('null'),
}

/**
 * Returns a message naming the first option that the process driver neither supports nor can safely ignore. Dropping it
 * silently would run something other than what was requested. Does not check syntax.
 */
export function unsupportedOption(file: UnitFile): string | undefined {
  const { type } = splitUnitName(file.name)
  if (type !== 'service') return `a ${type} unit ${REQUIRES_SYSTEMD}`
  try {
    for (const entry of parseUnit(file).entries) if (!isSupported(entry)) return unsupportedMessage(entry)
  } catch (error) {
    if (!(error instanceof UnitFileError)) throw error
  }
  return undefined
}

function isSupported({ section, key, value }: UnitEntry): boolean {
  if (section === 'Install' || section.startsWith('X-') || key.startsWith('X-')) return true
  if (IGNORED_OPTIONS[section]?.has(key)) return true
  const isOff = value === '' || /^(?:no|false|off|n|f)$/i.test(value)
  if (!SUPPORTED_OPTIONS[section]?.has(key)) return isOff
  return value === '' || VALUES[key] === undefined || VALUES[key].has(value)
}

function unsupportedMessage({ section, key, value }: UnitEntry): string {
  if (!SUPPORTED_OPTIONS[section] && !IGNORED_OPTIONS[section]) return `[${section}] ${REQUIRES_SYSTEMD}`
  return VALUES[key] ? `${key}=${value} ${REQUIRES_SYSTEMD}` : `${key}= ${REQUIRES_SYSTEMD}`
}

function words(text: string): ReadonlySet<string> {
  return new Set(text.trim().split(/\s+/))
}

/** Broadcasts the names of units that may have changed. */
function hintListeners() {
  const listeners = new Set<(name: string) => void>()
  return {
    tell(name: string) {
      for (const listener of listeners) listener(name)
    },
    listen(listener: (name: string) => void) {
      listeners.add(listener)
      return () => void listeners.delete(listener)
    },
  }
}
