/** Computes the patch for an edit and detects conflicting concurrent changes. */

import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { isRecord, ownField } from '../../../../crds/kind/record.ts'
import { LAST_APPLIED } from '../../../../crds/kubernetes/well-known-keys.ts'
import { type Json, threeWayPatch } from '../../../../lib/domain/manifests/apply-object.ts'
import { equalsIgnoringNulls } from '../../../../lib/encoding/json.ts'

/** Strips the fields that the server manages. */
export function editableFields(object: ApiObject): ApiObject {
  const { status: _, ...rest } = object as ApiObject & { readonly status?: unknown }
  const { name, namespace, labels, annotations = {}, finalizers, ownerReferences } = object.metadata
  const { [LAST_APPLIED]: __, ...own } = annotations
  const metadata = {
    name,
    ...(namespace !== undefined && { namespace }),
    ...(labels && { labels }),
    ...(Object.keys(own).length > 0 && { annotations: own }),
    ...(finalizers && { finalizers }),
    ...(ownerReferences && { ownerReferences }),
  }
  return { ...rest, metadata } as ApiObject
}

/** Orders the fields of `value` like those of `model`, to minimize the line diff. */
export function inOrderOf(model: unknown, value: unknown): unknown {
  if (Array.isArray(value))
    return value.map((each, at) => inOrderOf(Array.isArray(model) ? model[at] : undefined, each))
  if (!isRecord(value) || !isRecord(model)) return value
  const names = new Set([...Object.keys(model), ...Object.keys(value)].filter((name) => Object.hasOwn(value, name)))
  return Object.fromEntries(Array.from(names, (name) => [name, inOrderOf(model[name], value[name])]))
}

/** Returns a merge patch, or undefined if nothing changed. */
export function changesBetween(read: ApiObject, wanted: ApiObject): Record<string, unknown> | undefined {
  return threeWayPatch(asJson(read), asJson(read), asJson(wanted))
}

export interface Conflict {
  /** `spec.replicas` */
  readonly field: string
  /** The current value on the server; undefined if the field was removed. */
  readonly theirs: unknown
}

/** Fields that the patch sets and that have changed on the server since they were read. */
export function conflictsOf(patch: Json, read: unknown, now: unknown, path = ''): Conflict[] {
  return Object.entries(patch).flatMap(([name, wanted]) => {
    const [before, theirs] = [ownField(read, name), ownField(now, name)]
    const field = path === '' ? name : `${path}.${name}`
    const isDeeper = isRecord(wanted) && isRecord(theirs)
    if (isDeeper) return conflictsOf(wanted, before, theirs, field)
    if (equalsIgnoringNulls(before, theirs) || equalsIgnoringNulls(theirs, wanted)) return []
    return [{ field, theirs }]
  })
}

function asJson(object: ApiObject): Json {
  return object as unknown as Json
}
