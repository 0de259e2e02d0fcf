/** `flotilla fleet-socket`: manages the ClusterRoleBinding that lets machines forward fleetctl's requests. */
import { FLEET_V1_USER, MACHINES_GROUP } from '../../../crds/access/identity.ts'
import { ClusterRoleBinding } from '../../../crds/kubernetes/index.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { collectionPath, objectPath } from '../../../lib/client/client.ts'
import type { Session } from '../client/session.ts'

const NAME = 'flotilla:fleet-socket'

export async function enableFleetSocket({ api, out, signal }: Session): Promise<void> {
  const { apiVersion, kind, group: apiGroup } = ClusterRoleBinding
  const roleRef = { apiGroup, kind: 'ClusterRole', name: FLEET_V1_USER }
  const subjects = [{ apiGroup, kind: 'Group', name: MACHINES_GROUP }]
  const body = { apiVersion, kind, metadata: { name: NAME }, roleRef, subjects }
  await api.request('POST', collectionPath(ClusterRoleBinding), { body, signal }).catch(ignoring(409))
  await out.line('fleetctl is enabled on every machine, for root and core')
  out.note('warning: root or core on any machine can now run units as root on all machines')
}

export async function disableFleetSocket({ api, out, signal }: Session): Promise<void> {
  await api.request('DELETE', objectPath(ClusterRoleBinding, NAME), { signal }).catch(ignoring(404))
  await out.line('fleetctl is disabled on machines; units keep running')
}

const ignoring = (code: number) => (error: unknown) => {
  if (!isApiError(error, code)) throw error
}
