/** Finds the pods and units that run on behalf of an object. */

import { UNITS_NAMESPACE } from '../../../../crds/group.ts'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { controllerOf } from '../../../../crds/kind/owners.ts'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import { selectorText } from '../../../../crds/kubernetes/shared/columns.ts'
import type { Unit } from '../../../../crds/unit/unit.ts'
import { isParent } from '../../../../crds/unit/unit-set.ts'
import {
  isOfType,
  JOBS,
  PODS,
  REPLICA_SETS,
  type ResourceType,
  UNITS,
  WORKLOAD_TYPES,
} from '../../../client/resources.ts'
import { fieldEquals } from '../../../http/query.ts'
import { listObjects, readObject, readObjectIfExists, type Selection } from '../client/objects.ts'
import { formatReference, type Reference } from '../client/reference.ts'
import type { ApiSession } from '../client/session.ts'
import { isInstanceOf } from '../units/units.ts'

export type Client = Pick<ApiSession, 'api' | 'signal'>

/** Pods or units that share one list and watch. */
export interface Members {
  readonly type: ResourceType
  readonly query: Omit<Selection, 'signal'>
  readonly matches: (object: ApiObject) => boolean | Promise<boolean>
  /** Whether this is one pod or unit that the user named. */
  readonly isSingle?: boolean
}

/** The kind that stands between a workload and its pods. */
const INTERMEDIATE: Readonly<Record<string, ResourceType>> = { Deployment: REPLICA_SETS, CronJob: JOBS }
/** A followed CronJob creates Jobs indefinitely. */
const MAX_CACHED_OWNERS = 10_000

export function hasPods(type: ResourceType): boolean {
  return WORKLOAD_TYPES.some((workload) => isSameType(workload, type))
}

/** Rejects if the object does not exist, or if its kind runs nothing. */
export async function selectMembers(client: Client, reference: Reference): Promise<Members[]> {
  const { type, namespace, name } = reference
  const isCore = (kind: string): boolean => type.group === '' && type.kind === kind
  if (!(hasPods(type) || isSameType(type, UNITS) || isCore('Pod') || isCore('Service') || isCore('Namespace')))
    throw new Error(`${formatReference(reference)} has no pods or units; name a unit, a pod, a workload or a Service`)
  const object = await readObject(client.api, type, name, { namespace, signal: client.signal })
  if (hasPods(type)) return [await selectOwnedPods(client, object)]
  if (isCore('Service')) return selectBackends(reference, object)
  if (isCore('Namespace')) return [{ type: PODS, query: { namespace: name }, matches: () => true }]
  // Instances are identified only by owner reference, which no selector matches.
  if (isOfType(object, UNITS) && isParent(object))
    return [{ type: UNITS, query: {}, matches: (other) => isOfType(other, UNITS) && isInstanceOf(other, object) }]
  const query = { namespace, fieldSelector: fieldEquals('metadata.name', name) }
  return [{ type, query, matches: () => true, isSingle: true }]
}

export function selectUnitsByLabel(labelSelector: string): Members {
  return { type: UNITS, query: { labelSelector }, matches: (unit) => isOfType(unit, UNITS) && !isParent(unit) }
}

export async function listMembers(
  { api, signal }: Client,
  { type, query, matches }: Members,
): Promise<{ readonly items: readonly ApiObject[]; readonly resourceVersion: string }> {
  const { items, resourceVersion } = await listObjects(api, type, { ...query, signal })
  const matching: ApiObject[] = []
  for (const item of items) if (await matches(item)) matching.push(item)
  return { items: matching, resourceVersion }
}

/** Returns the current pods and units of an object. */
export async function readMembers(client: Client, reference: Reference): Promise<(Pod | Unit)[]> {
  const lists = await Promise.all((await selectMembers(client, reference)).map((each) => listMembers(client, each)))
  return lists.flatMap(({ items }) => items).filter((item) => isOfType(item, PODS) || isOfType(item, UNITS))
}

/** Returns the current pods of an object. */
export async function readPods(client: Client, reference: Reference): Promise<Pod[]> {
  return (await readMembers(client, reference)).filter((member) => isOfType(member, PODS))
}

/** Maps the UID of each ReplicaSet or Job to that of its controller. Empty for kinds that own their pods directly. */
export async function listIntermediateOwners(
  { api, signal }: Client,
  kind: string,
  namespace: string | undefined,
): Promise<Map<string | undefined, string | undefined>> {
  const type = INTERMEDIATE[kind]
  const { items } = type ? await listObjects(api, type, { namespace, signal }) : { items: [] }
  return new Map(items.map(({ metadata }) => [metadata.uid, controllerOf(metadata)?.uid]))
}

/** Ownership decides, because the selectors of two workloads may overlap. */
async function selectOwnedPods(client: Client, { kind, metadata, spec }: ApiObject): Promise<Members> {
  const { namespace, uid } = metadata
  const { selector } = spec as { readonly selector?: unknown }
  const intermediate = INTERMEDIATE[kind]
  const owners = await listIntermediateOwners(client, kind, namespace)
  const matches = async (pod: ApiObject): Promise<boolean> => {
    const owner = controllerOf(pod.metadata)
    if (intermediate === undefined || owner?.kind !== intermediate.kind) return owner?.uid === uid
    if (!owners.has(owner.uid)) {
      const found = await readObjectIfExists(client.api, intermediate, owner.name, { namespace, signal: client.signal })
      if (owners.size >= MAX_CACHED_OWNERS) owners.clear()
      owners.set(owner.uid, found && controllerOf(found.metadata)?.uid)
    }
    return owners.get(owner.uid) === uid
  }
  return { type: PODS, query: { namespace, labelSelector: selector ? selectorText(selector) : undefined }, matches }
}

function selectBackends(reference: Reference, { spec }: ApiObject): Members[] {
  const { selector = {} } = spec as { readonly selector?: Readonly<Record<string, string>> }
  if (Object.keys(selector).length === 0)
    throw new Error(`${formatReference(reference)} has no selector, so it has no pods or units`)
  const { namespace } = reference
  const labelSelector = selectorText(selector)
  const pods: Members = { type: PODS, query: { namespace, labelSelector }, matches: () => true }
  return namespace === UNITS_NAMESPACE ? [pods, selectUnitsByLabel(labelSelector)] : [pods]
}

/** Ignores the version. */
export function isSameType(one: ResourceType, other: ResourceType): boolean {
  return one.group === other.group && one.kind === other.kind
}
