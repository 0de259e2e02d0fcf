/** Keeps the deletion of a newly created object from taking volumes or other clients' objects with it. */

import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { recordAt, recordsAt } from '../../../../crds/kind/record.ts'
import { ApiError, ignoreApiError } from '../../../client/api-error.ts'
import { CLAIMS, DATA_COPIES, discover, isOfType, type ResourceType, STATEFUL_SETS } from '../../../client/resources.ts'
import { isDeletedUnused } from '../../data-copies/copies.ts'
import { RETENTION, STATEFUL_SET } from '../../history/claim-retention.ts'
import { specOf, typeKeyOf } from '../../history/content.ts'
import { follow } from '../client/follow.ts'
import { warnIfForbidden } from '../client/forbidden.ts'
import { listObjects, patchObject, readObject, updateObject } from '../client/objects.ts'
import { hasPermission } from '../client/permissions.ts'
import { formatReference, type Reference } from '../client/reference.ts'
import type { ApiSession } from '../client/session.ts'
import type { Client } from '../workloads/members.ts'
import { isCustomGroup } from './change.ts'
import { DERIVED_KINDS } from './references.ts'

const IN_EVERY_NAMESPACE = new Set(['ServiceAccount default', 'ConfigMap kube-root-ca.crt'])

/** Returns why the deletion would destroy something else, if it would. Call it once its own contents are deleted. */
export async function findDependents(client: ApiSession, object: ApiObject): Promise<string | undefined> {
  const { api, signal } = client
  const { name } = object.metadata
  if (typeKeyOf(object) === 'v1 Namespace') {
    const types = (await discover(api, { signal })).filter(
      ({ namespaced, kind }) => namespaced && !DERIVED_KINDS.has(kind),
    )
    const found = await findObject(client, types, name, isPrecious)
    return found && `it contains ${found}`
  }
  if (object.kind === 'CustomResourceDefinition') {
    const types = (await discover(api, { signal })).filter(({ plural, group }) => `${plural}.${group}` === name)
    const found = await findObject(client, types, undefined, () => true)
    return found && `it defines ${found}`
  }
  // An operator may have given its resource a claim, whose data must not be deleted unseen.
  const listClaims = { verb: 'list', resource: CLAIMS.plural, namespace: object.metadata.namespace }
  if (isCustomGroup(object.apiVersion.split('/')[0] ?? '') && !(await hasPermission(client, listClaims)))
    return `it may own ${CLAIMS.plural}, which you may not list`
  const found = await findOwnedClaim(client, object)
  return found && `deleting it would delete ${found}`
}

/** Objects with an owner disappear with it, except for claims. The data of a deleted claim outlives its namespace. */
function isPrecious(object: ApiObject): boolean {
  const { kind, metadata } = object
  if (kind === CLAIMS.kind) return true
  if (isOfType(object, DATA_COPIES) && isDeletedUnused(object)) return false
  return !(metadata.ownerReferences?.length || IN_EVERY_NAMESPACE.has(`${kind} ${metadata.name}`))
}

async function findObject(
  { api, signal }: Client,
  types: readonly ResourceType[],
  namespace: string | undefined,
  matches: (object: ApiObject) => boolean,
): Promise<string | undefined> {
  for (const type of types) {
    const list = await listObjects(api, type, { namespace, signal }).catch(ignoreApiError(403))
    if (!list) return `unknown ${type.plural}, which you may not list`
    const found = list.items.find((item) => !item.metadata.deletionTimestamp && matches(item))
    if (found) return formatReference({ type, namespace: found.metadata.namespace, name: found.metadata.name })
  }
  return undefined
}

/** Finds a claim that the object owns directly or, as operators do, through a StatefulSet. */
async function findOwnedClaim({ api, out, signal }: ApiSession, object: ApiObject): Promise<string | undefined> {
  // `detachClaims` handles the former. The latter own only ephemeral volumes, which never outlive a pod.
  if (typeKeyOf(object) === STATEFUL_SET || typeKeyOf(object) === 'v1 Pod') return undefined
  const { namespace, uid } = object.metadata
  const list = async (type: ResourceType): Promise<readonly ApiObject[]> => {
    const onError = warnIfForbidden({ out }, 'the revert cannot check whether a new object owns a claim')
    return (await listObjects(api, type, { namespace, signal }).catch(onError))?.items ?? []
  }
  const claims = (await list(CLAIMS)).filter(({ metadata }) => metadata.ownerReferences?.length)
  if (claims.length === 0) return undefined
  const sets = (await list(STATEFUL_SETS)).filter((set) => isOwnedBy(set, [uid]))
  const claim = claims.find((each) => isOwnedBy(each, [uid, ...sets.map(({ metadata }) => metadata.uid)]))
  return claim && formatReference({ type: CLAIMS, namespace: claim.metadata.namespace, name: claim.metadata.name })
}

function isOwnedBy({ metadata }: ApiObject, uids: readonly (string | undefined)[]): boolean {
  return metadata.ownerReferences?.some(({ uid }) => uids.includes(uid)) === true
}

/** Whether the StatefulSet's controller makes it, or its pods, the owner of its claims. */
function ownsClaims(object: ApiObject): boolean {
  return typeKeyOf(object) === STATEFUL_SET && Object.values(recordAt(object.spec, RETENTION) ?? {}).includes('Delete')
}

/** The object as `detachClaims` leaves it. */
export function withRetainedClaims(object: ApiObject): ApiObject {
  if (!ownsClaims(object)) return object
  return { ...object, spec: { ...specOf(object), [RETENTION]: { whenDeleted: 'Retain', whenScaled: 'Retain' } } }
}

/**
 * Makes the claims of a StatefulSet outlive it, and returns their names and the set's new version. Does nothing for
 * other kinds. Rejects with a conflict if the set changes meanwhile.
 */
export async function detachClaims(
  session: ApiSession,
  reference: Reference,
  found: ApiObject,
  untilMs: number,
): Promise<{ readonly object: ApiObject; readonly claims: readonly string[] }> {
  const { api, signal } = session
  const { type, namespace, name } = reference
  const prefixes = recordsAt(found.spec, 'volumeClaimTemplates').map(
    (each) => `${recordAt(each, 'metadata')?.name}-${name}-`,
  )
  if (typeKeyOf(found) !== STATEFUL_SET || prefixes.length === 0) return { object: found, claims: [] }
  const retaining = ownsClaims(found)
    ? await updateObject(api, type, withRetainedClaims(found), { namespace, signal })
    : found
  // Until the controller has seen the new policy, it may still create claims with an owner.
  const object = await waitUntilObserved(session, reference, retaining, untilMs)
  const { items } = await listObjects(api, CLAIMS, { namespace, signal })
  const isOwn = ({ metadata }: ApiObject): boolean =>
    prefixes.some((prefix) => metadata.name.startsWith(prefix) && /^\d+$/.test(metadata.name.slice(prefix.length)))
  const claims = items.filter(isOwn)
  for (const claim of claims) await disown(session, claim, found)
  return { object, claims: claims.map(({ metadata }) => metadata.name) }
}

/** Returns the StatefulSet once its controller has seen this generation. The first one has no earlier policy. */
async function waitUntilObserved(
  session: ApiSession,
  reference: Reference,
  set: ApiObject,
  untilMs: number,
): Promise<ApiObject> {
  const { type, namespace, name } = reference
  const { generation = 0 } = set.metadata
  if (generation <= 1) return set
  return await follow(session, {
    subject: formatReference(reference),
    initial: set,
    read: () => readObject(session.api, type, name, { namespace, signal: session.signal }),
    check: (latest) => {
      if (latest.metadata.generation !== generation) throw new ApiError(409, { message: 'it changed meanwhile' })
      const observedGeneration = Number(recordAt(latest, 'status')?.observedGeneration ?? 0)
      return observedGeneration >= generation ? latest : undefined
    },
    timeoutMs: untilMs - performance.now(),
    onTimeout: () => {
      throw new Error('its controller has not confirmed that it retains the claims')
    },
  })
}

async function disown({ api, signal }: Client, { metadata }: ApiObject, set: ApiObject): Promise<void> {
  const { name, namespace, resourceVersion, ownerReferences: owners = [] } = metadata
  const ownerReferences = owners.filter(({ uid, kind }) => uid !== set.metadata.uid && kind !== 'Pod')
  if (ownerReferences.length === owners.length) return
  const body = { metadata: { resourceVersion, ownerReferences } }
  await patchObject(api, CLAIMS, name, { namespace, body, signal })
}
