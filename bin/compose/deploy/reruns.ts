/** Decides which exited containers of an unchanged service an apply runs again. Pure. */

import { DATA_REPLACED_AT } from '../../../crds/keys/volumes.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { transferOperation } from '../../../crds/machine/volume-transfer.ts'
import { CLAIMS, PODS, TRANSFERS } from '../../../lib/client/resources.ts'
import { specOf } from '../../../lib/domain/history/content.ts'
import { isRunningJob, listServiceExits } from '../../../lib/domain/operations/compose/service-state.ts'
import {
  isServiceWorkload,
  objectsOf,
  type ProjectState,
  podSpec,
} from '../../../lib/domain/operations/compose/state.ts'
import { isFailure, type ReplicaExit, startExitedPatch } from '../../../lib/domain/workloads/exits.ts'
import { podSources } from '../../../lib/domain/workloads/pod-sources.ts'

/** `compose up` repeats all of them. An apply repeats those that failed, or whose work may be missing from the data. */
export function listReruns(deployed: ApiObject, state: ProjectState, rerunsTasks = false): ReplicaExit[] {
  const replacedMs = findDataReplacementMs(state)
  const isOutdated = ({ finishedAt = '' }: ReplicaExit): boolean => Date.parse(finishedAt) < replacedMs
  const exits = listServiceExits(deployed, objectsOf(state, PODS))
  return exits.filter((exit) => rerunsTasks || isFailure(exit) || isOutdated(exit))
}

/** When a volume that the project mounts was last restored, imported, reverted or reset; 0 if never. */
function findDataReplacementMs(state: ProjectState): number {
  const podSpecs = state.own.filter(isServiceWorkload).map(({ object }) => podSpec(object))
  const mounted = new Set(podSpecs.flatMap((spec) => podSources(spec).claims))
  const claimTimes = objectsOf(state, CLAIMS)
    .filter(({ metadata }) => mounted.has(metadata.name))
    .map(({ metadata }) => metadata.annotations?.[DATA_REPLACED_AT])
  // The controllers of release 0.4.0 do not annotate the claim.
  const transferTimes = objectsOf(state, TRANSFERS)
    .filter(({ spec, status }) => mounted.has(spec.claimName ?? '') && status?.phase === 'Succeeded')
    .filter((transfer) => transferOperation(transfer) !== 'Move')
    .map(({ status }) => status?.phaseTime)
  return Math.max(0, ...[...claimTimes, ...transferTimes].map((time) => Date.parse(time ?? '') || 0))
}

interface JobChange {
  readonly isResized: boolean
  readonly hasReruns: boolean
  readonly scalesJobs: boolean
}

/** A Job is changed in place only while it has containers that must keep running. */
export function needsNewJob(
  job: ApiObject,
  state: ProjectState,
  { isResized, hasReruns, scalesJobs }: JobChange,
): boolean {
  if (isRunningJob(job, objectsOf(state, PODS))) return isResized && !scalesJobs
  return isResized || hasReruns || specOf(job).suspend === true
}

/** Adds the request to a workload that is not replaced. */
export function withReruns(workload: ApiObject, reruns: readonly ReplicaExit[]): ApiObject {
  if (reruns.length === 0) return workload
  const annotations = { ...workload.metadata.annotations, ...startExitedPatch(reruns).metadata.annotations }
  return { ...workload, metadata: { ...workload.metadata, annotations } }
}
