/** `flotilla start`, `stop`, `load` and `unload`: set spec.desiredState and wait for the machine to reach it. */

import { parseDurationMs } from '../../../crds/kind/duration.ts'
import { isMirror } from '../../../crds/machine/mirror.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { isParent } from '../../../crds/unit/unit-set.ts'
import { UNITS } from '../../../lib/client/resources.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { follow } from '../../../lib/domain/operations/client/follow.ts'
import { patchObject } from '../../../lib/domain/operations/client/objects.ts'
import { trackMissingState, warnOfLostState } from '../../../lib/domain/operations/units/missing-state.ts'
import { checkRestartResult, runUnitAction } from '../../../lib/domain/operations/units/unit-actions.ts'
import { instancesOf, readUnit, unitNameOf } from '../../../lib/domain/operations/units/units.ts'
import { aborted } from '../../../lib/time/clock.ts'
import { printable } from '../../../lib/util/printable.ts'
import type { Session } from '../client/session.ts'

export type DesiredState = Unit['spec']['desiredState']

export interface DesiredStateOptions {
  readonly timeout: string
  /** False with `--no-wait`. */
  readonly wait: boolean
}

const FINISHED = 'has finished'
const DONE: Readonly<Record<DesiredState, string>> = { launched: 'runs', loaded: 'is loaded', inactive: 'is unloaded' }
/** Reasons that further waiting cannot change. */
const UNLOADABLE_REASONS = new Set(['Refused', 'NotSupported'])
/** A unit that has failed or exited does not start, but is stopped all the same. */
const TERMINAL_REASONS = new Set([...UNLOADABLE_REASONS, 'Failed', 'Skipped', 'Exited'])
/** With `--no-wait`, the time allowed for a start request to be sent. */
const BEGIN_MS = 1_000

/** Returns 1 if a unit failed or timed out. */
export async function setDesiredState(
  session: Session,
  state: DesiredState,
  words: readonly string[],
  { timeout, wait }: DesiredStateOptions,
): Promise<number> {
  const { api, out, signal } = session
  const timeoutMs = parseDurationMs(timeout)
  const patched: Readonly<Unit>[] = []
  for (const name of words.map(unitNameOf)) {
    const body = { spec: { desiredState: state } }
    const unit = await patchObject(api, UNITS, name, { body, query: { fieldManager: 'flotilla' }, signal })
    if (isMirror(unit))
      throw new Error(`${name} runs from a file on ${unit.spec.machineName}: change or remove it there`)
    patched.push(unit)
  }
  const revived = await startStoppedUnits(session, state === 'launched' ? patched : [], wait)
  if (!wait) return 0
  const results = await Promise.all(
    patched.map((unit) => revived.get(unit.metadata.name) ?? awaitConvergence(session, unit, timeoutMs)),
  )
  for (const { name, isConverged, text } of results) {
    if (isConverged) await out.line(text)
    else out.note(`${text}\n  flotilla why ${name}`)
  }
  await warnOfLostState(session, patched.filter(wasRunning))
  return results.every(({ isConverged }) => isConverged) ? 0 : 1
}

function wasRunning(patched: Readonly<Unit>): boolean {
  const verdict = checkConvergence(patched, patched.metadata.generation ?? 0)
  return patched.spec.desiredState === 'launched' && verdict?.isConverged === true
}

interface Result {
  readonly name: string
  readonly isConverged: boolean
  readonly text: string
}

/**
 * Starts units that are already launched but not running, as `systemctl start` would; no spec change can express that.
 * Returns the results by unit name. Sets are still awaited as a whole.
 */
async function startStoppedUnits(
  { api, signal }: Session,
  units: readonly Readonly<Unit>[],
  wait: boolean,
): Promise<ReadonlyMap<string, Result>> {
  const each = await Promise.all(units.map((unit) => (isParent(unit) ? instancesOf(api, unit, signal) : [unit])))
  const start = async (unit: Readonly<Unit>): Promise<readonly [string, Result]> => {
    const { name } = unit.metadata
    const answer = await runUnitAction(api, name, { do: 'restart' }, signal)
    const why = answer.refused ?? checkRestartResult(answer).refused
    const word = answer.after?.rest?.how === 'done' ? FINISHED : DONE.launched
    const text = why === undefined ? `${name} ${word}${whereText(unit)}` : `${name}: ${printable(why)}`
    return [name, { name, isConverged: why === undefined, text }]
  }
  const starts = Promise.all(each.flat().filter(isDead).map(start))
  if (!wait) await Promise.race([starts, aborted(AbortSignal.timeout(BEGIN_MS))])
  return wait ? new Map(await starts) : new Map()
}

/** Whether the unit is stopped with an up-to-date status, so that the agent will not start it. */
function isDead({ metadata, spec, status }: Readonly<Unit>): boolean {
  const active = findCondition(status?.conditions, 'Active')
  const isCurrent = active?.observedGeneration === metadata.generation && status?.machineName === spec.machineName
  const isAtRest = ['inactive', 'failed'].includes(status?.systemd?.activeState ?? '')
  return isCurrent && isAtRest && spec.desiredState === 'launched' && status?.currentState === 'launched'
}

function awaitConvergence(session: Session, patched: Readonly<Unit>, timeoutMs: number): Promise<Result> {
  const { api, signal } = session
  const { name, generation = 0 } = patched.metadata
  const findMissingState = trackMissingState(api, signal)
  const failWith = (text: string): Result => ({ name, isConverged: false, text })
  return follow(session, {
    subject: name,
    read: () => readUnit(api, name, signal),
    check: async (unit) => {
      const verdict = checkConvergence(unit, generation)
      if (verdict !== undefined) return { name, ...verdict }
      const missingState = needsState(unit) ? await findMissingState(unit) : undefined
      return missingState === undefined ? undefined : failWith(missingState)
    },
    timeoutMs,
    onTimeout: (unit) => failWith(`timed out waiting for ${name}: ${describeLastStatus(unit)}`),
  })
}

/** An agent neither starts nor installs a unit without its state, but it does stop one. */
function needsState(unit: Readonly<Unit>): boolean {
  const { spec, status } = unit
  const awaitsInstallation = spec.desiredState === 'loaded' && !isParent(unit) && status?.currentState === 'inactive'
  return spec.desiredState === 'launched' || awaitsInstallation
}

/** Undefined while the unit is converging. Status from an older generation is ignored. */
function checkConvergence(unit: Readonly<Unit>, generation: number): Omit<Result, 'name'> | undefined {
  const { desiredState } = unit.spec
  const done = { isConverged: true, text: `${unit.metadata.name} ${DONE[desiredState]}${whereText(unit)}` }
  if (isParent(unit)) return hasSetConverged(unit, generation) ? done : undefined
  if (desiredState === 'inactive') return unit.status?.machineName ? undefined : done
  const active = findCondition(unit.status?.conditions, 'Active')
  if (active === undefined || (active.observedGeneration ?? 0) < generation) return undefined
  if ((desiredState === 'launched' ? TERMINAL_REASONS : UNLOADABLE_REASONS).has(active.reason))
    return { isConverged: false, text: `${unit.metadata.name}: ${printable(active.message)}` }
  if (desiredState === 'launched' && active.reason === 'Completed')
    return { isConverged: true, text: `${unit.metadata.name} ${FINISHED}${whereText(unit)}` }
  if (desiredState === 'launched') return active.status === 'True' ? done : undefined
  const isAtRest = ['inactive', 'failed'].includes(unit.status?.systemd?.activeState ?? '')
  return isAtRest && unit.status?.currentState === 'loaded' ? done : undefined
}

function hasSetConverged({ spec, status }: Readonly<Unit>, generation: number): boolean {
  if ((status?.observedGeneration ?? 0) < generation) return false
  const { readyReplicas = 0, activeReplicas = 0, desiredReplicas = spec.replicas ?? 0 } = status ?? {}
  return spec.desiredState === 'launched' ? readyReplicas >= desiredReplicas : activeReplicas === 0
}

function whereText({ spec, status }: Readonly<Unit>): string {
  return spec.desiredState !== 'inactive' && status?.machineName ? ` on ${status.machineName}` : ''
}

function describeLastStatus({ status }: Readonly<Unit>): string {
  const conditions = status?.conditions ?? []
  const wrong = conditions.find(({ status: is }) => is === 'False') ?? conditions[0]
  return wrong ? printable(`${wrong.reason}: ${wrong.message}`) : 'no status has been reported'
}
