/** Tells the user how to take back a change that the revert could not. */

import { isApiError } from '../../../client/api-error.ts'
import { isPermissionDenied } from '../../../client/message-compat.ts'
import { knownType, qualifiedName } from '../../../client/resources.ts'
import { callRoute } from '../client/objects.ts'
import { historyRoute } from '../client/routes.ts'
import { isTransientError } from '../client/watch.ts'
import type { Client } from '../workloads/members.ts'
import type { Change } from './change.ts'

/** The object's newest revision. Undefined if it has no history. */
export async function readRevision(
  { api, signal }: Client,
  { type, namespace, name }: Change,
): Promise<number | undefined> {
  try {
    const { revisions } = await callRoute(api, historyRoute(type, name, namespace), { query: { limit: '1' }, signal })
    return revisions[0]?.revision
  } catch (error) {
    if (isApiError(error, 403, 404, 405)) return undefined
    throw error
  }
}

/**
 * The commands name the revision, so they are right whether or not a lost write has happened. A write that the server
 * has rejected for its content is not suggested again.
 */
export function describeRemedy(
  { type, namespace, name, before, revision }: Change,
  error: unknown,
): string | undefined {
  const isKnown = knownType(type.singular)?.group === type.group
  const object = `${isKnown ? `${type.singular}/${name}` : qualifiedName(type, name)}${namespace ? ` -n ${namespace}` : ''}`
  if (before && revision === undefined) return undefined
  const command = before ? `flotilla undo ${object} --to ${revision}` : `flotilla delete ${object} --ignore-not-found`
  if (isTransientError(error)) return `once this is resolved, run: ${command}`
  if (isApiError(error, 401) || (isApiError(error, 403) && isPermissionDenied(error)))
    return `as a user with the permission, run: ${command}`
  return before && `to see the previous version, run: flotilla history ${object} --revision ${revision}`
}
