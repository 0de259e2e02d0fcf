/** `flotilla status`: a fleet summary, or units and sets in the style of `systemctl status`. */
import { isDockerOverlayProblem } from '../../../crds/machine/docker-overlay.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { isPressure } from '../../../crds/machine/machine-pressure.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { isParent } from '../../../crds/unit/unit-set.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { renderLine } from '../../../node-agent/serve/log-text.ts'
import type { Api } from '../client/api.ts'
import { listObjects, readObject } from '../client/objects.ts'
import { MACHINES, objectPath, UNITS } from '../client/resources.ts'
import type { Session } from '../client/session.ts'
import { readLogTail } from '../journal/journal-source.ts'
import { type Output, printable } from '../terminal/output.ts'
import { isActive, isSetHealthy, renderSetStatus, renderUnitStatus } from '../units/unit-status.ts'
import { asUnit, instancesOf, unitNameOf } from '../units/units.ts'
import { type Policy, visiblePolicies } from '../update/update-policies.ts'
import { controllerProblems } from './controller-status.ts'
import { type InactivePolicy, inactivePolicies } from './inactive-policies.ts'

export interface StatusOptions {
  readonly output?: string
  readonly lines: string
  /** Every instance of a set. */
  readonly all?: boolean
}

const MAX_SHOWN_PROBLEMS = 20

/** The exit code of `systemctl status` for an inactive unit. */
const NOT_ACTIVE = 3

/** Returns 3 if a named unit is not active, as systemctl does. The fleet summary always returns 0. */
export async function status(session: Session, words: readonly string[], options: StatusOptions): Promise<number> {
  const { output, lines } = options
  if (output !== undefined && output !== 'json') throw new Error(`unknown output format "${output}"; use json`)
  if (!/^\d{1,6}$/.test(lines)) throw new Error(`-n takes a whole number, not "${lines}"`)
  if (words.length > 0) return await unitsStatus(session, words.map(unitNameOf), options)
  await fleetStatus(session, options)
  return 0
}

async function fleetStatus({ api, out, signal }: Session, { output }: StatusOptions): Promise<void> {
  const [version, machines, units, policies, controllers, inactive] = await Promise.all([
    api.request('GET', '/version', { signal }),
    listObjects(api, MACHINES, { signal }),
    listObjects(api, UNITS, { signal }),
    visiblePolicies({ api, signal }),
    controllerProblems({ api, signal }),
    inactivePolicies({ api, signal }),
  ])
  const { gitVersion = 'unknown' } = version.value as { gitVersion?: string }
  const fleet = summarize(
    api.server,
    gitVersion,
    machines.items as unknown as readonly Readonly<Machine>[],
    units.items as unknown as readonly Readonly<Unit>[],
    policies,
  )
  const summary = { ...fleet, trouble: [...controllers, ...fleet.trouble], ...(inactive.length > 0 && { inactive }) }
  await out.write(output === 'json' ? `${JSON.stringify(summary, null, 2)}\n` : renderSummary(summary, out))
}

function renderSummary(
  { server, version, machines, units, trouble, inactive = [] }: FleetSummary,
  { paint }: Output,
): string {
  const notReady = machines.total - machines.ready
  const lines = [
    `Server    ${server} (${version})`,
    `Machines  ${machines.total}${counts({ ready: machines.ready, 'not ready': notReady, cordoned: machines.cordoned })}`,
    `Units     ${units.total}${counts(units.byState)}`,
  ]
  const shown = trouble.slice(0, MAX_SHOWN_PROBLEMS)
  for (const { object, text, look } of shown) lines.push('', paint('bad', `${object}: ${printable(text)}`), `  ${look}`)
  if (trouble.length > shown.length) lines.push('', `and ${trouble.length - shown.length} more: flotilla get units`)
  for (const { object, text, activate } of inactive) lines.push('', `${object}: ${text}`, `  ${activate}`)
  if (machines.total === 0) lines.push('', 'no machine has joined: run "flotilla token create" to add one')
  else if (trouble.length + inactive.length === 0) lines.push('', paint('good', 'no problems found'))
  return `${lines.join('\n')}\n`
}

function counts(of: Readonly<Record<string, number>>): string {
  const parts = Object.entries(of).flatMap(([what, count]) => (count > 0 ? [`${count} ${what}`] : []))
  return parts.length > 0 ? `: ${parts.join(', ')}` : ''
}

async function unitsStatus(
  session: Session,
  names: readonly string[],
  { output, lines, all = false }: StatusOptions,
): Promise<number> {
  const { api, out, signal } = session
  const requested: object[] = []
  let isAllActive = true
  for (const [at, name] of names.entries()) {
    const unit = asUnit(await readObject(api, UNITS, name, { signal }))
    const isSet = isParent(unit)
    isAllActive &&= isSet ? isSetHealthy(unit) : isActive(unit)
    if (at > 0 && output === undefined) await out.line('')
    const printing = isSet
      ? printSetStatus(session, unit, all, output)
      : printUnitStatus(session, unit, Number(lines), output)
    requested.push(await printing)
  }
  if (output === 'json')
    await out.write(`${JSON.stringify(requested.length === 1 ? requested[0] : requested, null, 2)}\n`)
  return isAllActive ? 0 : NOT_ACTIVE
}

/** Returns the JSON form, and prints the text form unless -o json is set. */
async function printSetStatus(
  { api, out, signal }: Session,
  set: Readonly<Unit>,
  isAll: boolean,
  output: string | undefined,
): Promise<object> {
  const instances = await instancesOf(api, set, signal)
  if (output === undefined) await out.write(renderSetStatus({ set, instances, isAll }, out.paint, new Date()))
  return { unit: set, instances }
}

async function printUnitStatus(
  { api, out, signal }: Session,
  unit: Readonly<Unit>,
  lines: number,
  output: string | undefined,
): Promise<object> {
  const [log, machineText] = await Promise.all([readLogTail(api, unit, lines, signal), textOf(api, unit, signal)])
  if (output === 'json') return { unit, log: log.lines, text: machineText }
  const shown = log.lines.map((line) => renderLine({ ...line, message: printable(line.message) }, line.machine))
  const text = renderUnitStatus({ unit, machineText }, out.paint, new Date())
  await out.write(text + (shown.length > 0 ? `\n${shown.join('')}` : ''))
  if (log.problem) out.note(`the machine is unreachable; showing its last reported status: ${log.problem}`)
  return {}
}

/** Undefined if the machine is unreachable; the log request reports the cause. */
async function textOf(api: Api, unit: Readonly<Unit>, signal: AbortSignal): Promise<string | undefined> {
  if (!unit.status?.machineName) return undefined
  const pieces: Uint8Array[] = []
  try {
    const path = `${objectPath(UNITS, unit.metadata.name)}/status-text`
    for await (const piece of await api.stream(path, { accept: 'text/plain', silenceMs: SILENCE_MS, signal }))
      pieces.push(piece)
    return Buffer.concat(pieces).toString('utf8')
  } catch {
    signal.throwIfAborted()
    return undefined
  }
}

const SILENCE_MS = 10_000

interface StatusProblem {
  /** `unit/web.service` */
  readonly object: string
  readonly text: string
  /** The command that shows details. */
  readonly look: string
}
interface FleetSummary {
  readonly server: string
  readonly version: string
  readonly machines: { readonly total: number; readonly ready: number; readonly cordoned: number }
  /** `byState` is keyed by the values of `stateOf`. */
  readonly units: { readonly total: number; readonly byState: Readonly<Record<string, number>> }
  readonly trouble: readonly StatusProblem[]
  /** Absent if there are none. */
  readonly inactive?: readonly InactivePolicy[]
}

export function summarize(
  server: string,
  version: string,
  machines: readonly Readonly<Machine>[],
  units: readonly Readonly<Unit>[],
  policies: readonly Policy[] = [],
): FleetSummary {
  const byState: Record<string, number> = {}
  for (const unit of units) {
    const state = stateOf(unit)
    byState[state] = (byState[state] ?? 0) + 1
  }
  return {
    server,
    version,
    machines: {
      total: machines.length,
      ready: machines.filter((machine) => readyOf(machine)?.status === 'True').length,
      cordoned: machines.filter(({ spec }) => spec?.unschedulable).length,
    },
    units: { total: units.length, byState },
    trouble: [
      ...machines.flatMap(findMachineProblems),
      ...policies.flatMap(findUpdateProblems),
      ...units.flatMap(findUnitProblems),
    ],
  }
}

function readyOf({ status }: Readonly<Machine>) {
  return findCondition(status?.conditions, 'Ready')
}

function stateOf(unit: Readonly<Unit>): string {
  const { spec, status } = unit
  if (spec.desiredState === 'inactive') return 'not wanted'
  if (isParent(unit)) return 'parents'
  if (!spec.machineName) return 'not placed'
  return status?.systemd?.activeState ?? 'not started'
}

function findMachineProblems(machine: Readonly<Machine>): StatusProblem[] {
  const ready = readyOf(machine)
  const object = `machine/${machine.metadata.name}`
  if (ready?.status === 'True')
    return (machine.status?.conditions ?? [])
      .filter(
        (condition) => (isPressure(condition.type) && condition.status === 'True') || isDockerOverlayProblem(condition),
      )
      .map(({ type, message }) => ({ object, text: `${type}: ${message}`, look: `flotilla why ${object}` }))
  const text = ready ? `not ready: ${ready.message}` : 'its agent has never reported'
  return [{ object, text, look: `flotilla why ${object}` }]
}

function findUpdateProblems({ metadata, status }: Policy): StatusProblem[] {
  const text = status?.haltedReason ?? status?.awaiting?.message
  if (text === undefined) return []
  return [{ object: `updatepolicy/${metadata.name}`, text, look: `flotilla update status ${metadata.name}` }]
}

function findUnitProblems(unit: Readonly<Unit>): StatusProblem[] {
  const text = unitProblem(unit)
  const object = `unit/${unit.metadata.name}`
  return text === undefined ? [] : [{ object, text, look: `flotilla why ${object}` }]
}

const WRONG = new Set(['Failed', 'Refused', 'NotSupported', 'MachineLost'])

function unitProblem({ spec, status }: Readonly<Unit>): string | undefined {
  if (spec.desiredState === 'inactive') return undefined
  const scheduled = findCondition(status?.conditions, 'Scheduled')
  if (!spec.machineName && scheduled?.status === 'False') return `not placed: ${scheduled.message}`
  const active = findCondition(status?.conditions, 'Active')
  if (active && WRONG.has(active.reason)) return active.message
  return status?.systemd?.activeState === 'failed' ? 'failed' : undefined
}
