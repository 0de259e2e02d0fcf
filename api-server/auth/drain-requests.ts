/** Keeps a Machine's `spec.drain` from granting its author more than the author's own permissions. */
import type { Identity } from '../../crds/access/identity.ts'
import { parseSourceKey } from '../../crds/backup/volume-backup.ts'
import { Machine, Unit, VolumeTransfer } from '../../crds/index.ts'
import type { ApiObject } from '../../crds/kind/kind.ts'
import type { DrainRequest } from '../../crds/machine/drain-fields.ts'
import { MEMBERS_PATH } from '../../lib/domain/server-api/control-plane.ts'
import { sameJson } from '../../lib/encoding/same-json.ts'
import type { Attributes, ResourceAttributes } from './authorize.ts'
import type { Authorizer } from './rbac/authorizer.ts'

const CREATE_TRANSFERS = { verb: 'create', group: VolumeTransfer.group, resource: VolumeTransfer.plural }
const UPDATE_UNITS = { verb: 'update', group: Unit.group, resource: Unit.plural }

/**
 * Canceling needs no further permission. `status.drain` names the volumes that move next, and a machine may write its
 * own status, so changing it requires the permissions for every request.
 */
export function drainRequestGuard(
  authorizer: Authorizer,
  identity: Identity,
  { group, resource }: ResourceAttributes,
  refuse: (message: string) => Error,
): ((object: ApiObject, next?: ApiObject) => void) | undefined {
  if (group !== Machine.group || resource !== Machine.plural) return undefined
  return (object, next) => {
    if (next === undefined) return
    const previous = next === object ? undefined : (object as Machine)
    const { metadata, spec, status } = next as Machine
    const authorize = (field: string, request: Omit<DrainRequest, 'id'>): void => {
      for (const permission of requiredPermissions(metadata.name, request)) {
        const decision = authorizer.decide(identity, permission)
        if (!decision.allowed) throw refuse(`${field} requires a further permission: ${decision.reason}`)
      }
    }
    if (spec?.drain && !sameJson(spec.drain, previous?.spec?.drain)) authorize('spec.drain', spec.drain)
    if (previous && !sameJson(status?.drain, previous.status?.drain))
      authorize('status.drain', { remove: true, moveVolumes: true, etcdMember: previous.spec?.drain?.etcdMember })
  }
}

function requiredPermissions(name: string, request: Omit<DrainRequest, 'id'>): Attributes[] {
  const removal: Attributes[] = request.remove
    ? [{ verb: 'delete', group: Machine.group, resource: Machine.plural, name }]
    : []
  if (request.etcdMember) removal.push({ verb: 'delete', path: `${MEMBERS_PATH}/${request.etcdMember}` })
  if (!request.moveVolumes) return removal
  // A new object has not been validated yet.
  if (!Array.isArray(request.allowedVolumes)) return [...removal, CREATE_TRANSFERS, UPDATE_UNITS]
  return [...removal, ...request.allowedVolumes.flatMap(permissionsToMove)]
}

function permissionsToMove(key: string): ResourceAttributes[] {
  const source = parseSourceKey(key)
  const create = { ...CREATE_TRANSFERS, namespace: source?.namespace }
  return source?.kind === 'Unit' ? [create, { ...UPDATE_UNITS, name: source.name }] : [create]
}
