/** Guards the data that services have in a `VOLUME` outside their volumes, which no comparison of mounts reveals. */

import type { ApiObject } from '../../../crds/kind/kind.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { PODS } from '../../../lib/client/resources.ts'
import { specOf } from '../../../lib/domain/history/content.ts'
import { callRoute } from '../../../lib/domain/operations/client/objects.ts'
import { FLEET_REPORT } from '../../../lib/domain/operations/client/routes.ts'
import { listServicePods } from '../../../lib/domain/operations/compose/service-state.ts'
import {
  isServiceWorkload,
  objectsOf,
  type ProjectState,
  serviceName,
} from '../../../lib/domain/operations/compose/state.ts'
import { findUnmountedData, UNMOUNTED_IMAGE_VOLUME } from '../../../lib/domain/workloads/container-files.ts'
import type { Session } from '../../cli/client/session.ts'
import { describeLocation } from './attachments.ts'
import type { Comparison } from './detachments.ts'

/** By the label value of each service with such data, the machine that has it. */
export type UnmountedData = ReadonlyMap<string, string>

/** A stopped service has no pod to report its data, so the diagnosis is read if there is one. */
export async function readUnmountedData({ api, signal }: Session, state: ProjectState): Promise<UnmountedData> {
  const workloads = state.own.filter(isServiceWorkload).map(({ object }) => object)
  const hasStopped = workloads.some((workload) => specOf(workload).replicas === 0)
  const report = hasStopped ? await callRoute(api, FLEET_REPORT, { signal }).catch(ignoreApiError(403, 404)) : undefined
  const problems = report?.problems ?? []
  const findMachine = (workload: ApiObject): string | undefined => {
    const { name, namespace } = workload.metadata
    const pod = listServicePods(workload, objectsOf(state, PODS)).find(findUnmountedData)
    const problem = problems.find(
      ({ object, cause }) =>
        cause.reason === UNMOUNTED_IMAGE_VOLUME && object.namespace === namespace && object.name === name,
    )
    return pod?.spec.nodeName ?? problem?.cause.machine
  }
  const machines = new Map<string, string>()
  for (const workload of workloads) {
    const machine = findMachine(workload)
    if (machine !== undefined) machines.set(serviceName(workload) ?? '', machine)
  }
  return machines
}

/** Why the planned service would start without such data, if it would. Pure. */
export function checkUnmountedData(service: string, data: UnmountedData, comparison: Comparison): string | undefined {
  const problem = comparison.deployed.has(service)
    ? findHidingVolume(service, data, comparison)
    : findRename(service, data, comparison)
  return problem && `${problem}. To continue without that data, add --allow-detach ${service}`
}

/** The data is copied only into an empty volume. One that is bound but unused may be left from a reverted apply. */
function findHidingVolume(
  service: string,
  data: UnmountedData,
  { deployed, planned, claims }: Comparison,
): string | undefined {
  if (!data.has(service)) return undefined
  const inUse = [...deployed.values()].flat().filter(({ type }) => type === 'claim')
  const hiding = planned
    .get(service)
    ?.filter(({ type, store, isReadOnly }) => type === 'claim' && !isReadOnly && claims.get(store)?.isBound)
    .find(({ store }) => !inUse.some((mount) => mount.store === store))
  if (hiding === undefined) return undefined
  return (
    `service ${service}: it has data in a VOLUME outside its volumes, and the earlier files of ` +
    `${describeLocation(hiding)} would take its place if they are at ${hiding.target}; ` +
    'to have the data copied, give the volume a new name'
  )
}

function findRename(
  service: string,
  data: UnmountedData,
  { declaredServices, programs }: Comparison,
): string | undefined {
  const formerName = [...data.keys()].find(
    (name) => !declaredServices.has(name) && programs.get(name) === programs.get(service),
  )
  if (formerName === undefined) return undefined
  return (
    `service ${service}, which seems to replace ${formerName}: ${formerName} has data in a VOLUME outside its ` +
    'volumes; to keep it, add the volume that "flotilla status" names under the previous name first'
  )
}
