/** Selects workloads by their pods' spec, so that a warning names the object that the user edits. Pure. */
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { controllerOf } from '../../../../crds/kind/owners.ts'
import { recordAt } from '../../../../crds/kind/record.ts'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import type { PodSpec } from '../../../../crds/kubernetes/pod/spec.ts'
import { templateOf } from '../../../../crds/kubernetes/pod/template.ts'
import { createsPods } from '../../../../lib/domain/workloads/claim-groups.ts'
import { isTerminal } from '../../../../lib/domain/workloads/pod-state.ts'
import type { Fleet } from './rule.ts'

const CONTROLLERS = ['deployments', 'replicaSets', 'statefulSets', 'daemonSets', 'jobs', 'cronJobs'] as const
export const WORKLOADS = [...CONTROLLERS, 'pods'] as const

type Workloads = Pick<Fleet, (typeof WORKLOADS)[number]>

export function isOwnerless({ metadata }: ApiObject): boolean {
  return controllerOf(metadata) === undefined
}

export function listOwnerlessPods(pods: Fleet['pods']): Readonly<Pod>[] {
  return pods.filter((pod) => isOwnerless(pod) && !isTerminal(pod))
}

/** The workloads and pods that no other workload controls. */
export function listWorkloads(fleet: Workloads): ApiObject[] {
  const controllers = CONTROLLERS.flatMap((source): readonly ApiObject[] => fleet[source])
  const controllerUids = new Set(controllers.map(({ metadata }) => metadata.uid))
  const candidates = [...controllers, ...fleet.pods.filter((pod) => !isTerminal(pod))]
  return candidates.filter(({ metadata }) => {
    const owner = controllerOf(metadata)
    return owner === undefined || !controllerUids.has(owner.uid)
  })
}

/** Leaves out finished Jobs, which have no next pod. */
export function findWorkloads(fleet: Workloads, isAffected: (spec: PodSpec) => boolean): ApiObject[] {
  const active = listWorkloads(fleet).filter(createsPods)
  return active.filter((workload) => {
    const spec = recordAt(workload.kind === 'Pod' ? workload : templateOf(workload), 'spec')
    return spec !== undefined && isAffected(spec as PodSpec)
  })
}

export function haveSameNamespace(one: ApiObject, other: ApiObject): boolean {
  return one.metadata.namespace === other.metadata.namespace
}
