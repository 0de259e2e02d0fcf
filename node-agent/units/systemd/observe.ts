/**
 * Reads the state of units from systemd, and explains load errors and failures.
 *
 * One call lists the units, and only the properties that their state does not imply are read individually. Fetching all
 * 300 properties of a service would dominate the cost.
 *
 * systemd unloads inactive units. Querying one loads and unloads it and emits signals for both, which would trigger the
 * next query in an endless loop. The state of inactive units is therefore cached.
 */

import { setTimeout as delay } from 'node:timers/promises'
import type { SystemdProperty } from '../../../crds/unit/unit-systemd.ts'
import {
  describeJobResult,
  describeResult,
  EMPTY_UNIT_FACTS,
  type InactiveReason,
  type ObservedFacts,
  type ObservedUnit,
  readFacts,
  type UnitState,
} from '../../../lib/domain/agent-api/observed-unit.ts'
import { isConcreteUnitName, splitUnitName } from '../unit-name.ts'
import { catchRefusal, pathOfUnit, type SystemdBus } from './bus.ts'
import { BusRefusedError } from './dbus-connection.ts'
import { readJournal } from './journal.ts'

const UNIT = 'org.freedesktop.systemd1.Unit'
const SERVICE = 'org.freedesktop.systemd1.Service'
/** The types whose interface has a Result; targets, slices and devices have none. */
const INTERFACE_WITH_RESULT: Readonly<Record<string, string>> = Object.fromEntries(
  ['Service', 'Socket', 'Mount', 'Automount', 'Swap', 'Timer', 'Path', 'Scope'].map((type) => [
    type.toLowerCase(),
    `org.freedesktop.systemd1.${type}`,
  ]),
)

interface ListedUnit extends UnitState {
  readonly path: string
}

interface UnitObserver {
  observe(names: readonly string[]): Promise<ReadonlyMap<string, ObservedUnit>>
  /** Invalidates the cached state after the files have changed. */
  forget(names: readonly string[]): void
}

/** Caches the state of inactive units until a job, a file change or a reload. */
export function createUnitObserver(bus: SystemdBus): UnitObserver {
  const atRest = new Map<string, ObservedUnit>()
  let forgotten = 0
  const forget = (names: Iterable<string>): void => {
    forgotten++
    for (const name of names) atRest.delete(name)
  }
  bus.onHint((name, isAfterJob) => {
    if (name === '') forget([...atRest.keys()])
    else if (isAfterJob) forget([name])
  })
  const cachedIfUnloaded = async (name: string) => {
    const unit = atRest.get(name)
    return unit !== undefined && !(await isLoaded(bus, name)) ? [[name, unit] as const] : []
  }
  return {
    forget,
    observe: async (names) => {
      const resting = new Map((await Promise.all(names.map(cachedIfUnloaded))).flat())
      const before = forgotten
      const seen = await observeUnits(
        bus,
        names.filter((name) => !resting.has(name)),
      )
      // Do not cache results that were invalidated during the read.
      if (forgotten === before)
        for (const [name, unit] of seen) if (unit.activeState === 'inactive') atRest.set(name, unit)
      return new Map([...resting, ...seen])
    },
  }
}

/** GetUnit, unlike all other calls that take a name, loads nothing. */
async function isLoaded(bus: SystemdBus, name: string): Promise<boolean> {
  return isConcreteUnitName(name) && (await catchRefusal(bus.manager('GetUnit', 's', [name]))) === undefined
}

async function observeUnits(bus: SystemdBus, names: readonly string[]): Promise<ReadonlyMap<string, ObservedUnit>> {
  // systemd rejects the whole list if one name is invalid or a template, so those are reported as not found.
  const requested = [...new Set(names)].filter(isConcreteUnitName)
  const listed = requested.length > 0 ? await list(bus, requested) : []
  const observed = await Promise.all(listed.map((unit) => observeUnit(bus, unit)))
  const found = new Map(observed.map((unit) => [unit.name, unit]))
  return new Map(names.map((name) => [name, found.get(name) ?? notFound(name)]))
}

function notFound(name: string): ObservedUnit {
  return { name, loadState: 'not-found', activeState: 'inactive', subState: 'dead', ...EMPTY_UNIT_FACTS }
}

/** The reply has primary names in request order, so aliases are matched by position. */
async function list(bus: SystemdBus, names: readonly string[]): Promise<ListedUnit[]> {
  const [rows] = await bus.manager('ListUnitsByNames', 'as', [names])
  return (rows as unknown[][]).map((row, index) => ({
    name: names[index] ?? String(row[0]),
    loadState: String(row[2]),
    activeState: String(row[3]),
    subState: String(row[4]),
    path: String(row[6]),
  }))
}

async function observeUnit(bus: SystemdBus, { path, ...unit }: ListedUnit): Promise<ObservedUnit> {
  if (unit.loadState === 'not-found' && unit.activeState === 'inactive') return { ...unit, ...EMPTY_UNIT_FACTS }
  const jobResult = unit.activeState === 'inactive' ? bus.failedJob(unit.name) : ''
  const isRetry = unit.activeState === 'activating' && bus.failedJob(unit.name) !== ''
  const isAtRest = unit.activeState === 'inactive' && unit.loadState === 'loaded'
  try {
    const [facts, rest] = await Promise.all([
      readUnitProperties(bus, path, unit),
      isAtRest ? readInactiveCause(bus, path, splitUnitName(unit.name).type === 'service') : undefined,
    ])
    return {
      ...unit,
      ...facts,
      ...(rest && { rest }),
      ...(isRetry && { isRetry }),
      ...(jobResult === '' ? {} : { jobResult }),
    }
  } catch (error) {
    // The unit may have vanished since the list call, which must not fail the other units.
    if (error instanceof BusRefusedError) return { ...unit, ...EMPTY_UNIT_FACTS }
    throw error
  }
}

async function readUnitProperties(bus: SystemdBus, path: string, unit: UnitState): Promise<ObservedFacts> {
  return await readFacts(async ({ property, of, empty, implied }) => {
    const has = interfaceOf(unit, of)
    return has === undefined ? empty : (implied?.(unit) ?? (await bus.property(path, has, property)))
  })
}

/** Undefined where units of this type have no such interface. */
function interfaceOf({ name }: UnitState, of: SystemdProperty['of']): string | undefined {
  if (of === 'Unit') return UNIT
  const ofType = INTERFACE_WITH_RESULT[splitUnitName(name).type]
  return of === 'type' || ofType === SERVICE ? ofType : undefined
}

async function readInactiveCause(bus: SystemdBus, path: string, isService: boolean): Promise<InactiveReason> {
  const [checkedAt, isMet, service] = await Promise.all([
    bus.property(path, UNIT, 'ConditionTimestamp'),
    bus.property(path, UNIT, 'ConditionResult'),
    isService ? readServiceInactiveCause(bus, path) : undefined,
  ])
  // Every start sets the condition timestamp, even without conditions.
  if (checkedAt === 0) return { how: service?.how === 'done' ? 'done' : 'stopped', isGuess: true }
  if (isMet || service?.how === 'skipped') return service ?? { how: 'stopped' }
  return {
    how: 'skipped',
    unmet: describeUnmetConditions((await bus.property(path, UNIT, 'Conditions')) as readonly Condition[]),
  }
}

/** The last field is the exit status. */
type ExecCommand = readonly [path: string, words: readonly string[], ...details: unknown[]]
/** systemd's own codes, for a command whose user, directory or sandbox it could not set up. */
const FIRST_SETUP_EXIT_CODE = 200

async function readServiceInactiveCause(bus: SystemdBus, path: string): Promise<InactiveReason> {
  const service = (property: string) => bus.property(path, SERVICE, property)
  const [type, isKept, result, endedAt, leftAt] = await Promise.all([
    service('Type'),
    service('RemainAfterExit'),
    service('Result'),
    service('ExecMainExitTimestampMonotonic'),
    bus.property(path, UNIT, 'ActiveExitTimestampMonotonic'),
  ])
  if (result === 'exec-condition') {
    const commands = (await service('ExecCondition')) as readonly ExecCommand[]
    const unmet = commands.map(([, words]) => `ExecCondition=${words.join(' ')}`).join(' or ')
    const isSetupFailure = commands.some((command) => Number(command.at(-1)) >= FIRST_SETUP_EXIT_CODE)
    return { how: 'skipped', unmet, ...(isSetupFailure && { isSetupFailure }) }
  }
  if (isKept) return { how: 'stopped' }
  if (type === 'oneshot') return { how: 'done' }
  // When a service is stopped, its process exits after the unit leaves the active state.
  return { how: Number(endedAt) > 0 && Number(endedAt) <= Number(leftAt) ? 'exited' : 'stopped' }
}

/** One trigger (`|`) condition suffices. The state is negative if the condition failed, and 0 after a reload. */
type Condition = readonly [name: string, isTrigger: boolean, isNegated: boolean, parameter: string, state: number]

function describeUnmetConditions(lastFirst: readonly Condition[]): string {
  const conditions = lastFirst.toReversed()
  const failed = conditions.filter(([, , , , state]) => state < 0)
  const [needed] = failed.filter(([, isTrigger]) => !isTrigger)
  const relevant = needed ? [needed] : failed.length > 0 ? failed : conditions
  return relevant
    .map(
      ([name, isTrigger, isNegated, parameter]) => `${name}=${isTrigger ? '|' : ''}${isNegated ? '!' : ''}${parameter}`,
    )
    .join(' or ')
}

const JOURNAL_DEADLINE_MS = 3000
const MAX_JOURNAL_LINES = 3
const JOURNAL_LAG_MS = [0, 20, 50, 100, 200]
/** systemd records the start time after the fork, when the child may already have logged. */
const START_SLACK_US = 200_000
/** The output of mount(8) and swapon(8) explains a failure. The output of a service is not included. */
const TYPES_WITH_ERROR_OUTPUT = /\.(?:mount|swap)$/
/** The last line of a failure, which repeats the unit's Result. */
const FAILURE_SUMMARY = /: Failed with result '/

/** Returns '' for a healthy unit. `unitField` is this manager's journal field: UNIT or USER_UNIT. */
export async function explainUnit(bus: SystemdBus, name: string, unitField: string): Promise<string> {
  if (!isConcreteUnitName(name)) return ''
  const unit = (await observeUnits(bus, [name])).get(name)
  if (!unit || unit.loadState === 'not-found') return ''
  const loadError = unit.loadState === 'loaded' ? '' : await readLoadError(bus, name)
  const failure = failureOf(unit)
  if (!failure && unit.loadState === 'loaded') return ''
  const match = [`${unitField}=${name}`, '--priority=warning', '--boot']
  const output = TYPES_WITH_ERROR_OUTPUT.test(name) ? [`_SYSTEMD_${unitField}=${name}`, '--boot'] : undefined
  const lines = failure ? await failureLines(bus, name, match, output) : await readJournalMessages(match)
  return [loadError, failure, ...lines.slice(-MAX_JOURNAL_LINES)].filter(Boolean).join('; ')
}

function failureOf({ result, exitStatus, jobResult }: ObservedUnit): string {
  if (jobResult !== undefined) return describeJobResult(jobResult)
  return result === 'success' || result === '' ? '' : describeResult(result, exitStatus)
}

async function readLoadError(bus: SystemdBus, name: string): Promise<string> {
  let text = ''
  await catchRefusal(
    bus.property(pathOfUnit(name), UNIT, 'LoadError').then((value) => {
      text = Array.isArray(value) ? String(value[1] ?? '') : ''
    }),
  )
  return text
}

/**
 * Returns the warnings of the current run only. The journal lags behind the failure, so it is polled until the line
 * that systemd logs at the end of every failure appears.
 */
async function failureLines(
  bus: SystemdBus,
  name: string,
  match: readonly string[],
  output: readonly string[] | undefined,
): Promise<readonly string[]> {
  const sinceUs = Number(await bus.property(pathOfUnit(name), UNIT, 'InactiveExitTimestamp'))
  const since = sinceUs > 0 ? [`--since=@${((sinceUs - START_SLACK_US) / 1e6).toFixed(6)}`] : []
  let lines: readonly string[] = []
  for (const waitMs of JOURNAL_LAG_MS) {
    await delay(waitMs)
    lines = await readJournalMessages([...match, ...since])
    if (lines.some((line) => FAILURE_SUMMARY.test(line))) break
  }
  const journalMessages = output ? await readJournalMessages([...output, ...since]) : []
  return [...lines.filter((line) => !FAILURE_SUMMARY.test(line)), ...journalMessages.map((line) => line.trim())]
}

async function readJournalMessages(match: readonly string[]): Promise<readonly string[]> {
  const lines = new Set<string>()
  const options = { lines: 20, signal: AbortSignal.timeout(JOURNAL_DEADLINE_MS) }
  try {
    for await (const { message } of readJournal(match, options)) lines.add(message)
  } catch {
    // Without a readable journal, the properties alone explain the failure.
  }
  return [...lines]
}
