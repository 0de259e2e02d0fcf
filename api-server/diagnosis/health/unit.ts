/** The health of units and unit sets. */

import { UNITS_NAMESPACE } from '../../../crds/group.ts'
import { ConfigMap, Machine, Secret, Unit } from '../../../crds/index.ts'
import type { Condition } from '../../../crds/kind/metadata.ts'
import { DISK_FAILURE } from '../../../crds/machine/machine-faults.ts'
import {
  ACTIVE,
  DEADLINE_EXCEEDED,
  READY,
  PROGRESSING as ROLLOUT,
  SCHEDULED,
} from '../../../crds/unit/unit-conditions.ts'
import { isParent } from '../../../crds/unit/unit-set.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import type { Assessment, ObjectRef } from '../../../lib/domain/diagnosis/report.ts'
import { restartOperation } from '../../../lib/domain/diagnosis/restart.ts'
import { mayRunPeriodically } from '../../../lib/domain/workloads/periodic-units.ts'
import { findUnfinishedRestart } from '../../../lib/domain/workloads/unit-restart-request.ts'
import { isUnitAvailable } from '../../../lib/domain/workloads/unit-state.ts'
import { describeExitedDaemon } from '../exited-daemon.ts'
import { explainUnit } from '../explain/unit.ts'
import { suggestProgramRepair } from '../explain/unit-program.ts'
import { CRASH_LOOP_RESTARTS } from '../indexers.ts'
import { findTopOwner, listOwnedCandidates } from '../owners.ts'
import type { PartialObject, View } from '../view.ts'
import { withReplicaAvailability } from './availability.ts'
import { checkLostState } from './data.ts'
import { checkBoundMachine, checkMachineFault } from './machine.ts'
import { RECOVERY_MS, readinessGraceMs } from './pod.ts'
import {
  APPLY_GRACE_MS,
  afterGrace,
  CONTROLLER_GRACE_MS,
  checkDeletion,
  createObjectRef,
  failed,
  firstFailure,
  HEALTHY,
  type HealthResult,
  isAnyProgressing,
  PROGRESSING,
  toAssessment,
  toBriefAssessment,
  toObjectRef,
  withOperation,
} from './result.ts'
import { checkElapsedTimer, checkTimerRun, explainRun } from './runs.ts'
import { checkUnscheduled, diagnoseScheduling } from './scheduling.ts'

const DEAD_REASONS: ReadonlySet<string | undefined> = new Set(['Failed', 'Exited'])

export async function assessUnit(unit: Readonly<Unit>, view: View): Promise<Assessment> {
  const { readyReplicas: available = 0, desiredReplicas: desired = 0 } = unit.status ?? {}
  return await withReplicaAvailability(unit, await assessHealth(unit, view), { available, desired }, view)
}

async function assessHealth(unit: Readonly<Unit>, view: View): Promise<Assessment> {
  const name = unit.spec.machineName
  const machine = name ? view.get<Machine>(Machine, undefined, name) : undefined
  const isMachineHidden = !view.canGet(Machine, undefined, name ?? '')
  const isPending = !name && !isParent(unit) && unit.spec.desiredState !== 'inactive'
  const diagnosis = isPending ? await diagnoseScheduling(unit, view) : undefined
  const explanation = explainUnit({ unit, machine, isMachineHidden, diagnosis, now: view.now })
  const operation = findUnfinishedRestart(unit) && restartOperation(unit)
  const ownResult = await checkUnit(unit, view)
  const loss = ownResult.health === 'healthy' ? await checkLostState(unit, view) : undefined
  const result = loss ?? ownResult
  // Any error of the unit itself is then a consequence, and its remedy would mislead.
  if (name && result.cause?.reason === DISK_FAILURE) {
    const next = [`flotilla why machine/${name}`]
    return withOperation(toBriefAssessment(unit, `is on ${name}, which has a failed disk`, result, next), operation)
  }
  const isLooping = result.cause?.reason === 'CrashLoop' && !isParent(unit)
  const verdict = isLooping ? `keeps restarting on ${name}` : explanation.verdict
  const culprit = result.cause?.exitCode ? view.get<Unit>(Unit, undefined, result.cause.object.name) : undefined
  const next = [...(culprit ? suggestProgramRepair(culprit) : []), ...explanation.next]
  const explained = explainRun(unit, { ...explanation, verdict, next }, result)
  return withOperation(toAssessment(unit, explained, result), operation)
}

export async function checkUnit(unit: Readonly<Unit>, view: View): Promise<HealthResult> {
  const result =
    checkDeletion(unit, view) ?? (isParent(unit) ? await checkUnitSet(unit, view) : checkInstance(unit, view))
  const { cause } = result
  if (cause?.object.kind !== unit.kind) return result
  const owner = findTopOwner(unit, view) as Readonly<Unit>
  const isInstance = cause.object.name !== owner.metadata.name
  const worksElsewhere = isInstance && (await hasHealthyUpdatedInstance(owner, view))
  return { ...result, cause: { ...cause, inputs: listInputs(unit, view), ...(worksElsewhere && { worksElsewhere }) } }
}

/** Assumes that every unhealthy instance is an updated one, so that instances of the previous version prove nothing. */
async function hasHealthyUpdatedInstance(set: Readonly<Unit>, view: View): Promise<boolean> {
  const { observedGeneration, updatedReplicas = 0, readyReplicas = 0 } = set.status ?? {}
  if (observedGeneration !== set.metadata.generation || readyReplicas === 0 || !view.canList(Unit)) return false
  return await view.memoize(`healthy updated instance ${set.metadata.uid}`, async () => {
    const candidates = await listOwnedCandidates<Unit>(set, Unit, view)
    const unhealthy = candidates.filter((instance) => checkInstance(instance, view).health !== 'healthy')
    return updatedReplicas > unhealthy.length
  })
}

function listInputs(unit: Readonly<Unit>, view: View): ObjectRef[] {
  const { environment = [], credentials = [] } = unit.spec
  const configMaps = new Set(environment.flatMap(({ configMapKeyRef }) => configMapKeyRef?.name ?? []))
  const secrets = new Set(credentials.map(({ secretKeyRef }) => secretKeyRef.name))
  return [
    toObjectRef(findTopOwner(unit, view)),
    ...[...configMaps].map((name) => createObjectRef(ConfigMap, UNITS_NAMESPACE, name)),
    ...[...secrets].map((name) => createObjectRef(Secret, UNITS_NAMESPACE, name)),
  ]
}

function isCurrent({ metadata, status }: Readonly<Unit>, { observedGeneration }: Condition): boolean {
  return (observedGeneration ?? status?.observedGeneration ?? metadata.generation) === metadata.generation
}

async function checkUnitSet(set: Readonly<Unit>, view: View): Promise<HealthResult> {
  const rollout = findCondition(set.status?.conditions, ROLLOUT)
  if (rollout === undefined) return set.spec.desiredState === 'inactive' ? HEALTHY : PROGRESSING
  if (set.status?.observedGeneration !== set.metadata.generation) return PROGRESSING
  const restart = findUnfinishedRestart(set)
  if (restart?.phase === 'Pending') {
    const message = 'no controller has begun its restart; check that the controllers are running and upgraded'
    return afterGrace(failed(set, 'RestartStalled', message, { since: restart.requestedAt }), CONTROLLER_GRACE_MS, view)
  }
  const instances = await listOwnedCandidates<Unit>(set, Unit, view)
  const parts = instances.map((instance) => checkDeletion(instance, view) ?? checkInstance(instance, view))
  // If an updated instance had failed, the set would report that. These are about to be replaced.
  const isReplacing = rollout.reason === 'RollingOut'
  const failure = firstFailure(parts.filter(({ cause }) => !(isReplacing && DEAD_REASONS.has(cause?.reason))))
  if (rollout.reason === DEADLINE_EXCEEDED) return checkOverdueRollout(set, rollout, failure)
  if (failure) return failure
  if (restart?.phase === 'Stalled') return failed(set, 'RestartStalled', `its restart has stalled: ${restart.message}`)
  if (rollout.reason === 'Held') return HEALTHY
  // The set reports a failed instance before that instance's grace period has ended.
  if (isAnyProgressing(parts)) return PROGRESSING
  if (rollout.status === 'False')
    return failed(set, rollout.reason, rollout.message, { since: rollout.lastTransitionTime })
  return rollout.reason === 'Complete' ? HEALTHY : PROGRESSING
}

/** Waiting commands give up on this reason. The cause keeps an instance's log, or points at the instance's machine. */
function checkOverdueRollout(set: Readonly<Unit>, rollout: Condition, failure: HealthResult | undefined): HealthResult {
  const { reason, message, lastTransitionTime: since } = rollout
  const operation = findUnfinishedRestart(set) ? 'restart' : 'rollout'
  if (failure?.cause === undefined)
    return failed(set, reason, `its ${operation} has stalled: ${message} (${reason})`, { since })
  const { cause } = failure
  if (cause.object.kind !== Unit.kind) return failure
  return { ...failure, cause: { ...cause, reason, message: `${cause.message} (${reason})` } }
}

function checkInstance(unit: Readonly<Unit>, view: View): HealthResult {
  const { spec, status } = unit
  if (spec.desiredState === 'inactive') return status?.machineName ? PROGRESSING : HEALTHY
  if (!spec.machineName) {
    const scheduled = findCondition(status?.conditions, SCHEDULED)
    if (scheduled && (scheduled.status !== 'False' || !isCurrent(unit, scheduled))) return PROGRESSING
    return checkUnscheduled(unit, scheduled, view)
  }
  const host = checkBoundMachine(unit, spec.machineName, view)
  if (host) return host
  const fault = isUnitAvailable(unit)
    ? undefined
    : checkMachineFault('Unit', status?.machineName || spec.machineName, view)
  if (fault) return fault
  const active = findCondition(status?.conditions, ACTIVE)
  if (active?.reason === 'MachineLost' && !view.canGet(Machine, undefined, spec.machineName))
    return failed(unit, 'MachineNotReady', active.message, { since: active.lastTransitionTime })
  const holder = status?.machineName
  // An exclusive unit waits until its previous machine has stopped it.
  if (holder !== spec.machineName) return (holder && checkBoundMachine(unit, holder, view)) || PROGRESSING
  return active && isCurrent(unit, active) ? checkProcess(unit, active, view) : PROGRESSING
}

function checkProcess(unit: Readonly<Unit>, active: Condition, view: View): HealthResult {
  const { reason, message, lastTransitionTime: since } = active
  const run = checkTimerRun(unit, unitLogPath(unit), view) ?? checkElapsedTimer(unit, since, view)
  if (run) return run
  switch (reason) {
    case 'Failed':
      return failedWithLog(unit, reason, message, since)
    case 'Refused':
    case 'NotSupported':
      return failed(unit, reason, message, { machine: unit.spec.machineName, since })
    case 'StateMissing':
    case 'ConfigMissing':
      return afterGrace(failed(unit, reason, message, { machine: unit.spec.machineName, since }), APPLY_GRACE_MS, view)
    case 'Starting':
      return checkStartingUnit(unit, active)
    case 'Exited':
      return checkExitedUnit(unit, active, view)
    case 'Stopped':
      return checkStoppedUnit(unit, active, view)
    case 'Running':
      return checkRunningUnit(unit, active, view)
    default:
      return active.status === 'Unknown' ? PROGRESSING : HEALTHY
  }
}

export function unitLogPath({ metadata }: PartialObject): string {
  return `/apis/${Unit.apiVersion}/units/${encodeURIComponent(metadata.name)}/log?output=json`
}

function failedWithLog(unit: Readonly<Unit>, reason: string, message: string, since: string): HealthResult {
  const { spec, status } = unit
  const logPath = unitLogPath(unit)
  const exitCode = status?.systemd?.exitStatus || undefined
  return failed(unit, reason, message, { machine: spec.machineName, since, exitCode, logPath })
}

function checkStartingUnit(unit: Readonly<Unit>, { message, lastTransitionTime: since }: Condition): HealthResult {
  const { subState, result, restarts = 0 } = unit.status?.systemd ?? {}
  if (subState !== 'auto-restart') return unit.spec.desiredState === 'loaded' ? HEALTHY : PROGRESSING
  if (result !== 'success') return restarts > 0 ? failedWithLog(unit, 'CrashLoop', message, since) : PROGRESSING
  if (restarts < CRASH_LOOP_RESTARTS || mayRunPeriodically(unit)) return HEALTHY
  return failedWithLog(
    unit,
    'CrashLoop',
    `it was restarted ${restarts} times, and has exited again without an error`,
    since,
  )
}

function checkExitedUnit(unit: Readonly<Unit>, { lastTransitionTime: since }: Condition, view: View): HealthResult {
  const message = describeExitedDaemon(unit)
  return message ? afterGrace(failedWithLog(unit, 'Exited', message, since), APPLY_GRACE_MS, view) : HEALTHY
}

function checkStoppedUnit(unit: Readonly<Unit>, { message, lastTransitionTime }: Condition, view: View): HealthResult {
  const { spec, status } = unit
  if (spec.desiredState === 'loaded') return status?.currentState === 'loaded' ? HEALTHY : PROGRESSING
  if (status?.currentState !== 'launched' || status.systemd?.activeState === 'deactivating') return PROGRESSING
  return afterGrace(failedWithLog(unit, 'Stopped', message, lastTransitionTime), APPLY_GRACE_MS, view)
}

function checkRunningUnit(unit: Readonly<Unit>, { lastTransitionTime: since }: Condition, view: View): HealthResult {
  const { spec, status } = unit
  const restarts = status?.systemd?.restarts ?? 0
  if (restarts >= CRASH_LOOP_RESTARTS && !view.isOlderThan(since, RECOVERY_MS) && !mayRunPeriodically(unit))
    return failedWithLog(
      unit,
      'CrashLoop',
      `it was restarted ${restarts} times, most recently a few seconds ago`,
      since,
    )
  const ready = findCondition(status?.conditions, READY)
  if (spec.readinessProbe === undefined || ready?.status === 'True') return HEALTHY
  const graceMs = readinessGraceMs(spec.readinessProbe)
  if (!view.isOlderThan(since, graceMs) || !view.isOlderThan(ready?.lastTransitionTime, graceMs)) return PROGRESSING
  return failedWithLog(unit, 'NotReady', `its readiness probe fails: ${ready?.message}`, since)
}
