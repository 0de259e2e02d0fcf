/** Finds out whether the owner of kept files still exists: the Service of a Compose service, or else the namespace. */

import { Namespace } from '../../../crds/index.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { EndpointSlice, Service } from '../../../crds/kubernetes/index.ts'
import { SERVICE_NAME_LABEL } from '../../../crds/kubernetes/well-known-keys.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { findRestoreOfRevision, RESTORES_NAMESPACE, readRestores } from '../../../lib/domain/backups/server-restores.ts'
import { withDeadline } from '../../../lib/time/deadline.ts'
import { scaledTimeout } from '../../../lib/time/timeouts.ts'
import type { FilesRecord } from './store.ts'

type Subject = Pick<FilesRecord, 'namespace' | 'serviceName'>

const REQUEST_MS = 10_000

export function readOwner(
  client: ApiClient,
  { namespace, serviceName }: Subject,
  parent: AbortSignal,
): Promise<ApiObject | undefined> {
  const read = (signal: AbortSignal): Promise<ApiObject> =>
    serviceName === undefined
      ? client.get(Namespace, namespace, { signal })
      : client.get(Service, serviceName, { namespace, signal })
  return withDeadline(parent, scaledTimeout(REQUEST_MS), read).catch(ignoreApiError(404))
}

/** False for a namesake that was created later, such as by `up` after `down`, or by another tenant. */
export function belongsTo({ serviceUid, podCreatedAt }: FilesRecord, owner: ApiObject | undefined): boolean {
  if (owner === undefined) return false
  if (serviceUid !== undefined) return serviceUid === owner.metadata.uid
  return Date.parse(owner.metadata.creationTimestamp ?? '') <= Date.parse(podCreatedAt ?? '')
}

/** `Lost`: the pod is newer than the backup from which the server was restored, so no user has removed its owner. */
export async function checkOwner(
  client: ApiClient,
  record: FilesRecord,
  parent: AbortSignal,
): Promise<'Present' | 'Removed' | 'Lost'> {
  if (belongsTo(record, await readOwner(client, record, parent))) return 'Present'
  const read = (signal: AbortSignal) => client.get(Namespace, RESTORES_NAMESPACE, { signal })
  const restores = readRestores(await withDeadline(parent, scaledTimeout(REQUEST_MS), read))
  return findRestoreOfRevision(restores, Number(record.podRevision)) ? 'Lost' : 'Removed'
}

/** Whether the Compose service has a pod on any machine. */
export async function hasEndpoints(
  client: ApiClient,
  { namespace, serviceName }: Subject,
  parent: AbortSignal,
): Promise<boolean> {
  const labelSelector = `${SERVICE_NAME_LABEL}=${serviceName}`
  const list = (signal: AbortSignal) => client.list(EndpointSlice, { namespace, labelSelector, signal })
  const { items } = await withDeadline(parent, scaledTimeout(REQUEST_MS), list)
  return items.some(({ endpoints }) => endpoints?.some(({ conditions }) => conditions?.terminating !== true))
}
