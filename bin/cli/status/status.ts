/** `flotilla status`: the fleet's problems, units in the style of `systemctl status`, or the health of other objects. */

import { NONE, selectorText } from '../../../crds/kubernetes/shared/columns.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { isParent } from '../../../crds/unit/unit-set.ts'
import { objectPath, PODS, UNITS } from '../../../lib/client/resources.ts'
import { renderLine } from '../../../lib/domain/agent-api/log-text.ts'
import type { ObjectRef } from '../../../lib/domain/diagnosis/report.ts'
import { assess, readEvidence } from '../../../lib/domain/operations/client/diagnosis.ts'
import { warnIfForbidden } from '../../../lib/domain/operations/client/forbidden.ts'
import { readObject, type Selection } from '../../../lib/domain/operations/client/objects.ts'
import type { Reference } from '../../../lib/domain/operations/client/reference.ts'
import { instancesOf } from '../../../lib/domain/operations/units/units.ts'
import { printable } from '../../../lib/util/printable.ts'
import type { Api } from '../client/api.ts'
import { resolveKindWord } from '../client/kind-word.ts'
import type { Session } from '../client/session.ts'
import { listTable } from '../client/tables.ts'
import { readLogTail } from '../journal/journal-source.ts'
import { tablePrinter } from '../terminal/table.ts'
import { isActive, isSetHealthy, renderSetStatus, renderUnitStatus } from '../units/unit-status.ts'
import { checkFormat, formatAssessment, resolveTarget } from './assessment-text.ts'
import { printFleetStatus } from './fleet-status.ts'

export interface StatusOptions {
  readonly output?: string
  readonly lines?: string
  readonly namespace?: string
  /** Every problem, instance or pod. */
  readonly all?: boolean
  readonly check?: boolean
}

interface StatusResult {
  readonly json: object
  readonly isActive: boolean
}

const MAX_SHOWN_PODS = 20
/** The exit code of `systemctl status` for an inactive unit. */
const NOT_ACTIVE = 3

/**
 * With `check`, returns 1 if there is a problem. Otherwise returns 3 if a named unit is not active, as systemctl does, or
 * if another named object is not healthy; the fleet summary returns 0.
 */
export async function status(session: Session, words: readonly string[], options: StatusOptions): Promise<number> {
  const { output, lines = words.length > 0 ? '10' : '3', all = false, check, namespace } = options
  checkFormat(output)
  if (!/^\d{1,6}$/.test(lines)) throw new Error(`--tail takes a whole number, not "${lines}"`)
  if (words.length === 0) {
    const fleetOptions = { isJson: output === 'json', isAll: all, lines: Number(lines), namespace }
    const hasProblem = await printFleetStatus(session, fleetOptions)
    return Number(check === true && hasProblem)
  }
  const references = await resolveKindWord(session, words, options)
  const targets = await Promise.all(references.map((word) => resolveTarget(session, word)))
  const shown: StatusResult[] = []
  for (const target of targets) {
    if (shown.length > 0 && output === undefined) await session.out.line('')
    const isUnit = 'type' in target && target.type === UNITS
    shown.push(await (isUnit ? showUnit : showObject)(session, target, { output, all, lines: Number(lines) }))
  }
  if (output === 'json') await session.out.json(shown.length === 1 ? shown[0]?.json : shown.map(({ json }) => json))
  if (check) return Number((await assess(session, targets)).some(({ health }) => health === 'failed'))
  return shown.every((each) => each.isActive) ? 0 : NOT_ACTIVE
}

interface ShowOptions {
  readonly output: string | undefined
  readonly all: boolean
  readonly lines: number
}

async function showUnit(
  session: Session,
  { name }: Reference | ObjectRef,
  options: ShowOptions,
): Promise<StatusResult> {
  const { output, all, lines } = options
  const unit = await readObject(session.api, UNITS, name, { signal: session.signal })
  if (isParent(unit)) return { json: await printSetStatus(session, unit, all, output), isActive: isSetHealthy(unit) }
  return { json: await printUnitStatus(session, unit, lines, output), isActive: isActive(unit) }
}

async function showObject(
  session: Session,
  target: Reference | ObjectRef,
  options: ShowOptions,
): Promise<StatusResult> {
  const { api, out, signal } = session
  const { namespace, name } = target
  const object = 'type' in target ? await readObject(api, target.type, name, { namespace, signal }) : undefined
  // Only `why` tests connections. Without `attempts`, the diagnosis would blame that on missing permissions.
  const [assessment] = await assess(session, [target], { attempts: [] })
  if (assessment === undefined) throw new Error('the server returned no assessment')
  const cause = assessment.cause ?? assessment.waitingFor
  const evidence = cause && (await readEvidence(session, cause, options.lines))
  if (options.output === undefined) {
    await out.line(formatAssessment(assessment, evidence, out.paint).join('\n'))
    const labelSelector = selectorText((object?.spec as { selector?: unknown } | undefined)?.selector)
    if (labelSelector !== NONE) await printPods(session, { namespace, labelSelector }, options.all)
  }
  return { json: { ...assessment, ...evidence }, isActive: assessment.health === 'healthy' }
}

async function printPods({ api, out, signal }: Session, selection: Selection, isAll: boolean): Promise<void> {
  const table = await listTable(api, PODS, { ...selection, signal }).catch(
    warnIfForbidden({ out }, 'the pods are not shown'),
  )
  if (!table || table.rows.length === 0) return
  const { columnDefinitions, rows } = table
  const columns = columnDefinitions.map((column) => (column.name === 'Node' ? { ...column, priority: 0 } : column))
  const shown = isAll ? rows : rows.slice(0, MAX_SHOWN_PODS)
  await out.write(`\n${tablePrinter(columns, { paint: out.paint }).print(shown)}`)
  if (rows.length > shown.length) await out.line(`and ${rows.length - shown.length} more; use --all`)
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
  const [log, machineText] = await Promise.all([
    readLogTail(api, unit, lines, signal),
    readStatusText(api, unit, signal),
  ])
  if (output === 'json') return { unit, log: log.lines, text: machineText }
  const shown = log.lines.map((line) => renderLine({ ...line, message: printable(line.message) }, line.machine))
  const text = renderUnitStatus({ unit, machineText }, out.paint, new Date())
  await out.write(text + (shown.length > 0 ? `\n${shown.join('')}` : ''))
  if (log.problem) out.note(`the machine is unreachable; showing its last reported status: ${log.problem}`)
  return {}
}

/** Undefined if the machine is unreachable; the log request reports the cause. */
async function readStatusText(api: Api, unit: Readonly<Unit>, signal: AbortSignal): Promise<string | undefined> {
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
