/** Warns of a change that lets clients without credentials in, and refuses one that would not take effect. */

import { FLEET_V1_USER, MACHINES_GROUP } from '../../crds/access/identity.ts'
import { ClusterRoleBinding, Namespace } from '../../crds/index.ts'
import type { ApiObject, ObjectOf } from '../../crds/kind/kind.ts'
import { areLegacyClientsDenied, SETTINGS_NAMESPACE } from '../../lib/domain/access/fleet-settings.ts'
import {
  FLEET_SOCKET_REFUSAL,
  FLEET_SOCKET_WARNING,
  LEGACY_CLIENTS_WARNING,
} from '../../lib/domain/server-api/legacy-access.ts'
import { announcedStatuses } from '../reconcilers/endpoint-reconciler.ts'
import { type AdmissionPlugin, type AdmissionRequest, rejection } from '../registry/admission.ts'
import type { Registry } from '../registry/registry.ts'
import { createRelatedLookup } from '../registry/related-objects.ts'

export function legacyAccessAdmission(registry: Registry): AdmissionPlugin {
  return {
    handles: ({ key }, { name }) =>
      key === ClusterRoleBinding.key || (key === Namespace.key && name === SETTINGS_NAMESPACE),
    validate: (object, request) =>
      request.kind.key === Namespace.key
        ? checkSetting(registry, object, request)
        : checkBinding(registry, object, request),
  }
}

function checkSetting(registry: Registry, settings: ApiObject, request: AdmissionRequest): void {
  const { kind, previous, author } = request
  const isDenied = areLegacyClientsDenied(settings)
  if (author === undefined || previous === undefined || isDenied === areLegacyClientsDenied(previous)) return
  if (!isDenied) {
    request.warn(LEGACY_CLIENTS_WARNING)
    return
  }
  const { statuses, olderServers } = announcedStatuses(registry)
  const ignoring = [...olderServers, ...statuses.filter((each) => !each.canDenyLegacyClients).map(({ name }) => name)]
  if (ignoring.length === 0) return
  const problem = `legacy clients would still be allowed, because the release on ${ignoring.join(', ')} cannot deny them`
  throw rejection(kind, settings, `${problem}; run "flotilla upgrade" first`)
}

/** A binding that has no effect now would grant root unnoticed once legacy clients are allowed. */
async function checkBinding(registry: Registry, binding: ApiObject, request: AdmissionRequest): Promise<void> {
  const { kind, previous } = request
  if (!opensFleetSocket(binding) || (previous && opensFleetSocket(previous))) return
  await registry.cacheSync.ensure()
  const settings = createRelatedLookup(registry, undefined).find(Namespace, SETTINGS_NAMESPACE)
  if (settings && areLegacyClientsDenied(settings)) throw rejection(kind, binding, FLEET_SOCKET_REFUSAL)
  request.warn(FLEET_SOCKET_WARNING)
}

function opensFleetSocket(binding: ApiObject): boolean {
  const { roleRef, subjects } = binding as ObjectOf<typeof ClusterRoleBinding>
  const bindsMachines = (subjects ?? []).some(({ kind, name }) => kind === 'Group' && name === MACHINES_GROUP)
  return roleRef.name === FLEET_V1_USER && bindsMachines
}
