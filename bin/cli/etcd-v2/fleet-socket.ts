/** `flotilla fleet-socket`: manages the ClusterRoleBinding that lets machines forward fleetctl's requests. */

import { FLEET_V1_USER, MACHINES_GROUP } from '../../../crds/access/identity.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { CLUSTER_ROLE_BINDINGS } from '../../../lib/client/resources.ts'
import { hasFeature } from '../../../lib/domain/operations/client/fleet-info.ts'
import { createObject, deleteObject } from '../../../lib/domain/operations/client/objects.ts'
import { FLEET_SOCKET_REFUSAL, FLEET_SOCKET_WARNING } from '../../../lib/domain/server-api/legacy-access.ts'
import type { Session } from '../client/session.ts'
import { isDenialStored } from './legacy-clients.ts'

const BINDING_NAME = 'flotilla:fleet-socket'

export async function enableFleetSocket(session: Session): Promise<void> {
  const { api, out, signal } = session
  const isCheckedByServer = await hasFeature(session, 'LegacyAccessAdmission')
  if (!isCheckedByServer && (await isDenialStored(session))) throw new Error(FLEET_SOCKET_REFUSAL)
  const apiGroup = CLUSTER_ROLE_BINDINGS.group
  const roleRef = { apiGroup, kind: 'ClusterRole', name: FLEET_V1_USER }
  const subjects = [{ apiGroup, kind: 'Group', name: MACHINES_GROUP }]
  const binding = { metadata: { name: BINDING_NAME }, roleRef, subjects }
  await createObject(api, CLUSTER_ROLE_BINDINGS, binding, { signal }).catch(ignoreApiError(409))
  await out.line('fleetctl is enabled on every machine, for root and core')
  if (!isCheckedByServer) out.warn(FLEET_SOCKET_WARNING)
}

export async function disableFleetSocket({ api, out, signal }: Session): Promise<void> {
  await deleteObject(api, CLUSTER_ROLE_BINDINGS, BINDING_NAME, { signal }).catch(ignoreApiError(404))
  await out.line('fleetctl is disabled on machines; units keep running')
}
