/** Finds the images that an object needs. Pure. */

import type { LoadedImage, LoadedImageSpec } from '../../../crds/image/loaded-image.ts'
import { normalizeReference } from '../../../crds/image/reference.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { controllerOf } from '../../../crds/kind/owners.ts'
import { isRecord, recordAt } from '../../../crds/kind/record.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { abbreviateList } from '../../util/text.ts'
import { matchesDigest, readSourceDigests } from './source-digests.ts'

interface ConfigMapKey {
  readonly name: string
  readonly key: string
}

interface NamedImage extends Pick<LoadedImageSpec, 'reference' | 'namespace'> {
  /** Only a fleet-wide image has them. */
  readonly digests?: readonly string[]
}

export interface ImageUser {
  /** Such as `deployment/shop/web`. */
  readonly name: string
  /** Undefined for a Unit. */
  readonly namespace?: string | undefined
  /** Normalized. */
  readonly references: ReadonlySet<string>
  /** The sources of a Unit's variables, which may name further images. */
  readonly configMapKeys: readonly ConfigMapKey[]
  /** True for an earlier revision of a workload. */
  readonly isRevision: boolean
  /** True for an object that a controller generated from another one. */
  readonly isOwned: boolean
}

export function toImageUser(object: ApiObject): ImageUser {
  const { kind, metadata } = object
  const isOwned = controllerOf(metadata) !== undefined
  const isEmptyReplicaSet = kind === 'ReplicaSet' && recordAt(object, 'spec')?.replicas === 0
  const unitSpec = kind === 'Unit' ? (object as Unit).spec : undefined
  const names = unitSpec ? listUnitWords(unitSpec) : listImageFields(object)
  return {
    name: [kind.toLowerCase(), metadata.namespace, metadata.name].filter(Boolean).join('/'),
    namespace: metadata.namespace,
    references: new Set(names.map(normalizeReference)),
    configMapKeys: (unitSpec?.environment ?? []).flatMap(({ configMapKeyRef }) => configMapKeyRef ?? []),
    isRevision: kind === 'ControllerRevision' || (isEmptyReplicaSet && isOwned),
    isOwned,
  }
}

/** Adds the images that the current values of the user's `configMapKeys` name. */
export function resolveConfigMaps(user: ImageUser, read: (key: ConfigMapKey) => string | undefined): ImageUser {
  if (user.configMapKeys.length === 0) return user
  const added = user.configMapKeys.map(read).flatMap(splitWords).map(normalizeReference)
  return { ...user, references: new Set([...user.references, ...added]) }
}

export function toNamedImage(image: Readonly<LoadedImage>): NamedImage {
  return { ...image.spec, digests: readSourceDigests(image) }
}

/** A workload that may not run the image does not count, so that it cannot keep the owner from removing it. */
export function findImageUsers(image: NamedImage, allUsers: readonly ImageUser[]): ImageUser[] {
  const mayRun = ({ namespace }: ImageUser): boolean => !image.namespace || !namespace || namespace === image.namespace
  const { reference, digests = [] } = image
  const isDigest = (name: string): boolean => matchesDigest({ references: [reference], digests }, name)
  const namesImage = ({ references }: ImageUser): boolean =>
    references.has(reference) || (digests.length > 0 && [...references].some(isDigest))
  return allUsers.filter((user) => namesImage(user) && mayRun(user))
}

/** Whether a Unit needs the image, or a workload of another namespace that may run it. */
export function isUsedOutside(namespace: string, image: NamedImage, allUsers: readonly ImageUser[]): boolean {
  return findImageUsers(image, allUsers).some((user) => user.namespace !== namespace)
}

/** Why the image must not be removed. Undefined if none of `allUsers` names it. */
export function describeImageNeed(image: NamedImage, allUsers: readonly ImageUser[]): string | undefined {
  const { reference } = image
  const users = findImageUsers(image, allUsers)
  if (users.length === 0) return undefined
  const active = users.filter(({ isRevision }) => !isRevision)
  if (active.length > 0) return `${reference} is in use by ${abbreviateList(nameUsers(active), 3)}`
  return `${reference} is needed to roll back ${abbreviateList(nameUsers(users), 3)}`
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

/** A Unit may pass an image to `docker run` anywhere in its files or through a variable, so every word counts. */
function listUnitWords({ content, dropIns = [], environment = [] }: Unit['spec']): string[] {
  const texts = [content, ...dropIns.map((dropIn) => dropIn.content), ...environment.map(({ value }) => value)]
  return texts.flatMap(splitWords)
}

function splitWords(text: string | undefined): string[] {
  return text?.split(/[\s"'=;\\]+/) ?? []
}
