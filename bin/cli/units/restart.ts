/** `flotilla restart` of units. For a set, it requests a rolling restart and follows the status. */

import type { Unit } from '../../../crds/unit/unit.ts'
import { ACTIVE } from '../../../crds/unit/unit-conditions.ts'
import { isParent } from '../../../crds/unit/unit-set.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { objectPath, UNITS } from '../../../lib/client/resources.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { formatOperation } from '../../../lib/domain/diagnosis/report.ts'
import { describeRestartProgress, restartOperation } from '../../../lib/domain/diagnosis/restart.ts'
import { maxUnavailableOf } from '../../../lib/domain/workloads/max-unavailable.ts'
import { isBetweenRuns } from '../../../lib/domain/workloads/periodic-units.ts'
import { findRestartRefusal } from '../../../lib/domain/workloads/unit-restart.ts'
import {
  findUnfinishedRestart,
  isRestartAdvancing,
  readRestartStamp,
  type SetAction,
} from '../../../lib/domain/workloads/unit-restart-request.ts'
import { isExitedOrSkipped, isUnitAvailable } from '../../../lib/domain/workloads/unit-state.ts'
import { sleep, systemClock } from '../../../lib/time/clock.ts'
import { explainOldServer, hasFeature } from '../client/fleet-info.ts'
import { retryTransient } from '../client/retry.ts'
import type { Session } from '../client/session.ts'
import { printable } from '../terminal/output.ts'
import { deadlineAfter } from '../workloads/wait.ts'
import { trackMissingState } from './missing-state.ts'
import { actOnEach, formatFailure, formatSuccess, listTargets } from './unit-actions.ts'
import { instancesOf, readUnit } from './units.ts'

const POLL_MS = 250

/** Returns whether the unit is available again. `timeoutMs` applies to each instance. */
export async function restartUnit(session: Session, name: string, timeoutMs: number): Promise<boolean> {
  const { api, out, signal } = session
  const unit = await readUnit(api, name, signal)
  const targets = await listTargets(session, unit)
  // Agents do not start a unit that is only loaded, such as the service of a socket, so a stamp would not restart it.
  if (!isParent(unit) || unit.spec.desiredState !== 'launched')
    return await restartDirectly(session, unit, targets, timeoutMs)

  if (isRestartAdvancing(unit)) out.note(`${name} is already restarting: ${describeRestartProgress(unit)}`)
  const requested = isRestartAdvancing(unit)
    ? unit
    : await postAction(session, name, 'restart').catch(explainOldServer(session))
  try {
    return await follow(session, requested, targets, timeoutMs)
  } catch (error) {
    if (!isApiError(error, 404)) out.note(describeContinuation(requested))
    throw error
  }
}

/** An instance that is already restarting finishes doing so. */
export async function cancelRestart(session: Session, name: string): Promise<void> {
  const { api, out, signal } = session
  const unit = await readUnit(api, name, signal)
  const set = findUnfinishedRestart(unit) && (await postAction(session, name, 'cancel-restart'))
  if (set?.status?.restart?.phase === 'Canceled')
    await out.line(`${name}: restart canceled, ${describeRestartProgress(set)}`)
  else await out.line(`${name} has no restart in progress`)
}

/** The server sees only restarts of single units here, to which the limit of their set does not apply. */
async function restartDirectly(
  session: Session,
  unit: Readonly<Unit>,
  targets: readonly Readonly<Unit>[],
  timeoutMs: number,
): Promise<boolean> {
  if (isParent(unit) && maxUnavailableOf(unit.spec.maxUnavailable, targets.length) === 0)
    throw new Error(`${unit.metadata.name} has maxUnavailable 0, which blocks restarts: restart its instances by name`)
  if (!(await hasFeature(session, 'UnitRestartAdmission'))) {
    const [refusal] = targets.flatMap((target) => findRestartRefusal(target) ?? [])
    if (refusal !== undefined) throw new Error(refusal)
  }
  return await actOnEach(session, targets, 'restart', timeoutMs)
}

async function postAction({ api, signal }: Session, name: string, action: SetAction): Promise<Readonly<Unit>> {
  const { value } = await api.request('POST', `${objectPath(UNITS, name)}/action`, { query: { do: action }, signal })
  return value as Unit
}

/** Prints each instance once it is available again. `before` are the instances before the request. */
async function follow(
  session: Session,
  requested: Readonly<Unit>,
  before: readonly Readonly<Unit>[],
  timeoutMs: number,
): Promise<boolean> {
  const { api, out, signal } = session
  const { name } = requested.metadata
  const stamp = requested.status?.restart?.requestedAt
  const reported = new Set<string>()
  const findMissingState = trackMissingState(api, signal)
  let untilMs = deadlineAfter(timeoutMs)
  let isSuccess = true
  for (;;) {
    await sleep(systemClock, POLL_MS, signal)
    signal.throwIfAborted()
    const set = await retryTransient(signal, () => readUnit(api, name, signal), { untilMs })
    const restart = set.status?.restart
    if (restart === undefined || restart.requestedAt !== stamp) {
      out.note(`error: the restart of ${name} was replaced or removed: flotilla status ${name}`)
      return false
    }
    if (restart.restartedReplicas > reported.size) {
      const instances = await retryTransient(signal, () => instancesOf(api, set, signal), { untilMs })
      const stamped = instances.filter((unit) => readRestartStamp(unit.spec) === stamp)
      const restarted = stamped.filter((unit) => isUnitAvailable(unit) || isBetweenRuns(unit))
      const unreported = restarted.filter(({ metadata }) => !reported.has(metadata.name))
      for (const instance of unreported.slice(0, restart.restartedReplicas - reported.size)) {
        if (!(await reportInstance(session, instance, before))) isSuccess = false
        reported.add(instance.metadata.name)
        untilMs = deadlineAfter(timeoutMs)
      }
    }
    if (restart.phase === 'Complete') return isSuccess
    if (!isRestartAdvancing(set) || performance.now() >= untilMs) {
      out.note(describeIncomplete(set))
      return false
    }
    const missingState = await retryTransient(signal, () => findMissingState(set), { untilMs })
    if (missingState !== undefined) {
      out.note(`error: ${missingState}\n${describeContinuation(set)}`)
      return false
    }
  }
}

/** Returns false for an instance that has exited or was skipped, as it had been before the restart. */
async function reportInstance(
  { out }: Session,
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
