/** Separates the part of an object that people edit from the part that the system maintains. Pure. */

import type { ApiObject } from '../../../crds/kind/kind.ts'
import { LAST_APPLIED } from '../../../crds/kubernetes/well-known-keys.ts'
import { sameJson } from '../../encoding/same-json.ts'
import { SHARED_PATH } from '../data-copies/volume-affinity.ts'

/** Annotations that hold a controller's state or a one-time request. An old value must never be written again. */
export const STATE_ANNOTATIONS: ReadonlySet<string> = new Set([
  'control-plane.alpha.kubernetes.io/leader',
  'deployment.kubernetes.io/revision',
  'deprecated.daemonset.template.generation',
  'flotilla.dev/certificates',
  'flotilla.dev/compose-displacement',
  'flotilla.dev/data-replaced-at',
  'flotilla.dev/directory',
  'flotilla.dev/evict-from',
  'flotilla.dev/exits',
  'flotilla.dev/held-by',
  'flotilla.dev/keep-until',
  'flotilla.dev/last-failed-run',
  'flotilla.dev/moved-from',
  'flotilla.dev/moved-unready',
  'flotilla.dev/pending-switch',
  'flotilla.dev/port-claims',
  'flotilla.dev/previous-reclaim-policy',
  'flotilla.dev/reboot',
  'flotilla.dev/replaced-by',
  'flotilla.dev/replaced-volume',
  'flotilla.dev/start-exited',
  'flotilla.dev/stopped',
  'flotilla.dev/update-awaited-pods',
  'flotilla.dev/update-drained',
  'flotilla.dev/update-postponed',
  'flotilla.dev/update-turn',
  'flotilla.dev/update-undo',
  'flotilla.dev/used-bytes',
  'flotilla.dev/volume-binding-mode',
  'ingress.flotilla.dev/take-ports',
  'ingress.flotilla.dev/host-claims',
  'volume.kubernetes.io/selected-node',
  'flotilla.dev/newer-copy',
  'volume.kubernetes.io/storage-provisioner',
])

/**
 * Whether the system maintains the annotation, so that an undo keeps its current value. Those of a PersistentVolume
 * say where its data is and protect it, so all of them count, except for the one that is a setting.
 */
export function isSystemAnnotation(object: ApiObject, key: string): boolean {
  if (STATE_ANNOTATIONS.has(key)) return true
  return typeKeyOf(object) === 'v1 PersistentVolume' && key.startsWith('flotilla.dev/') && key !== SHARED_PATH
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
