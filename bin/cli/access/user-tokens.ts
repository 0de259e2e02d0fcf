/** Lists, issues and revokes the tokens of users. */

import { CA_EXPIRY_ANNOTATION, REVOCATION_FINALIZER, USER_TOKEN_TYPE } from '../../../crds/keys/access.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { ignoreApiError, isAuthenticationFailure } from '../../../lib/client/api-error.ts'
import { renderKubeconfig } from '../../../lib/client/kubeconfig.ts'
import { SECRETS } from '../../../lib/client/resources.ts'
import { withServerContexts } from '../../../lib/client/server-contexts.ts'
import { TOKEN_NAMESPACE } from '../../../lib/domain/access/bootstrap-token.ts'
import { newUserToken, userOf, userTokenSecret } from '../../../lib/domain/access/user-token.ts'
import { hasFeature } from '../../../lib/domain/operations/client/fleet-info.ts'
import { follow } from '../../../lib/domain/operations/client/follow.ts'
import { createObject, deleteObject } from '../../../lib/domain/operations/client/objects.ts'
import { bundleExpiryMs } from '../../../lib/pki/expiry.ts'
import { formatTime } from '../../../lib/time/format.ts'
import type { Session } from '../client/session.ts'
import { listTokenSecrets, reachableServer, requireCaCertificate } from './tokens.ts'

export interface UserToken {
  readonly user: string
  readonly metadata: ApiObject['metadata']
}

/** Creates a token, and returns a kubeconfig with it. */
type Issuer = (user: string, namespace: string | undefined) => Promise<string>

const REVOCATION_TIMEOUT_MS = 60_000

/** Includes those whose revocation is in progress. */
export async function listUserTokens(session: Session): Promise<UserToken[]> {
  const secrets = await listTokenSecrets(session, USER_TOKEN_TYPE)
  return secrets.flatMap((secret) => {
    const user = userOf(secret)
    return user === undefined ? [] : { user, metadata: secret.metadata }
  })
}

export function isValid({ metadata }: UserToken): boolean {
  return metadata.deletionTimestamp === undefined
}

/** Reads all that a kubeconfig needs, so that a failure precedes the first write. */
export async function prepareIssuer(session: Session): Promise<Issuer> {
  const { api, signal } = session
  const server = await reachableServer(session)
  const fleet = await api.refreshServers()
  // A kubeconfig that was copied during a rotation still trusts the old CA.
  const caCertificate = fleet?.caCertificate ?? requireCaCertificate(session)
  const annotations = { [CA_EXPIRY_ANNOTATION]: formatTime(new Date(bundleExpiryMs(caCertificate))) }
  return async (user, namespace) => {
    const token = newUserToken()
    const secret = userTokenSecret(token, user, TOKEN_NAMESPACE)
    const annotated = { ...secret, metadata: { ...secret.metadata, annotations } }
    await createObject(api, SECRETS, annotated, { signal })
    const content = { server, caCertificate, user, namespace, tlsServerName: 'flotilla' }
    const kubeconfig = renderKubeconfig({ ...content, token: `${token.id}.${token.secret}` })
    return fleet ? withServerContexts(kubeconfig, { fleet }) : kubeconfig
  }
}

/** Deletes the tokens in order, and waits for their revocation. The server's warnings list what else is revoked. */
export async function revokeTokens(session: Session, tokens: readonly UserToken[]): Promise<void> {
  const { api, out, signal } = session
  if (!(await hasFeature(session, 'AccessRevocation')))
    out.note(
      'warning: the server is too old to revoke ServiceAccount tokens, join tokens or additional bindings with a kubeconfig; review them',
    )
  for (const { metadata } of tokens) {
    await deleteObject(api, SECRETS, metadata.name, { namespace: TOKEN_NAMESPACE, signal }).catch(ignoreApiError(404))
  }
  await waitForRevocation(session, tokens).catch((error: unknown) => {
    if (!isAuthenticationFailure(error)) throw error
    out.note('the kubeconfig of this command no longer works; the server completes the revocation')
  })
}

export async function waitForRevocation(session: Session, tokens: readonly UserToken[]): Promise<void> {
  const names = new Set(tokens.map(({ metadata }) => metadata.name))
  const isPending = ({ metadata: { name, finalizers = [] } }: UserToken): boolean =>
    names.has(name) && finalizers.includes(REVOCATION_FINALIZER)
  await follow(session, {
    subject: 'the revocation',
    read: () => listUserTokens(session),
    check: (remaining) => (remaining.some(isPending) ? undefined : true),
    timeoutMs: REVOCATION_TIMEOUT_MS,
    onTimeout: () => {
      const state = 'the token is revoked, but the server is still removing its bindings and join tokens'
      throw new Error(`${state}: timed out after ${REVOCATION_TIMEOUT_MS} ms`)
    },
  })
}
