import { USER_TOKEN_TYPE } from '../../../crds/keys/access.ts'
import { RECEIVER_SECRET_TYPE } from '../../../crds/keys/server.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'

const CREDENTIAL_TYPES: ReadonlySet<unknown> = new Set([
  'bootstrap.kubernetes.io/token',
  RECEIVER_SECRET_TYPE,
  USER_TOKEN_TYPE,
  'kubernetes.io/service-account-token',
])

/** Whether the Secret holds a token that authenticates to the API server, or belongs to a webhook. */
export const isCredentialSecret = ({ type }: ApiObject): boolean => CREDENTIAL_TYPES.has(type)
