/** Restricts the routes that return keys or all Secrets, which a rule such as `get` on every path must not open. */
import { type Authorizer, isAdministrator } from '../../auth/rbac/authorizer.ts'
import { forbidden } from '../../registry/errors.ts'
import type { Caller } from '../request.ts'

/** Throws 403, also for an impersonated administrator. `action` completes the sentence "User … cannot". */
export function requireAdministrator(authorizer: Authorizer, caller: Caller, action: string): void {
  const refusal = `forbidden: User ${JSON.stringify(caller.identity.user)} cannot ${action}`
  if (!isAdministrator(authorizer, caller.identity))
    throw forbidden(`${refusal}: that requires the fleet-wide role cluster-admin`)
  if (caller.impersonatedBy !== undefined) throw forbidden(`${refusal} through impersonation`)
}
