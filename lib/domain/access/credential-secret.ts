import type { ApiObject } from '../../../crds/kind/kind.ts'

const CREDENTIAL_TYPES: ReadonlySet<unknown> = new Set([
  'bootstrap.kubernetes.io/token',
  'flotilla.dev/notification-receiver',
  'flotilla.dev/user-token',
  'kubernetes.io/service-account-token',
])

/** Whether the Secret holds a token that authenticates to the API server, or belongs to a webhook. */
export const isCredentialSecret = ({ type }: ApiObject): boolean => CREDENTIAL_TYPES.has(type)
