/** `flotilla restart` of units. For a set, it requests a rolling restart and follows the status. */

import type { Unit } from '../../../../crds/unit/unit.ts'
import { ACTIVE } from '../../../../crds/unit/unit-conditions.ts'
import { isParent } from '../../../../crds/unit/unit-set.ts'
import { findCondition } from '../../../controller/conditions.ts'
import { printable } from '../../../util/printable.ts'
import { formatOperation } from '../../diagnosis/report.ts'
import { describeRestartProgress, restartOperation } from '../../diagnosis/restart.ts'
import { maxUnavailableOf } from '../../workloads/max-unavailable.ts'
import { isBetweenRuns } from '../../workloads/periodic-units.ts'
import { findRestartRefusal } from '../../workloads/unit-restart.ts'
import {
  findUnfinishedRestart,
  isRestartAdvancing,
  readRestartStamp,
  type SetAction,
} from '../../workloads/unit-restart-request.ts'
import { isExitedOrSkipped, isUnitAvailable } from '../../workloads/unit-state.ts'
import { explainOldServer, hasFeature } from '../client/fleet-info.ts'
import { follow, type Wait } from '../client/follow.ts'
import { callRoute } from '../client/objects.ts'
import type { ApiSession } from '../client/session.ts'
import { trackMissingState } from './missing-state.ts'
import {
  actionRoute,
  actOnEach,
  formatFailure,
  formatSuccess,
  listTargets,
  type RestartLimits,
} from './unit-actions.ts'
import { instancesOf, readUnit } from './units.ts'

/** Returns whether the unit is available again. The controller of a set applies the set's own `minReadySeconds`. */
export async function restartUnit(session: ApiSession, name: string, limits: RestartLimits): Promise<boolean> {
  const { api, out, signal } = session
  const unit = await readUnit(api, name, signal)
  const targets = await listTargets(session, unit)
  // Agents do not start a unit that is only loaded, such as the service of a socket, so a stamp would not restart it.
  if (!isParent(unit) || unit.spec.desiredState !== 'launched')
    return await restartDirectly(session, unit, targets, limits)

  if (isRestartAdvancing(unit)) out.note(`${name} is already restarting: ${describeRestartProgress(unit)}`)
  const requested = isRestartAdvancing(unit)
    ? unit
    : await postAction(session, name, 'restart').catch(explainOldServer(session))
  return await followRestart(session, requested, targets, limits.timeoutMs)
}

/** An instance that is already restarting finishes doing so. */
export async function cancelRestart(session: ApiSession, name: string): Promise<void> {
  const { api, out, signal } = session
  const unit = await readUnit(api, name, signal)
  const set = findUnfinishedRestart(unit) && (await postAction(session, name, 'cancel-restart'))
  if (set?.status?.restart?.phase === 'Canceled')
    await out.line(`${name}: restart canceled, ${describeRestartProgress(set)}`)
  else await out.line(`${name} has no restart in progress`)
}

/** The server sees only restarts of single units here, to which the limit of their set does not apply. */
async function restartDirectly(
  session: ApiSession,
  unit: Readonly<Unit>,
  targets: readonly Readonly<Unit>[],
  limits: RestartLimits,
): Promise<boolean> {
  if (isParent(unit) && maxUnavailableOf(unit.spec.maxUnavailable, targets.length) === 0)
    throw new Error(`${unit.metadata.name} has maxUnavailable 0, which blocks restarts: restart its instances by name`)
  if (!(await hasFeature(session, 'UnitRestartAdmission'))) {
    const [refusal] = targets.flatMap((target) => findRestartRefusal(target) ?? [])
    if (refusal !== undefined) throw new Error(refusal)
  }
  return await actOnEach(session, targets, 'restart', limits)
}

async function postAction({ api, signal }: ApiSession, name: string, action: SetAction): Promise<Readonly<Unit>> {
  return await callRoute(api, actionRoute<Unit>(name), { query: { do: action }, signal })
}

/** Prints each instance once it is available again. `before` are the instances before the request. */
async function followRestart(
  session: ApiSession,
  requested: Readonly<Unit>,
  before: readonly Readonly<Unit>[],
  timeoutMs: number,
): Promise<boolean> {
  const { api, out, signal } = session
  const { name } = requested.metadata
  const stamp = requested.status?.restart?.requestedAt
  const reported = new Set<string>()
  const findMissingState = trackMissingState(api, signal)
  let isSuccess = true
  const failWith = (message: string): boolean => {
    out.note(message)
    return false
  }
  const check = async (set: Readonly<Unit>, wait: Wait): Promise<boolean | undefined> => {
    const restart = set.status?.restart
    if (restart === undefined || restart.requestedAt !== stamp)
      return failWith(`error: the restart of ${name} was replaced or removed: flotilla status ${name}`)
    if (restart.restartedReplicas > reported.size) {
      const instances = await instancesOf(api, set, signal)
      const stamped = instances.filter((unit) => readRestartStamp(unit.spec) === stamp)
      const restarted = stamped.filter((unit) => isUnitAvailable(unit) || isBetweenRuns(unit))
      const unreported = restarted.filter(({ metadata }) => !reported.has(metadata.name))
      for (const instance of unreported.slice(0, restart.restartedReplicas - reported.size)) {
        if (!(await reportInstance(session, instance, before))) isSuccess = false
        reported.add(instance.metadata.name)
        wait.restartTimeout()
      }
    }
    if (restart.phase === 'Complete') return isSuccess
    if (!isRestartAdvancing(set)) return failWith(describeIncomplete(set))
    const missingState = await findMissingState(set)
    return missingState === undefined ? undefined : failWith(`error: ${missingState}\n${describeContinuation(set)}`)
  }
  return await follow(session, {
    subject: `the restart of ${name}`,
    read: () => readUnit(api, name, signal),
    check,
    timeoutMs: timeoutMs === 0 ? undefined : timeoutMs,
    onTimeout: (set) => failWith(describeIncomplete(set)),
    continuation: restartOperation(requested),
  })
}

/** Returns false for an instance that has exited or was skipped, as it had been before the restart. */
async function reportInstance(
  { out }: ApiSession,
  instance: Readonly<Unit>,
  before: readonly Readonly<Unit>[],
): Promise<boolean> {
  const { metadata, status } = instance
  if (isExitedOrSkipped(instance)) {
    out.note(formatFailure(instance, findCondition(status?.conditions, ACTIVE)?.message ?? '', 'restart'))
    return false
  }
  const previous = before.find((unit) => unit.metadata.uid === metadata.uid)
  // A command that follows a restart in progress has not seen the earlier processes.
  const isPreviousRun = previous && readRestartStamp(previous.spec) !== readRestartStamp(instance.spec)
  await out.line(
    formatSuccess(instance, isPreviousRun ? previous.status?.systemd : undefined, status?.systemd, 'restart'),
  )
  return true
}

function describeIncomplete(set: Readonly<Unit>): string {
  const { name } = set.metadata
  const { phase, message = '' } = set.status?.restart ?? {}
  const state = `${printable(message)}; ${describeRestartProgress(set)}`
  if (phase === 'Canceled') return `error: the restart of ${name} has ended: ${state}`
  const cause = `  to see the cause: flotilla why ${name}`
  if (phase !== 'Stalled') return [`error: timed out: ${state}`, cause, describeContinuation(set)].join('\n')
  return [
    `error: the restart of ${name} has stalled: ${state}`,
    cause,
    'it continues when that is resolved',
    `  to start it over: flotilla restart ${name}`,
    `  to cancel it: ${restartOperation(set).cancel}`,
  ].join('\n')
}

function describeContinuation(set: Readonly<Unit>): string {
  return [`the restart of ${set.metadata.name} continues`, ...formatOperation(restartOperation(set))].join('\n  ')
}
