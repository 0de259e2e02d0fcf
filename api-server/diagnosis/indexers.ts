/**
 * The indexes of the diagnosis. `byHealthPrecheck` screens every object once per version, mostly by its status alone, so that
 * the health checks run only for the few that may be unhealthy. A screen must not depend on the time or on other objects.
 */

import { exceedsRequest } from '../../controllers/persistent-volumes/matching.ts'
import type {
  CronJob,
  DaemonSet,
  Deployment,
  EndpointSlice,
  Event,
  Job,
  PersistentVolume,
  PersistentVolumeClaim,
  Pod,
  ReplicaSet,
  StatefulSet,
} from '../../crds/kubernetes/index.ts'
import { RESIZE_CONDITIONS } from '../../crds/kubernetes/pod/resize.ts'
import { SERVICE_NAME_LABEL } from '../../crds/kubernetes/well-known-keys.ts'
import { directoryMachine, directoryState } from '../../crds/machine/volume-directories.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { findAwaitedTrigger, PROGRESSING } from '../../crds/unit/unit-conditions.ts'
import { isParent } from '../../crds/unit/unit-set.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import { UNMOUNTED_IMAGE_VOLUME } from '../../lib/domain/workloads/container-files.ts'
import { findUnfinishedRestart } from '../../lib/domain/workloads/unit-restart-request.ts'
import { failure, isExitedOrSkipped, isUnitAvailable } from '../../lib/domain/workloads/unit-state.ts'
import type { Indexer } from './object-index.ts'
import type { Handle, ObjectSource } from './source.ts'
import { findUnhealthyCondition, hasStandardConditions, readConditions } from './standard-conditions.ts'

/** A container or unit with this many restarts may be in a crash loop even while it runs. */
export const CRASH_LOOP_RESTARTS = 2
export const UNIT_STATE_PREFIX = 'state:'
/** Groups the volumes whose directories are on a machine. */
export const MACHINE_PREFIX = 'machine:'
/** Candidates are grouped by namespace; cluster-scoped ones are in this group. */
export const NO_NAMESPACE = '-'

type HealthPrecheck = (handle: Handle, source: ObjectSource) => boolean

function byStatus<T extends { readonly status?: unknown }>(
  isSettled: (status: NonNullable<T['status']>) => boolean,
): HealthPrecheck {
  return (handle, source) => isSettled((source.readStatus(handle) ?? {}) as NonNullable<T['status']>)
}

/** A status that describes an earlier generation is not settled. */
function byCurrentStatus<T extends Deployment | ReplicaSet | DaemonSet>(
  isSettled: (status: NonNullable<T['status']>) => boolean,
): HealthPrecheck {
  return (handle, source) => {
    const status = (source.readStatus(handle) ?? {}) as NonNullable<T['status']>
    return isSettled(status) && (status.observedGeneration ?? 0) >= source.readGeneration(handle)
  }
}

const hasAllReplicas = byCurrentStatus<ReplicaSet>(
  ({ replicas = 0, readyReplicas = 0, conditions = [] }) => replicas === readyReplicas && conditions.length === 0,
)

const IS_SETTLED: Readonly<Record<string, HealthPrecheck>> = {
  Pod: byStatus<Pod>(
    ({ phase, conditions, containerStatuses = [], initContainerStatuses = [] }) =>
      phase === 'Succeeded' ||
      (conditions?.some(({ type, status }) => type === 'Ready' && status === 'True') === true &&
        !conditions.some(({ type }) => RESIZE_CONDITIONS.includes(type) || type === UNMOUNTED_IMAGE_VOLUME) &&
        [...containerStatuses, ...initContainerStatuses].every(
          ({ restartCount }) => restartCount < CRASH_LOOP_RESTARTS,
        )),
  ),
  Deployment: byCurrentStatus<Deployment>(
    ({ replicas = 0, updatedReplicas = 0, unavailableReplicas = 0, conditions = [] }) =>
      unavailableReplicas === 0 &&
      replicas === updatedReplicas &&
      conditions.some(({ reason }) => reason === 'NewReplicaSetAvailable') &&
      !conditions.some(({ type }) => type === 'ReplicaFailure'),
  ),
  ReplicaSet: hasAllReplicas,
  ReplicationController: hasAllReplicas,
  StatefulSet: (handle, source) => {
    const { metadata, spec, status } = source.read(handle) as unknown as StatefulSet
    if ((status?.observedGeneration ?? 0) < (metadata.generation ?? 0)) return false
    const counts = [status?.replicas, status?.availableReplicas, status?.updatedReplicas]
    return counts.every((count = 0) => count === (spec.replicas ?? 1))
  },
  DaemonSet: byCurrentStatus<DaemonSet>(
    ({ desiredNumberScheduled = 0, numberAvailable = 0, updatedNumberScheduled = 0 }) =>
      [numberAvailable, updatedNumberScheduled].every((count) => count > 0 && count === desiredNumberScheduled),
  ),
  Job: byStatus<Job>(({ conditions = [] }) =>
    conditions.some(({ type, status }) => type === 'Complete' && status === 'True'),
  ),
  PersistentVolumeClaim: (handle, source) => {
    const claim = source.read(handle) as unknown as PersistentVolumeClaim
    return claim.status?.phase === 'Bound' && !exceedsRequest(claim)
  },
}

export const byHealthPrecheck: Indexer = (handle, source, type) => {
  const { kind } = type
  if (hasStandardConditions(type)) return groupCandidate(handle, source, reportsNoFailure)
  if (kind === 'Unit') return groupUnit(source.read(handle) as unknown as Unit)
  if (kind === 'PersistentVolume') return groupVolume(source.read(handle) as unknown as PersistentVolume)
  return groupCandidate(handle, source, IS_SETTLED[kind])
}

const reportsNoFailure: HealthPrecheck = (handle, source) =>
  !source.contains(handle, '"conditions":') || !findUnhealthyCondition(readConditions(source.readStatus(handle)))

function groupCandidate(handle: Handle, source: ObjectSource, isSettled: HealthPrecheck | undefined): string[] {
  const isCandidate = source.contains(handle, '"deletionTimestamp":') || isSettled?.(handle, source) === false
  return isCandidate ? [handle.namespace ?? NO_NAMESPACE] : []
}

function groupUnit(unit: Readonly<Unit>): string[] {
  const state = UNIT_STATE_PREFIX + classifyUnit(unit)
  return isUnitSettled(unit) ? [state] : [state, NO_NAMESPACE]
}

function classifyUnit(unit: Readonly<Unit>): string {
  const { spec, status } = unit
  if (spec.desiredState === 'inactive') return 'not wanted'
  if (isParent(unit)) return 'parents'
  if (!spec.machineName) return 'not placed'
  if (findAwaitedTrigger(status)) return 'waiting'
  return status?.systemd?.activeState ?? 'not started'
}

function isUnitSettled(unit: Readonly<Unit>): boolean {
  const { metadata, spec, status } = unit
  if (metadata.deletionTimestamp) return false
  if (spec.desiredState === 'inactive') return !status?.machineName
  if (isParent(unit) && status?.observedGeneration !== metadata.generation) return false
  if (isParent(unit))
    return findCondition(status?.conditions, PROGRESSING)?.reason === 'Complete' && !findUnfinishedRestart(unit)
  // A unit that is only loaded is available whatever becomes of its runs.
  if (failure(unit) !== undefined || status?.trigger?.runStartTime || status?.systemd?.subState === 'elapsed')
    return false
  if (isExitedOrSkipped(unit)) return false
  return isUnitAvailable(unit) && (status?.systemd?.restarts ?? 0) < CRASH_LOOP_RESTARTS
}

export function awaitsReclamation({ spec, status }: Readonly<PersistentVolume>): boolean {
  return status?.phase === 'Released' && spec.persistentVolumeReclaimPolicy === 'Delete'
}

function groupVolume(volume: Readonly<PersistentVolume>): string[] {
  const machine = directoryMachine(volume)
  const isBroken = volume.status?.phase === 'Failed' || directoryState(volume) === 'Missing'
  return [
    ...(isBroken || awaitsReclamation(volume) || volume.metadata.deletionTimestamp ? [NO_NAMESPACE] : []),
    ...(machine === undefined ? [] : [MACHINE_PREFIX + machine]),
  ]
}

export const labelGroups = (labels: Readonly<Record<string, string>> = {}): string[] =>
  Object.entries(labels).map(([key, value]) => `${key}=${value}`)

export const byLabel: Indexer = (handle, source) => labelGroups(source.readLabels(handle))

export const byTemplateLabel: Indexer = (handle, source) => {
  const { spec } = source.read(handle) as unknown as Deployment | CronJob
  return labelGroups(('jobTemplate' in spec ? spec.jobTemplate.spec : spec)?.template?.metadata?.labels ?? {})
}

/** Units and pods, by the machine to which they are bound. */
export const byMachine: Indexer = (handle, source) => {
  const { machineName, nodeName } = source.read(handle).spec as { machineName?: string; nodeName?: string }
  return [machineName ?? nodeName ?? '']
}

/** Warning Events, by the UID of their object. */
export const byWarningTarget: Indexer = (handle, source) =>
  source.contains(handle, '"type":"Warning"')
    ? [(source.read(handle) as unknown as Event).involvedObject.uid ?? '']
    : []

/** EndpointSlices, by `NAMESPACE/SERVICE`, and by `NAMESPACE/SERVICE:PORT` for each port that has a ready backend. */
export const byService: Indexer = (handle, source) => {
  const { metadata, endpoints, ports } = source.read(handle) as unknown as EndpointSlice
  const service = `${metadata.namespace}/${metadata.labels?.[SERVICE_NAME_LABEL]}`
  const isServing = endpoints?.some(({ conditions }) => conditions?.ready !== false && conditions?.serving !== false)
  return [service, ...(isServing ? (ports ?? []).map(({ name = '' }) => `${service}:${name}`) : [])]
}
