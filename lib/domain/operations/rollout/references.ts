/** Finds the objects that refer to an object, so that a revert does not delete what another client has begun to use. */

import { UNITS_NAMESPACE } from '../../../../crds/group.ts'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { controllerOf } from '../../../../crds/kind/owners.ts'
import { isRecord, recordAt, recordsAt } from '../../../../crds/kind/record.ts'
import { isApiError } from '../../../client/api-error.ts'
import { discover, type ResourceType } from '../../../client/resources.ts'
import { listObjects } from '../client/objects.ts'
import type { Reference } from '../client/reference.ts'
import type { Client } from '../workloads/members.ts'
import { isCustomGroup } from './change.ts'

export interface Listed extends Reference {
  readonly object: ApiObject
}

export interface Inventory {
  readonly objects: readonly Listed[]
  /** The types that the caller may not list. */
  readonly hidden: readonly ResourceType[]
}

/** Kinds that only record or mirror other objects. */
export const DERIVED_KINDS: ReadonlySet<string> = new Set(['Event', 'Endpoints', 'Lease', 'PodMetrics'])
const SKIPPED_KINDS = new Set([...DERIVED_KINDS, 'CustomResourceDefinition', 'NodeMetrics', 'UnitMetrics'])
/** An autoscaler's target is no reason to keep a failed workload, and the others hold data or state. */
const SKIPPED_FIELDS = new Set(['scaleTargetRef', 'status', 'data', 'managedFields', 'labels'])
/** Fields that are not named after the kind that they refer to, without the suffix of `targetKindOf`. */
const KIND_BY_FIELD: ReadonlyMap<string, string> = new Map([
  ['claim', 'persistentvolumeclaim'],
  ['volume', 'persistentvolume'],
  ['policy', 'validatingadmissionpolicy'],
  ['param', 'configmap'],
  ['secrets', 'secret'],
  ['imagepullsecrets', 'secret'],
  ['auth-secret', 'secret'],
  ['basic-auth-secret', 'secret'],
  ['ingress.class', 'ingressclass'],
  ['service-account.name', 'serviceaccount'],
])

/** The objects that can refer to one in `namespace`, or to a cluster-scoped one. Omits generated and finished ones. */
export async function readInventory({ api, signal }: Client, namespace: string | undefined): Promise<Inventory> {
  const objects: Listed[] = []
  const hidden: ResourceType[] = []
  const read = async (type: ResourceType, scope: string | undefined): Promise<void> => {
    try {
      for (const object of (await listObjects(api, type, { namespace: scope, signal })).items.filter(isIndependent))
        objects.push({ type, namespace: object.metadata.namespace, name: object.metadata.name, object })
    } catch (error) {
      // An aggregated API may be down, or be the very thing that the apply broke.
      if (!isApiError(error, 403, 404) && !(isApiError(error, 500, 503) && type.group.includes('.'))) throw error
      if (scope !== namespace && type.namespaced) await read(type, namespace)
      else if (!isApiError(error, 404)) hidden.push(type)
    }
  }
  const isRelevant = ({ kind }: ResourceType): boolean =>
    !SKIPPED_KINDS.has(kind) && (namespace !== undefined || (kind !== 'Secret' && kind !== 'ConfigMap'))
  // A RoleBinding can name a ServiceAccount of another namespace.
  for (const type of (await discover(api, { signal })).filter(isRelevant))
    await read(type, type.kind === 'RoleBinding' ? undefined : namespace)
  return { objects, hidden }
}

/** The owner of a generated object has the same references, unless they are of a revision that it is replacing. */
function isIndependent(object: ApiObject): boolean {
  const owner = controllerOf(object.metadata)
  const status = recordAt(object, 'status')
  const isFinished =
    object.kind === 'Job'
      ? recordsAt(status, 'conditions').some(({ type }) => type === 'Complete' || type === 'Failed')
      : object.kind === 'Pod' && (status?.phase === 'Succeeded' || status?.phase === 'Failed')
  const isGenerated = owner !== undefined && !isCustomGroup(owner.apiVersion.split('/')[0] ?? '')
  return !(object.metadata.deletionTimestamp || isFinished || isGenerated)
}

/**
 * Follows the API conventions, so it also works for most custom resources: a reference is an object with `kind` and
 * `name`, or a field named after the kind, such as `secretName`, `configMapKeyRef` or `service`. Pure.
 */
export function refersTo(object: ApiObject, { type, namespace, name }: Reference): boolean {
  const kind = type.kind.toLowerCase()
  const home = object.metadata.namespace ?? (object.kind === 'Unit' ? UNITS_NAMESPACE : undefined)
  const visit = (value: unknown, field: string): boolean => {
    if (SKIPPED_FIELDS.has(field) || (field === 'ownerReferences' && isCustomGroup(type.group))) return false
    if (Array.isArray(value)) return value.some((item) => visit(item, field))
    const reference = isRecord(value) ? value : { name: value }
    const isNamed = reference.name === name && (!type.namespaced || (reference.namespace ?? home) === namespace)
    if (isNamed && (typeof reference.kind === 'string' ? reference.kind.toLowerCase() : targetKindOf(field)) === kind)
      return true
    return isRecord(value) && Object.entries(value).some(([key, inner]) => visit(inner, key))
  }
  return visit(object, '')
}

/** Also takes the key of an annotation. */
function targetKindOf(field: string): string {
  const stem = field
    .slice(field.lastIndexOf('/') + 1)
    .replace(/(?:KeyRef|Ref|Name)$/, '')
    .toLowerCase()
  return KIND_BY_FIELD.get(stem) ?? stem
}
