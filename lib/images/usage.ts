/** Finds the images that an object needs. Pure. */
import { normalizeReference } from '../../crds/image/reference.ts'
import type { ApiObject } from '../../crds/kind/kind.ts'
import { controllerOf } from '../../crds/kind/owners.ts'
import { isRecord, recordAt } from '../../crds/kind/record.ts'

export interface ImageUser {
  /** Such as `deployment/shop/web`. */
  readonly name: string
  /** Normalized. */
  readonly references: ReadonlySet<string>
  /** True for an earlier revision of a workload. */
  readonly isRevision: boolean
  /** True for an object that a controller generated from another one. */
  readonly isOwned: boolean
}

export function toImageUser(object: ApiObject): ImageUser {
  const { kind, metadata } = object
  const isOwned = controllerOf(metadata) !== undefined
  const isEmptyReplicaSet = kind === 'ReplicaSet' && recordAt(object, 'spec')?.replicas === 0
  const names = kind === 'Unit' ? listUnitWords(object) : listImageFields(object)
  return {
    name: [kind.toLowerCase(), metadata.namespace, metadata.name].filter(Boolean).join('/'),
    references: new Set(names.map(normalizeReference)),
    isRevision: kind === 'ControllerRevision' || (isEmptyReplicaSet && isOwned),
    isOwned,
  }
}

/** Omits generated objects, such as the pods of a Deployment, if there is a user that was not generated. */
export function nameUsers(users: readonly ImageUser[]): string[] {
  const declared = users.filter(({ isOwned }) => !isOwned)
  const names = (declared.length > 0 ? declared : users).map(({ name }) => name)
  return [...new Set(names)].toSorted()
}

/** Pod templates are at different paths in each kind. A status may report an image that has since been replaced. */
function listImageFields(value: unknown): string[] {
  if (Array.isArray(value)) return value.flatMap(listImageFields)
  if (!isRecord(value)) return []
  return Object.entries(value).flatMap(([key, field]) => {
    if (key === 'image' && typeof field === 'string') return [field]
    return key === 'metadata' || key === 'status' ? [] : listImageFields(field)
  })
}

/** A Unit may pass an image to `docker run` anywhere in its file, so every word counts. */
function listUnitWords(unit: ApiObject): string[] {
  const content = recordAt(unit, 'spec')?.content
  return typeof content === 'string' ? content.split(/[\s"'=;\\]+/) : []
}
