/** `flotilla fleet-socket`: manages the ClusterRoleBinding that lets machines forward fleetctl's requests. */

import { FLEET_V1_USER, MACHINES_GROUP } from '../../../crds/access/identity.ts'
import { ClusterRoleBinding } from '../../../crds/kubernetes/index.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { typedClient } from '../../../lib/client/typed-client.ts'
import { FLEET_SOCKET_REFUSAL, FLEET_SOCKET_WARNING } from '../../../lib/domain/server-api/legacy-access.ts'
import { hasFeature } from '../client/fleet-info.ts'
import type { Session } from '../client/session.ts'
import { isDenialStored } from './legacy-clients.ts'

const NAME = 'flotilla:fleet-socket'

export async function enableFleetSocket(session: Session): Promise<void> {
  const { api, out, signal } = session
  const isCheckedByServer = await hasFeature(session, 'LegacyAccessAdmission')
  if (!isCheckedByServer && (await isDenialStored(session))) throw new Error(FLEET_SOCKET_REFUSAL)
  const apiGroup = ClusterRoleBinding.group
  const roleRef = { apiGroup, kind: 'ClusterRole', name: FLEET_V1_USER }
  const subjects = [{ apiGroup, kind: 'Group', name: MACHINES_GROUP }]
  const binding = { metadata: { name: NAME }, roleRef, subjects }
  await typedClient(api).create(ClusterRoleBinding, binding, { signal }).catch(ignoreApiError(409))
  await out.line('fleetctl is enabled on every machine, for root and core')
  if (!isCheckedByServer) out.warn(FLEET_SOCKET_WARNING)
}

export async function disableFleetSocket({ api, out, signal }: Session): Promise<void> {
  await typedClient(api).delete(ClusterRoleBinding, NAME, { signal }).catch(ignoreApiError(404))
  await out.line('fleetctl is disabled on machines; units keep running')
}
