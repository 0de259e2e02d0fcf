/** Reads the services of a project from the fleet. It needs neither their files nor the permission to read Secrets. */

import { ONE_OFF_LABEL, PROJECT_LABEL } from '../../../crds/keys/compose.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { DEPLOYMENTS, JOBS, PODS, type ResourceType, STATEFUL_SETS } from '../../../lib/client/resources.ts'
import { namespaceName, projectLabels } from '../../../lib/domain/compose/names.ts'
import { listObjects } from '../../../lib/domain/operations/client/objects.ts'
import { ProjectError } from '../../../lib/domain/operations/compose/error.ts'
import { listContainers, type ServiceContainer } from '../../../lib/domain/operations/compose/service-state.ts'
import { serviceName } from '../../../lib/domain/operations/compose/state.ts'
import type { Client } from '../../../lib/domain/operations/workloads/members.ts'
import { isDeletedOrAbandoned } from '../../../lib/domain/workloads/replacement.ts'
import type { ServiceDependency } from '../mapping/result.ts'
import type { RolloutSettings } from '../revisions/revision.ts'

export interface DeployedService {
  readonly name: string
  readonly type: ResourceType
  readonly workload: ApiObject
  /** Empty unless the project was read with its recorded settings. */
  readonly dependencies: readonly ServiceDependency[]
  /** Also from the recorded settings. */
  readonly profiles: readonly string[]
  /** In the order of their replica numbers. */
  readonly containers: readonly ServiceContainer[]
}

export interface DeployedProject {
  readonly name: string
  /** Sorted by name. Empty if the project is not deployed. */
  readonly services: readonly DeployedService[]
  /** The Jobs of `compose run`, each under the name of its service. */
  readonly oneOffs: readonly DeployedService[]
  readonly pods: readonly Pod[]
}

export const SERVICE_TYPES = [DEPLOYMENTS, STATEFUL_SETS, JOBS]

export function selectProject(name: string): { readonly namespace: string; readonly labelSelector: string } {
  return { namespace: namespaceName(name), labelSelector: `${PROJECT_LABEL}=${projectLabels(name)[PROJECT_LABEL]}` }
}

export async function readDeployed(
  { api, signal }: Client,
  name: string,
  settings: RolloutSettings = {},
): Promise<DeployedProject> {
  const selection = { ...selectProject(name), signal }
  const listWorkloads = async (type: ResourceType) => {
    const { items } = await listObjects(api, type, selection)
    return items.map((object) => ({ type, object }))
  }
  const [{ items: pods }, ...workloads] = await Promise.all([
    listObjects(api, PODS, selection),
    ...SERVICE_TYPES.map(listWorkloads),
  ])
  const describeAll = (nameOf: (workload: ApiObject) => string | undefined): DeployedService[] =>
    workloads
      .flat()
      .flatMap(({ type, object: workload }) => {
        const service = nameOf(workload)
        if (service === undefined) return []
        return {
          name: service,
          type,
          workload,
          dependencies: settings[service]?.dependsOn ?? [],
          profiles: settings[service]?.profiles ?? [],
          containers: listContainers(workload, pods).toSorted(byAge),
        }
      })
      .toSorted((first, second) => first.name.localeCompare(second.name, 'en'))
  const oneOffs = describeAll(({ metadata }) => metadata.labels?.[ONE_OFF_LABEL])
  return { name, services: describeAll(serviceName), oneOffs, pods }
}

/** A replica keeps its number when the service is scaled up, and one that is being replaced gives it up. */
function byAge(first: ServiceContainer, second: ServiceContainer): number {
  const keyOf = ({ pod, name }: ServiceContainer): string =>
    `${pod && isDeletedOrAbandoned(pod) ? 1 : 0} ${pod?.metadata.creationTimestamp} ${name}`
  return keyOf(first).localeCompare(keyOf(second), 'en', { numeric: true })
}

/** Without names, selects all services. Throws if the project or one of the services is not deployed. */
export function selectServices(project: DeployedProject, names: readonly string[]): DeployedService[] {
  const known = new Set([...project.services, ...project.oneOffs].map(({ name }) => name))
  if (known.size === 0) throw new ProjectError(describeUndeployed(project))
  const unknown = names.filter((name) => !known.has(name))
  if (unknown.length > 0)
    throw new ProjectError(
      `no such service: ${unknown.join(', ')}; the deployed services of ${project.name} are ${[...known].join(', ')}`,
    )
  return filterByName(project.services, names)
}

export function filterByName(services: readonly DeployedService[], names: readonly string[]): DeployedService[] {
  return services.filter(({ name }) => names.length === 0 || names.includes(name))
}

export function describeUndeployed({ name }: DeployedProject): string {
  return `the project ${name} is not deployed; run "flotilla compose up", or name another project with -p`
}

/** All containers of the service, or only the replica `index`, counted from 1. */
export function selectContainers(
  { name, containers }: DeployedService,
  index: number | undefined,
): readonly ServiceContainer[] {
  if (index && index > containers.length)
    throw new ProjectError(`service ${name} has no container ${index}; it has ${containers.length}`)
  return index ? containers.slice(index - 1, index) : containers
}

export function hasEnded({ state }: ServiceContainer): boolean {
  return state === 'exited' || state === 'stopped'
}
