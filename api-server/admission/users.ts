/** Records which user created a credential, and begins the revocation when the Secret of a user's token is deleted. */

import { RoleBinding, Secret } from '../../crds/index.ts'
import { USER_TOKEN_TYPE } from '../../crds/keys/access.ts'
import { TOKEN_TYPE } from '../../lib/domain/access/bootstrap-token.ts'
import { creatorOf, holderOf, markRevoked, setCreator, userOf } from '../../lib/domain/access/user-token.ts'
import { ACCOUNT_TOKEN_TYPE } from '../auth/account-tokens.ts'
import type { AdmissionPlugin } from '../registry/admission.ts'
import { type Binding, isUserSubject, listValidUserTokens } from '../users/lookup.ts'
import { describeNewUser, describeRevocation, describeRootAccess, type UserContext } from './user-warnings.ts'

const CREDENTIAL_TYPES: ReadonlySet<unknown> = new Set([USER_TOKEN_TYPE, TOKEN_TYPE, ACCOUNT_TOKEN_TYPE])

export function credentialAdmission(context: UserContext): AdmissionPlugin {
  return {
    handles: (kind) => kind.key === Secret.key,
    stamp: (secret, { previous, author }) => {
      if (CREDENTIAL_TYPES.has(secret.type)) setCreator(secret, previous ? creatorOf(previous) : author?.heldBy)
    },
    validate: (secret, { previous, warn }) => {
      const holder = holderOf(secret)
      if (holder === undefined || previous !== undefined) return
      for (const warning of describeNewUser(context, holder)) warn(warning)
    },
    validateDelete: (secret, { warn }) => {
      const holder = holderOf(secret)
      if (holder === undefined) return
      for (const warning of describeRevocation(context, holder)) warn(warning)
    },
    amendDeletion: (secret) => (holderOf(secret) && !secret.metadata.deletionTimestamp ? markRevoked(secret) : secret),
  }
}

/** Limited to the fleet's own users, so that the bindings of Helm charts and operators cause no warning. */
export function userBindingWarnings(context: UserContext): AdmissionPlugin {
  return {
    handles: (kind) => kind.key === RoleBinding.key,
    validate: (binding, { previous, warn }) => {
      const users = listValidUserTokens(context.registry).flatMap((secret) => userOf(secret) ?? [])
      const addsUser = users.some(
        (user) => binds(binding as Binding, user) && !binds(previous as Binding | undefined, user),
      )
      if (!addsUser) return
      for (const warning of describeRootAccess(context, binding as Binding)) warn(warning)
    },
  }
}

function binds(binding: Binding | undefined, user: string): boolean {
  return binding?.subjects?.some((subject) => isUserSubject(subject, user)) ?? false
}
