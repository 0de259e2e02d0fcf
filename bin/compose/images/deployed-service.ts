/** Finds which image a service has now, and on which machines. Pure. */
import { normalizeReference } from '../../../crds/image/reference.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { PODS } from '../../../lib/client/resources.ts'
import { workloadName } from '../../../lib/domain/compose/names.ts'
import { listServicePods } from '../../../lib/domain/operations/compose/service-state.ts'
import {
  isServiceWorkload,
  objectsOf,
  type ProjectState,
  podSpec,
} from '../../../lib/domain/operations/compose/state.ts'

export interface RunningImage {
  readonly machine: string
  /** Docker's ID. */
  readonly id: string
  readonly sinceMs: number
}

export function mainContainer(workload: ApiObject): Pod['spec']['containers'][number] | undefined {
  return podSpec(workload).containers[0]
}

export function findDeployedImage(state: ProjectState, service: string): string | undefined {
  const workload = findWorkload(state, service)
  return workload && mainContainer(workload)?.image
}

export function listServiceMachines(state: ProjectState, service: string): string[] {
  return [...new Set(listPods(state, service).flatMap(({ spec }) => spec.nodeName || []))]
}

/** The images of the service's containers that were started by this normalized name, without a digest. */
export function listRunningImages(state: ProjectState, service: string, name: string): RunningImage[] {
  return listPods(state, service).flatMap(({ metadata, spec, status }) => {
    const id = status?.containerStatuses?.[0]?.imageID
    if (!id || !spec.nodeName || normalizeReference(spec.containers[0]?.image ?? '') !== name) return []
    return { machine: spec.nodeName, id, sinceMs: Date.parse(metadata.creationTimestamp ?? '') }
  })
}

function findWorkload({ own }: ProjectState, service: string): ApiObject | undefined {
  return own.find((each) => isServiceWorkload(each) && each.name === workloadName(service))?.object
}

/** Newest first. */
function listPods(state: ProjectState, service: string): Pod[] {
  const workload = findWorkload(state, service)
  const pods = objectsOf(state, PODS)
  const createdAtMs = ({ metadata }: Pod): number => Date.parse(metadata.creationTimestamp ?? '')
  return workload ? listServicePods(workload, pods).toSorted((a, b) => createdAtMs(b) - createdAtMs(a)) : []
}
