/** Keeps an Upgrade, which installs a package as root, from granting its author more than the author's permissions. */
import type { Identity } from '../../crds/access/identity.ts'
import { Upgrade } from '../../crds/upgrade/upgrade.ts'
import type { ResourceAttributes } from './authorize.ts'
import type { Authorizer } from './rbac/authorizer.ts'

const READ_VERBS = ['get', 'list', 'watch']
const EXEC_ON_ALL_MACHINES = { verb: 'create', group: Upgrade.group, resource: 'machines', subresource: 'exec' }

/** Throws if the request is denied. Covers the status too, because a host's phase starts its installation. */
export function authorizeUpgradeWrite(
  authorizer: Authorizer,
  identity: Identity,
  { verb, group, resource }: ResourceAttributes,
  refuse: (message: string) => Error,
): void {
  if (resource !== Upgrade.plural || group !== Upgrade.group || READ_VERBS.includes(verb)) return
  const decision = authorizer.decide(identity, EXEC_ON_ALL_MACHINES)
  if (!decision.allowed)
    throw refuse(`an upgrade requires the permission to run commands on machines: ${decision.reason}`)
}
