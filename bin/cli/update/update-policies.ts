/** Looks up UpdatePolicies. */
import type { UpdatePolicy } from '../../../crds/update-policy/update-policy.ts'
import { UPDATE_POLICIES } from '../../../lib/client/resources.ts'
import { listObjects, readObject } from '../../../lib/domain/operations/client/objects.ts'
import type { Session } from '../client/session.ts'

export type Policy = Readonly<UpdatePolicy>
type RequestContext = Pick<Session, 'api' | 'signal'>

export const NO_POLICY = `there is no UpdatePolicy, so machines are not updated. To create one that reboots them one at a time:
  echo '{apiVersion: flotilla.dev/v1, kind: UpdatePolicy, metadata: {name: default}, spec: {}}' | flotilla apply -f -`

export async function allPolicies({ api, signal }: RequestContext): Promise<readonly Policy[]> {
  return (await listObjects(api, UPDATE_POLICIES, { signal })).items
}

/** Returns all policies if none is named. */
export async function namedPolicies(
  requestContext: RequestContext,
  words: readonly string[],
): Promise<readonly Policy[]> {
  const names = words.map((word) => word.replace(/^(?:updatepolic(?:y|ies)|up)(?:\.flotilla\.dev)?\//i, ''))
  if (names.length === 0) return allPolicies(requestContext)
  const { api, signal } = requestContext
  return await Promise.all(names.map((name) => readObject(api, UPDATE_POLICIES, name, { signal })))
}
