/** Reads what the fleet has in a project's namespace. */

import { createHash } from 'node:crypto'
import { ONE_OFF_LABEL, PROJECT_LABEL } from '../../../../crds/keys/compose.ts'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { recordAt } from '../../../../crds/kind/record.ts'
import type { Deployment, Job, Pod, StatefulSet } from '../../../../crds/kubernetes/index.ts'
import {
  CLAIMS,
  CONFIG_MAPS,
  CRON_JOBS,
  DAEMON_SETS,
  DEPLOYMENTS,
  INGRESSES,
  JOBS,
  NAMESPACES,
  NETWORK_POLICIES,
  PODS,
  type ResourceType,
  SECRETS,
  SERVICES,
  STATEFUL_SETS,
  TRANSFERS,
} from '../../../client/resources.ts'
import { canonicalJson } from '../../../encoding/json.ts'
import { type Labels, namespaceName, projectLabels, SERVICE_LABEL } from '../../compose/names.ts'
import { editableContent } from '../../history/content.ts'
import { listObjects, readObjectIfExists } from '../client/objects.ts'
import type { Listed } from '../rollout/references.ts'
import type { Client } from '../workloads/members.ts'

export interface ProjectState {
  readonly namespace: string
  /** Undefined if the namespace is missing. */
  readonly namespaceObject: ApiObject | undefined
  readonly isNamespaceMissing: boolean
  /** The value of the project's label. */
  readonly label: string
  /** The objects with that label, except for generated ones such as pods, and for those of `compose run`. */
  readonly own: readonly Listed[]
  /** The other objects, except for Secrets. */
  readonly others: readonly Listed[]
  /** The ConfigMap with the mounts of the services that were taken down. */
  readonly mountRecord?: ApiObject | undefined
}

export const MOUNT_RECORD = 'flotilla-compose-mounts'

export const PROJECT_TYPES = [DEPLOYMENTS, STATEFUL_SETS, JOBS, SERVICES, NETWORK_POLICIES, INGRESSES, CLAIMS, SECRETS]
/** These only serve the checks. */
const CHECKED_TYPES = [PODS, DAEMON_SETS, CRON_JOBS, TRANSFERS]
const WORKLOAD_KINDS = new Set([DEPLOYMENTS.kind, STATEFUL_SETS.kind, JOBS.kind])

export async function readProjectState({ api, signal }: Client, projectName: string): Promise<ProjectState> {
  const namespace = namespaceName(projectName)
  const label = projectLabels(projectName)[PROJECT_LABEL] ?? ''
  const namespaceObject = await readObjectIfExists(api, NAMESPACES, namespace, { signal })
  const isNamespaceMissing = namespaceObject === undefined
  const state = { namespace, namespaceObject, isNamespaceMissing, label }
  if (isNamespaceMissing) return { ...state, own: [], others: [] }

  const list = async (type: ResourceType): Promise<Listed[]> => {
    const labelSelector = type === SECRETS ? `${PROJECT_LABEL}=${label}` : undefined
    const { items } = await listObjects(api, type, { namespace, labelSelector, signal })
    return items.map((object) => ({ type, namespace, name: object.metadata.name, object }))
  }
  const [mountRecord, ...lists] = await Promise.all([
    readObjectIfExists(api, CONFIG_MAPS, MOUNT_RECORD, { namespace, signal }),
    ...[...PROJECT_TYPES, ...CHECKED_TYPES].map(list),
  ])
  const isOwn = ({ type, object }: Listed): boolean =>
    PROJECT_TYPES.includes(type) &&
    object.metadata.labels?.[PROJECT_LABEL] === label &&
    !object.metadata.labels[ONE_OFF_LABEL]
  const all = lists.flat()
  return { ...state, mountRecord, own: all.filter(isOwn), others: all.filter((each) => !isOwn(each)) }
}

/** Changes when an object of the project is created, edited or deleted. */
export function digestState({ own }: ProjectState): string {
  const texts = own.map(({ object }) => canonicalJson([object.metadata.uid, editableContent(object)]))
  return createHash('sha256').update(texts.toSorted().join()).digest('hex')
}

/** Others also write to a Namespace or claim, and a Secret is named after its content. */
export function isAdditiveKind(kind: string): boolean {
  return kind === NAMESPACES.kind || kind === CLAIMS.kind || kind === SECRETS.kind
}

/** Whether the object is of a kind that runs a Compose service. */
export function isServiceWorkload({ object }: { readonly object: ApiObject }): boolean {
  return hasWorkloadKind(object)
}

function hasWorkloadKind(object: ApiObject): object is Deployment | StatefulSet | Job {
  return WORKLOAD_KINDS.has(object.kind)
}

/** The Compose service that an object belongs to. Undefined for a shared object, such as a network's policy. */
export function serviceName({ metadata }: ApiObject): string | undefined {
  return metadata.labels?.[SERVICE_LABEL]
}

/** Like `serviceName`, but also for the Job of a one-off container. Empty for a shared object. */
export function ownerService(object: ApiObject): string {
  return serviceName(object) ?? object.metadata.labels?.[ONE_OFF_LABEL] ?? ''
}

export function podTemplate(workload: ApiObject): Record<string, unknown> {
  return recordAt(workload.spec, 'template') ?? {}
}

/** The pod spec of a service's workload. It has no containers for any other object. */
export function podSpec(workload: ApiObject): Pod['spec'] {
  const spec = hasWorkloadKind(workload) ? workload.spec.template.spec : undefined
  return spec ?? { containers: [] }
}

export function podAnnotations(workload: ApiObject): Readonly<Record<string, string>> {
  const metadata = hasWorkloadKind(workload) ? workload.spec.template.metadata : undefined
  return metadata?.annotations ?? {}
}

export function podLabels(workload: ApiObject): Labels {
  return (recordAt(recordAt(podTemplate(workload), 'metadata'), 'labels') ?? {}) as Labels
}

/** Identifies an object within its namespace. */
export function objectKey({ kind, metadata }: ApiObject): string {
  return `${kind}/${metadata.name}`
}

/** All objects of the type in the namespace, whether or not they belong to the project. */
export function objectsOf<T extends ApiObject>({ own, others }: ProjectState, type: ResourceType<T>): T[] {
  const hasType = (listed: Listed): listed is Listed & { readonly object: T } => listed.type === type
  return [...own, ...others].filter(hasType).map(({ object }) => object)
}
