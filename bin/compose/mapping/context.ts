/** What the parts of the mapping share while they map one service. */
import type * as z from 'zod'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import type { PodSpec } from '../../../crds/kubernetes/pod/spec.ts'
import { type Labels, namespaceName, serviceLabels, workloadName } from '../../../lib/domain/compose/names.ts'
import type { ComposeService } from '../schema.ts'
import { readServiceExtension, type ServiceExtension } from './extension.ts'
import type { Findings, Reporter } from './findings.ts'
import type { MappingInput } from './input.ts'

export type PodFields = Partial<z.input<typeof PodSpec>>
export type ContainerFields = Partial<NonNullable<PodFields['containers']>[number]>
export type PodVolume = NonNullable<PodFields['volumes']>[number]
export type VolumeMount = NonNullable<ContainerFields['volumeMounts']>[number]

export interface ServiceContext extends MappingInput {
  /** As the file spells it. */
  readonly name: string
  readonly service: ComposeService
  readonly extension: ServiceExtension
  readonly replicas: number
  readonly namespace: string
  /** The name of its workload, and the prefix of its other objects. */
  readonly objectName: string
  /** They select its pods. */
  readonly labels: Labels
  readonly report: Reporter
}

/** The contribution of one group of keys. The parts of a service set different fields. */
export interface ServicePart {
  readonly container?: ContainerFields
  readonly pod?: PodFields
  readonly podLabels?: Labels
  readonly podAnnotations?: Labels
  readonly objects?: readonly ApiObject[]
}

/** Sorted by name, so that the order in the file does not matter. */
export function createServiceContexts(input: MappingInput, findings: Findings): ServiceContext[] {
  const { project } = input
  return sortedEntries(project.services).map(([name, service]) => {
    const report = findings.about('service', name)
    return {
      ...input,
      name,
      service,
      extension: readServiceExtension(service, report),
      replicas: service.scale ?? service.deploy?.replicas ?? 1,
      namespace: namespaceName(project.name),
      objectName: workloadName(name),
      labels: serviceLabels(project.name, name),
      report,
    }
  })
}

export function objectMetadata({ namespace, labels }: ServiceContext, name: string): ApiObject['metadata'] {
  return { name, namespace, labels: { ...labels } }
}

export function sortedEntries<Value>(record: Readonly<Record<string, Value>> = {}): [string, Value][] {
  return Object.entries(record).toSorted(([first], [second]) => (first < second ? -1 : 1))
}

/** Whether all agents provide Docker's init, tmpfs and file owners. If not, warns once. */
export function useDockerContainers({ fleet, report }: ServiceContext): boolean {
  if (!fleet.hasDockerContainers)
    report.warn(
      'init, tmpfs and file owners',
      'they differ from Docker\'s, because the fleet is too old; run "flotilla upgrade", and apply again',
    )
  return fleet.hasDockerContainers
}
