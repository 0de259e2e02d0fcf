/** Separates the part of an object that people edit from the part that the system maintains. Pure. */

import { KEY_PREFIX } from '../../../crds/keys/declaration.ts'
import { KEYS } from '../../../crds/keys/index.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { LAST_APPLIED } from '../../../crds/kubernetes/well-known-keys.ts'
import { sameJson } from '../../encoding/same-json.ts'

const ANNOTATIONS = KEYS.filter(({ type }) => type === 'annotation')

/** Annotations that hold a controller's state or a one-time request. An old value must never be written again. */
export const STATE_ANNOTATIONS: ReadonlySet<string> = new Set([
  'control-plane.alpha.kubernetes.io/leader',
  'deployment.kubernetes.io/revision',
  'deprecated.daemonset.template.generation',
  'volume.kubernetes.io/selected-node',
  'volume.kubernetes.io/storage-provisioner',
  ...ANNOTATIONS.filter(({ undo }) => undo === 'forget').map(({ key }) => key),
])

const VOLUME_SETTINGS: ReadonlySet<string> = new Set(
  ANNOTATIONS.filter(({ on, undo }) => on.includes('PersistentVolume') && undo === 'restore').map(({ key }) => key),
)

/**
 * Whether the system maintains the annotation, so that an undo keeps its current value. Those of a PersistentVolume
 * say where its data is and protect it, so all but its settings count, including those of a later release.
 */
export function isSystemAnnotation(object: ApiObject, key: string): boolean {
  if (STATE_ANNOTATIONS.has(key)) return true
  return typeKeyOf(object) === 'v1 PersistentVolume' && key.startsWith(KEY_PREFIX) && !VOLUME_SETTINGS.has(key)
}

/** The fields of `spec` that are normally assigned after creation. */
const ASSIGNED_FIELDS: ReadonlyMap<string, readonly string[]> = new Map([
  ['flotilla.dev/v1 Machine', ['desiredUpdate', 'drain']],
  ['flotilla.dev/v1 Unit', ['machineName']],
  ['v1 Namespace', ['finalizers']],
  ['v1 PersistentVolume', ['claimRef']],
  ['v1 PersistentVolumeClaim', ['storageClassName', 'volumeName']],
  ['v1 Pod', ['ephemeralContainers', 'nodeName']],
])

/** `apps/v1 Deployment` */
export const typeKeyOf = ({ apiVersion, kind }: Pick<ApiObject, 'apiVersion' | 'kind'>): string =>
  `${apiVersion} ${kind}`

export const assignedFields = (object: ApiObject): readonly string[] => ASSIGNED_FIELDS.get(typeKeyOf(object)) ?? []

export const specOf = ({ spec }: ApiObject): Readonly<Record<string, unknown>> =>
  (spec ?? {}) as Record<string, unknown>

/** The members of `map` whose key passes the test; undefined if there are none. */
export function filterKeys<T>(
  map: Readonly<Record<string, T>> | undefined,
  isKept: (key: string) => boolean,
): Record<string, T> | undefined {
  const kept = Object.entries(map ?? {}).filter(([key]) => isKept(key))
  return kept.length === 0 ? undefined : Object.fromEntries(kept)
}

/** The name, labels, annotations and body, without the status and assigned fields. Shares values with `object`. */
export function editableContent(object: ApiObject): ApiObject {
  const { status: _status, metadata, ...body } = object
  const { name, namespace, labels } = metadata
  const annotations = filterKeys(
    metadata.annotations,
    (key) => key !== LAST_APPLIED && !isSystemAnnotation(object, key),
  )
  const assigned = assignedFields(object)
  return {
    ...body,
    metadata: { name, ...(namespace && { namespace }), ...(labels && { labels }), ...(annotations && { annotations }) },
    ...(assigned.length > 0 && { spec: filterKeys(specOf(object), (field) => !assigned.includes(field)) ?? {} }),
  }
}

/** Whether two states of an object differ only in fields that the system maintains. */
export function hasSameContent(one: ApiObject, other: ApiObject): boolean {
  return sameJson(editableContent(one), editableContent(other))
}
