/** Permissions that follow from others, and that a rule in the built-in roles cannot express. */
import { DataCopy } from '../../crds/machine/data-copy.ts'
import { Machine } from '../../crds/machine/machine.ts'
import { VolumeTransfer } from '../../crds/machine/volume-transfer.ts'
import { MEMBERS_PATH } from '../../lib/domain/server-api/control-plane.ts'
import type { Allowed, Attributes, PathAttributes, ResourceAttributes } from './authorize.ts'

type IsGranted = (attributes: Attributes) => boolean

/** Returns undefined if the user's other permissions do not imply this one. */
export function decideByImplication(attributes: Attributes, isGranted: IsGranted): Allowed | undefined {
  return attributes.path === undefined
    ? decideCheckRequest(attributes, isGranted)
    : decideMemberRequest(attributes, isGranted)
}

/**
 * Such a user is already root on the servers. With a rule for these paths in `admin`, the escalation check would keep
 * users who lack them from binding that role in a namespace.
 */
function decideMemberRequest({ verb, path }: PathAttributes, isGranted: IsGranted): Allowed | undefined {
  const isListing = verb === 'get' && path === MEMBERS_PATH
  const isRemoval = verb === 'delete' && path.startsWith(`${MEMBERS_PATH}/`)
  if (!isListing && !isRemoval) return undefined
  const machines = { group: Machine.group, resource: Machine.plural }
  const required = [
    { ...machines, verb: 'delete' },
    { ...machines, verb: 'create', subresource: 'exec' },
  ]
  if (!required.every(isGranted)) return undefined
  return { allowed: true, reason: 'the user may delete, and run commands on, every machine' }
}

/** A user who may restore data needs a new report to decide on that, but must not write the report. */
function decideCheckRequest(attributes: ResourceAttributes, isGranted: IsGranted): Allowed | undefined {
  const { verb, group, resource, subresource, namespace } = attributes
  const isCopyStatus = group === DataCopy.group && resource === DataCopy.plural && subresource === 'status'
  if (verb !== 'patch' || !isCopyStatus) return undefined
  const required = [
    { verb: 'list', group, resource, namespace },
    { verb: 'create', group, resource: VolumeTransfer.plural, namespace },
  ]
  if (!required.every(isGranted)) return undefined
  return { allowed: true, reason: 'a user who may restore data may set status.checkID', condition: 'requests-check' }
}
