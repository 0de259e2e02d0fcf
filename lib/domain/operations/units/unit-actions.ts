/** Actions that a unit's agent performs on request: `flotilla reload`, `kill`, and `restart` of a single unit. */
import type { Unit } from '../../../../crds/unit/unit.ts'
import { ACTIVE, READY } from '../../../../crds/unit/unit-conditions.ts'
import { isParent } from '../../../../crds/unit/unit-set.ts'
import { objectPath, UNITS } from '../../../client/resources.ts'
import { findCondition } from '../../../controller/conditions.ts'
import { printable } from '../../../util/printable.ts'
import { type ActionResponse, describeInactiveReason } from '../../agent-api/observed-unit.ts'
import { toUnitRun } from '../../workloads/runs.ts'
import { STABILITY_PERIOD_MS, type Startup, type StartupGoal } from '../../workloads/startup.ts'
import { failure } from '../../workloads/unit-state.ts'
import { describeFailure } from '../client/failure.ts'
import { deadlineAfter } from '../client/follow.ts'
import { callRoute, type Route } from '../client/objects.ts'
import type { ApiSession, UserApi } from '../client/session.ts'
import { followStartup, trackObjectStartup } from '../workloads/startup.ts'
import { holderOf, instancesOf, readUnit, unitNameOf } from './units.ts'

type Verb = 'restart' | 'reload'
type ProcessState = NonNullable<Unit['status']>['systemd']

/** Both apply to each unit. */
export interface RestartLimits {
  /** For becoming available. 0 means no limit. */
  readonly timeoutMs: number
  readonly stableMs: number
}

/** Returns 1 if a unit failed to reload. */
export async function reload(session: ApiSession, words: readonly string[]): Promise<number> {
  for (const name of words.map(unitNameOf)) {
    const unit = await readUnit(session.api, name, session.signal)
    const targets = await listTargets(session, unit)
    if (!(await actOnEach(session, targets, 'reload'))) return 1
  }
  return 0
}

/** The unit itself, or the scheduled instances of a set. Throws if there are none. */
export async function listTargets({ api, out, signal }: ApiSession, unit: Readonly<Unit>): Promise<Readonly<Unit>[]> {
  if (!isParent(unit)) return [unit]
  const { name } = unit.metadata
  const instances = await instancesOf(api, unit, signal)
  const placed = instances.filter((instance) => holderOf(instance) !== undefined)
  if (placed.length === 0) throw new Error(`no instance of ${name} is on any machine: flotilla why ${name}`)
  if (placed.length < instances.length) out.note(`${instances.length - placed.length} instances are not scheduled`)
  return placed
}

/** Acts on one unit at a time, and returns false at the first failure. With `limits`, waits until each is up. */
export async function actOnEach(
  session: ApiSession,
  units: readonly Readonly<Unit>[],
  verb: Verb,
  limits?: RestartLimits,
): Promise<boolean> {
  const { out, signal } = session
  for (const [index, unit] of units.entries()) {
    const { refused, before, after } = await actOnUnit(session, unit, verb, limits)
    signal.throwIfAborted()
    if (refused !== undefined) {
      const skipped = units.length - index - 1
      out.note(formatFailure(unit, refused, verb))
      if (skipped > 0) out.note(`aborted: ${skipped} of ${units.length} were not ${verb}ed`)
      return false
    }
    await out.line(formatSuccess(unit, before, after, verb))
  }
  return true
}

/** Never rejects: a failed request becomes a refusal in the answer. */
async function actOnUnit(
  session: ApiSession,
  unit: Readonly<Unit>,
  verb: Verb,
  limits: RestartLimits | undefined,
): Promise<ActionResponse> {
  try {
    const response = await runUnitAction(session.api, unit.metadata.name, { do: verb }, session.signal)
    const answer = { ...response, ...checkRestartResult(response) }
    const hasProcess = unit.spec.desiredState === 'launched' && Boolean(answer.after?.mainPID)
    const isObservable = unit.spec.readinessProbe !== undefined || (hasProcess && !runsPreviousVersion(unit))
    if (limits === undefined || answer.refused !== undefined || !isObservable) return answer
    return await waitUntilUp(session, unit, answer, limits)
  } catch (error) {
    return { refused: describeFailure(error) }
  }
}

/** Such a Unit's update is blocked or was refused, so its conditions do not describe the process. */
function runsPreviousVersion({ status }: Readonly<Unit>): boolean {
  return status?.systemd?.activeState === 'active' && findCondition(status.conditions, ACTIVE)?.status === 'False'
}

/** Refuses the answer unless the new process becomes available and stays so. `previous` is the unit before the restart. */
async function waitUntilUp(
  session: ApiSession,
  previous: Readonly<Unit>,
  answer: ActionResponse,
  { timeoutMs, stableMs }: RestartLimits,
): Promise<ActionResponse> {
  const { before, after } = answer
  const { name, resourceVersion } = previous.metadata
  const hasProbe = previous.spec.readinessProbe !== undefined
  const goal: StartupGoal = { condition: 'healthy', replicas: 1, periodMs: stableMs, mustObserve: true }
  const judge = trackObjectStartup(session, { type: UNITS, namespace: undefined, name })
  const startMs = performance.now()
  const read = async () => {
    const unit = await readUnit(session.api, name, session.signal)
    // The restart does not change the generation, and the status may still describe the previous process.
    const isPreviousProcess = Boolean(before?.mainPID) && unit.status?.systemd?.mainPID === before?.mainPID
    // A process that fails like the previous one may leave the status as it was.
    const isReported =
      unit.metadata.resourceVersion !== resourceVersion || performance.now() - startMs > STABILITY_PERIOD_MS
    const run = toUnitRun(unit)
    const hasFinished = run.state === 'completed' || (run.state === 'exited' && !hasProbe)
    const cause = isReported && !hasFinished ? failure(unit) : undefined
    const isBlocked = isPreviousProcess || !isReported || cause !== undefined
    return { unit, cause, startup: await judge([run], goal, isBlocked) }
  }
  const { unit, cause, startup } = await followStartup(session, {
    subject: name,
    read,
    untilMs: deadlineAfter(timeoutMs),
    isFinal: (state) => state.cause !== undefined,
  })
  if (cause !== undefined || startup.state !== 'met')
    return { ...answer, refused: cause ?? describeTimeout(unit, startup) }
  // The process may have completed since the agent responded.
  const { activeState, subState } = unit.status?.systemd ?? {}
  return after && activeState && subState ? { ...answer, after: { ...after, activeState, subState } } : answer
}

function describeTimeout({ spec, status }: Readonly<Unit>, { memory }: Startup): string {
  if (memory.hasRelapsed) return 'it did not stay up before the timeout'
  if (spec.readinessProbe === undefined) return 'timed out waiting for its status'
  return `timed out waiting for its readiness probe: ${findCondition(status?.conditions, READY)?.message ?? 'no result'}`
}

/** Empty if the unit runs or completed successfully. Older agents do not report why a unit stopped. */
export function checkRestartResult({ refused, after }: ActionResponse): Pick<ActionResponse, 'refused'> {
  const { activeState = '', subState = '', result, rest } = after ?? {}
  if (refused !== undefined || activeState === 'active') return {}
  if (activeState !== 'inactive' || (result !== 'success' && !rest))
    return { refused: `it is ${activeState} (${subState})` }
  return rest === undefined || rest.how === 'done' ? {} : { refused: describeInactiveReason(rest) }
}

export function formatSuccess(unit: Readonly<Unit>, before: ProcessState, after: ProcessState, verb: Verb): string {
  const { name } = unit.metadata
  const pids = before && after?.mainPID ? `, process ${before.mainPID || 'none'} -> ${after.mainPID}` : ''
  return `${name} ${verb}ed on ${holderOf(unit)}: ${after?.activeState} (${after?.subState})${pids}`
}

export function formatFailure(unit: Readonly<Unit>, why: string, verb: Verb): string {
  const { name } = unit.metadata
  const holder = holderOf(unit)
  if (holder === undefined) return `${name} was not ${verb}ed: ${printable(why)}\n  flotilla why ${name}`
  return `${name} was not ${verb}ed on ${holder}: ${printable(why)}\n  flotilla journal ${name} -n 50`
}

/** Slightly longer than the agent waits for a unit to stop and start. */
const TIMEOUT_MS = 220_000

/** Calls `units/NAME/action` and waits for it. A systemd failure is returned in the answer, not thrown. */
export async function runUnitAction(
  api: UserApi,
  unit: string,
  query: Readonly<Record<string, string>>,
  signal: AbortSignal,
): Promise<ActionResponse> {
  return await callRoute(api, actionRoute<ActionResponse>(unit), { query, timeoutMs: TIMEOUT_MS, signal })
}

/** The agent answers for a single unit. For a set, the server answers with the set. */
export function actionRoute<Result extends ActionResponse | Unit>(name: string): Route<Result> {
  return { method: 'POST', path: `${objectPath(UNITS, name)}/action` }
}

export interface KillOptions {
  readonly signal: string
  readonly killWho: string
}

/** Returns 1 if a unit could not be reached. */
export async function kill(session: ApiSession, words: readonly string[], options: KillOptions): Promise<number> {
  const { api, out, signal } = session
  let missed = 0
  for (const name of words.map(unitNameOf)) {
    const unit = await readUnit(api, name, signal)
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
