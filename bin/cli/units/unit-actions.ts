/**
 * `flotilla restart`, `reload` and `kill`. A set restarts like a rollout: at most maxUnavailable at a time, stopping at
 * the first failure.
 */
import { maxUnavailableOf } from '../../../crds/unit/max-unavailable.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { isParent } from '../../../crds/unit/unit-set.ts'
import { type ActionResponse, describeInactiveReason } from '../../../lib/agent-api/observed-unit.ts'
import { mapConcurrentlyInOrder } from '../../../lib/async/concurrently.ts'
import { objectPath, UNITS } from '../../../lib/client/resources.ts'
import { type Api, describeFailure } from '../client/api.ts'
import { readObject } from '../client/objects.ts'
import type { Session } from '../client/session.ts'
import { printable } from '../terminal/output.ts'
import { isActive } from './unit-status.ts'
import { asUnit, holderOf, instancesOf, unitNameOf } from './units.ts'

export type Verb = 'restart' | 'reload'

/** Returns 1 if a unit failed to restart or reload. */
export async function restart(session: Session, words: readonly string[], verb: Verb = 'restart'): Promise<number> {
  const { api, signal } = session
  for (const name of words.map(unitNameOf)) {
    const unit = asUnit(await readObject(api, UNITS, name, { signal }))
    const isUp = isParent(unit)
      ? await restartSet(session, unit, verb)
      : await restartAll(session, [requireLaunched(unit, verb)], 1, verb)
    if (!isUp) return 1
  }
  return 0
}

/** Refuses to restart a unit that is meant to be stopped. Reloads are validated by the machine. */
function requireLaunched(unit: Readonly<Unit>, verb: Verb): Readonly<Unit> {
  const { name } = unit.metadata
  if (verb === 'reload' || unit.spec.desiredState === 'launched' || isActive(unit)) return unit
  throw new Error(`${name} is not launched (desiredState ${unit.spec.desiredState}): flotilla start ${name}`)
}

async function restartSet(session: Session, set: Readonly<Unit>, verb: Verb): Promise<boolean> {
  const { api, out, signal } = session
  const { name } = set.metadata
  const instances = await instancesOf(api, set, signal)
  const placed = instances.filter((unit) => holderOf(unit) !== undefined)
  if (placed.length === 0) throw new Error(`no instance of ${name} is on any machine: flotilla why ${name}`)
  const atOnce = verb === 'reload' ? 1 : maxUnavailableOf(set.spec.maxUnavailable, instances.length)
  if (atOnce === 0)
    throw new Error(`${name} has maxUnavailable 0, which blocks restarts: restart its instances by name`)
  if (placed.length < instances.length) out.note(`${instances.length - placed.length} instances are not scheduled`)
  const units = placed.map((unit) => requireLaunched(unit, verb))
  return await restartAll(session, units, atOnce, verb)
}

class NotUpError extends Error {}

async function restartAll(
  { api, out, signal }: Session,
  units: readonly Readonly<Unit>[],
  atOnce: number,
  verb: Verb,
): Promise<boolean> {
  const work = async (unit: Readonly<Unit>) => ({ unit, answer: await restartOne(api, unit, verb, signal) })
  let reportedCount = 0
  try {
    await mapConcurrentlyInOrder(units, atOnce, work, async ({ unit, answer }) => {
      reportedCount++
      if (answer.refused === undefined) return await out.line(upText(unit, answer, verb))
      out.note(downText(unit, answer.refused, verb))
      throw new NotUpError()
    })
    return true
  } catch (error) {
    signal.throwIfAborted()
    if (!(error instanceof NotUpError)) throw error
    if (reportedCount < units.length)
      out.note(`aborted: ${units.length - reportedCount} of ${units.length} were not ${verb}ed`)
    return false
  }
}

/** Never rejects: a failed request becomes a refusal in the answer. */
async function restartOne(api: Api, unit: Readonly<Unit>, verb: Verb, signal: AbortSignal): Promise<ActionResponse> {
  try {
    const answer = await runUnitAction(api, unit.metadata.name, { do: verb }, signal)
    return { ...answer, ...checkRestartResult(answer) }
  } catch (error) {
    return { refused: describeFailure(error) }
  }
}

/** Empty if the unit runs or completed successfully. Older agents do not report why a unit stopped. */
export function checkRestartResult({ refused, after }: ActionResponse): Pick<ActionResponse, 'refused'> {
  const { activeState = '', subState = '', result, rest } = after ?? {}
  if (refused !== undefined || activeState === 'active') return {}
  if (activeState !== 'inactive' || (result !== 'success' && !rest))
    return { refused: `it is ${activeState} (${subState})` }
  return rest === undefined || rest.how === 'done' ? {} : { refused: describeInactiveReason(rest) }
}

function upText(unit: Readonly<Unit>, { before, after }: ActionResponse, verb: Verb): string {
  const { name } = unit.metadata
  const pids = before && after?.mainPID ? `, process ${before.mainPID || 'none'} -> ${after.mainPID}` : ''
  return `${name} ${verb}ed on ${holderOf(unit)}: ${after?.activeState} (${after?.subState})${pids}`
}

function downText(unit: Readonly<Unit>, why: string, verb: Verb): string {
  const { name } = unit.metadata
  return `${name} was not ${verb}ed on ${holderOf(unit)}: ${printable(why)}\n  flotilla journal ${name} -n 50`
}

/** Slightly longer than the agent waits for a unit to stop and start. */
const TIMEOUT_MS = 220_000

/** Calls `units/NAME/action` and waits for it. A systemd failure is returned in the answer, not thrown. */
export async function runUnitAction(
  api: Api,
  unit: string,
  query: Readonly<Record<string, string>>,
  signal: AbortSignal,
): Promise<ActionResponse> {
  const path = objectPath(UNITS, unit)
  const { value } = await api.request('POST', `${path}/action?${new URLSearchParams(query)}`, {
    timeoutMs: TIMEOUT_MS,
    signal,
  })
  return value as ActionResponse
}

export interface KillOptions {
  readonly signal: string
  readonly killWho: string
}

/** Returns 1 if a unit could not be reached. */
export async function kill(session: Session, words: readonly string[], options: KillOptions): Promise<number> {
  const { api, out, signal } = session
  let missed = 0
  for (const name of words.map(unitNameOf)) {
    const unit = asUnit(await readObject(api, UNITS, name, { signal }))
    for (const each of isParent(unit) ? await instancesOf(api, unit, signal) : [unit]) {
      const query = { do: 'kill', signal: options.signal, who: options.killWho }
      const { refused } = await runUnitAction(api, each.metadata.name, query, signal)
      if (refused === undefined) await out.line(`${each.metadata.name} on ${holderOf(each)}: ${options.signal} sent`)
      else out.note(`${each.metadata.name} on ${holderOf(each)}: ${printable(refused)}`)
      if (refused !== undefined) missed++
    }
  }
  return missed > 0 ? 1 : 0
}
