/** Reads and removes the members of the managed etcd through an API server. */
import { ignoreApiError } from '../../client/api-error.ts'
import type { Requests } from '../../client/transport.ts'
import { MEMBERS_PATH, type MemberReport } from './control-plane.ts'

/** Undefined if the servers do not manage etcd. */
export async function readMembers(api: Requests, signal: AbortSignal): Promise<MemberReport[] | undefined> {
  const response = await api.request('GET', MEMBERS_PATH, { signal }).catch(ignoreApiError(404))
  return (response?.value as { members: MemberReport[] } | undefined)?.members
}

/** Idempotent, because a server that removes its own member may stop before it responds. */
export async function deleteMember(api: Requests, id: string, signal: AbortSignal): Promise<void> {
  await api.request('DELETE', `${MEMBERS_PATH}/${id}`, { signal }).catch(ignoreApiError(404))
}
